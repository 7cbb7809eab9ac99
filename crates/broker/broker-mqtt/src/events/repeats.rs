//! Corrects a client's last event in gossip mode, where several nodes may publish events for the same client id.
//!
//! The last event can be wrong in two ways: the cluster reports the clients of an isolated node as lost, and a node may
//! report the end of a connection after its client has moved. So once a node has caught up with the cluster, it
//! publishes the connect event again for each affected client that is still connected.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use broker_coordinator::LOCAL_PARTITION;
use model::Timestamp;
use mqtt::ClientId;
use mqtt::coordinator::{Reply, WriteId};
use mqtt::presence::{Event, Reason};
use parking_lot::Mutex;
use sorted::SortedMap;
use tasks::join_all;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::are_wanted;
use crate::Mqtt;
use crate::route::partition_of;

/// The time within which the cluster normally learns of a connect or a disconnect.
const UPLOAD_TIME: Duration = Duration::from_secs(2);
const CONCURRENT_CHECKS_MAX: usize = 64;
const ENTRY_BYTES: usize = 64;

/// The clients whose last event may be wrong.
#[derive(Debug, Default)]
pub(super) struct UnconfirmedClients {
    clients: Mutex<WatchedClients>,
    has_clients: Notify,
}

#[derive(Debug, Default)]
struct WatchedClients {
    conditions: SortedMap<ClientId, RepeatCondition>,
    bytes: usize,
}

/// The condition under which a client's connect event is repeated, from the narrowest to the widest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum RepeatCondition {
    /// Do not repeat the event, provided that the cluster receives the session's state within `UPLOAD_TIME`.
    Pending,
    /// Repeat the event if a connection to another node began before the given time, which is when the connection to
    /// this node ended.
    Overlap(Timestamp),
    /// Repeat the event if the client has an open connection to any node.
    Late,
}

impl Mqtt {
    /// Schedules a repeat of a client's connect event. The repeat happens once the cluster has received this node's
    /// state of the client.
    pub(crate) fn schedule_repeat(&self, client: &ClientId) {
        self.watch_state(client, RepeatCondition::Late);
    }

    /// Schedules a check for the client of each event that the local log's coordinator has published, in case the event
    /// needs a correction.
    pub(super) fn watch_states(&self, events: &[Event]) {
        let is_cut_off = !self.node.cluster.has_majority();
        // Skip repeated connect events. They are the result of a check, and must not trigger another one.
        for event in (events.iter()).filter(|it| !it.is_repeated || it.reason.is_some()) {
            // A brief connection may have overlapped with one on another node. A takeover closes the other connection
            // only once the cluster has learned of both, which can take `UPLOAD_TIME`.
            let is_brief = event.time < event.connected_at.after(UPLOAD_TIME);
            let condition = match event.reason {
                _ if is_cut_off || event.is_repeated => RepeatCondition::Late,
                Some(Reason::NodeLost) => RepeatCondition::Late,
                Some(Reason::TakenOver | Reason::Unavailable) => {
                    RepeatCondition::Overlap(event.time)
                }
                Some(_) if is_brief => RepeatCondition::Overlap(event.time),
                _ => RepeatCondition::Pending,
            };
            self.watch_state(&event.client, condition);
        }
    }

    pub(super) async fn confirm_states(&self) {
        let unconfirmed = &self.events.unconfirmed;
        loop {
            unconfirmed.has_clients.notified().await;
            let clients =
                Vec::from_iter(std::mem::take(&mut *unconfirmed.clients.lock()).conditions);
            sleep(UPLOAD_TIME).await;
            let mut least = RepeatCondition::Pending;
            while !self.node.cluster.has_majority() {
                least = RepeatCondition::Late;
                sleep(UPLOAD_TIME).await;
            }
            for some in clients.chunks(CONCURRENT_CHECKS_MAX) {
                let checks = some.iter().map(|(client, condition)| async move {
                    let confirmed = self.confirm_state(client, least.max(*condition));
                    if Box::pin(confirmed).await.is_none() {
                        self.schedule_repeat(client);
                    }
                });
                join_all(checks).await;
            }
        }
    }

    fn watch_state(&self, client: &ClientId, condition: RepeatCondition) {
        if !are_wanted(&self.node) {
            return;
        }
        let unconfirmed = &self.events.unconfirmed;
        let clients = &mut *unconfirmed.clients.lock();
        if let Some(known) = clients.conditions.get_mut(client) {
            *known = condition.max(*known);
        } else if clients.bytes < self.event_bytes_max() {
            clients.bytes += ENTRY_BYTES + client.len();
            clients.conditions.insert(client.clone(), condition);
            unconfirmed.has_clients.notify_one();
        }
    }

    /// Repeats a client's connect event if the condition holds. Returns `None` if the check must be tried again later.
    async fn confirm_state(&self, client: &ClientId, condition: RepeatCondition) -> Option<()> {
        let local = self.coordinators.get(LOCAL_PARTITION)?;
        let open = local.header_of(client).filter(|it| it.is_online());
        let is_uploaded = match &open {
            Some(header) => {
                let handle = self.connections.get(header.connection)?;
                handle.is_uploaded.load(SeqCst)
            }
            None => !self.mirror.is_marked(client),
        };
        if !is_uploaded || condition == RepeatCondition::Pending {
            return is_uploaded.then_some(());
        }

        let elsewhere = match open {
            Some(_) => None,
            None => self.connect_elsewhere(client).await?,
        };
        let overlaps = |it: &Event| condition >= RepeatCondition::Overlap(it.connected_at);
        if condition < RepeatCondition::Late && !elsewhere.as_ref().is_some_and(overlaps) {
            return Some(());
        }

        // Do this under the coordinator's lock, so that the repeated connect cannot be reordered with a disconnect.
        local.track(|tracker| {
            if let Some(mut event) = tracker.presence.connect_event(client).or(elsewhere) {
                event.time = event.time.max(self.node.time());
                event.is_repeated = true;
                tracker.push(WriteId(0), event);
            }
        });
        local.has_events.notify_one();
        Some(())
    }

    /// Returns the connect event of a client's open connection to another node, if there is one. The outer `None` means
    /// that the cluster did not reply.
    async fn connect_elsewhere(&self, client: &ClientId) -> Option<Option<Event>> {
        let index = partition_of(client);
        if !self.has_log(index) {
            return Some(None);
        }
        let Reply::Session(session) = self.export_from_cluster(client).await? else {
            return Some(None);
        };
        let header = session.header;
        let node = header.connection.owner.node;
        if !header.is_online() || node == self.node.id() {
            return Some(None);
        }
        let info = self.connection_info(index, client, header.connection).await;
        Some(Some(Event {
            client: client.clone(),
            user: header.user,
            node,
            connected_at: header.connected_at,
            endpoint: info.endpoint,
            time: header.connected_at,
            reason: None,
            is_repeated: true,
        }))
    }
}
