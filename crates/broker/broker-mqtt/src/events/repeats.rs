//! Corrects the last event of a client in gossip mode, where several nodes report on one client id.
//!
//! The cluster reports the clients of an isolated node as lost, and that node reports the end of a connection whose client has
//! long moved. So once a node has caught up with the cluster, it repeats the connect of each such client that is connected.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use broker_coordinator::LOCAL_PARTITION;
use mqtt::ClientId;
use mqtt::coordinator::{Reply, Request, WriteId};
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
pub(super) struct Unconfirmed {
    clients: Mutex<Clients>,
    has_clients: Notify,
}

#[derive(Debug, Default)]
struct Clients {
    /// True for a client whose connect must be repeated, however soon the cluster has its session.
    is_late: SortedMap<ClientId, bool>,
    bytes: usize,
}

impl Mqtt {
    /// Has a client's connect repeated once the cluster knows this node's view of it.
    pub(crate) fn doubt_state(&self, client: &ClientId) {
        self.watch_state(client, true);
    }

    /// Watches the clients of events that the local log's coordinator has published.
    pub(super) fn watch_states(&self, events: &[Event]) {
        let is_cut_off = !self.node.cluster.has_majority();
        // A repeated connect is the result of a check, and must not cause another.
        for event in (events.iter()).filter(|it| !it.is_repeated || it.reason.is_some()) {
            let is_old = event.is_repeated || event.reason == Some(Reason::NodeLost);
            self.watch_state(&event.client, is_cut_off || is_old);
        }
    }

    pub(super) async fn confirm_states(&self) {
        let unconfirmed = &self.events.unconfirmed;
        loop {
            unconfirmed.has_clients.notified().await;
            let clients = Vec::from_iter(std::mem::take(&mut *unconfirmed.clients.lock()).is_late);
            sleep(UPLOAD_TIME).await;
            let mut was_cut_off = false;
            while !self.node.cluster.has_majority() {
                was_cut_off = true;
                sleep(UPLOAD_TIME).await;
            }
            for some in clients.chunks(CONCURRENT_CHECKS_MAX) {
                let checks = some.iter().map(|(client, is_late)| async move {
                    let confirmed = self.confirm_state(client, *is_late || was_cut_off);
                    if Box::pin(confirmed).await.is_none() {
                        self.doubt_state(client);
                    }
                });
                join_all(checks).await;
            }
        }
    }

    fn watch_state(&self, client: &ClientId, is_late: bool) {
        if !are_wanted(&self.node) {
            return;
        }
        let unconfirmed = &self.events.unconfirmed;
        let clients = &mut *unconfirmed.clients.lock();
        if let Some(known) = clients.is_late.get_mut(client) {
            *known |= is_late;
        } else if clients.bytes < self.event_bytes_max() {
            clients.bytes += ENTRY_BYTES + client.len();
            clients.is_late.insert(client.clone(), is_late);
            unconfirmed.has_clients.notify_one();
        }
    }

    /// Returns `None` if the check must be repeated.
    async fn confirm_state(&self, client: &ClientId, is_late: bool) -> Option<()> {
        let local = self.coordinators.get(LOCAL_PARTITION)?;
        let open = local.header_of(client).filter(|it| it.is_online());
        let is_uploaded = match &open {
            Some(header) => {
                let handle = self.connections.get(header.connection)?;
                handle.is_uploaded.load(SeqCst)
            }
            None => !self.mirror.is_marked(client),
        };
        if !is_uploaded || !is_late {
            return is_uploaded.then_some(());
        }
        let elsewhere = match open {
            Some(_) => None,
            None => self.connect_elsewhere(client).await?,
        };
        // Under the coordinator's lock, so that the repeat cannot overtake a disconnect.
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

    /// Returns the connect of a client's open connection to another node, or `None` if the cluster does not reply.
    async fn connect_elsewhere(&self, client: &ClientId) -> Option<Option<Event>> {
        let index = partition_of(client);
        if !self.has_log(index) {
            return Some(None);
        }
        let reply = self.ask_cluster(client, Request::Export(client.clone()));
        let Reply::Session(session) = reply.await? else {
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
