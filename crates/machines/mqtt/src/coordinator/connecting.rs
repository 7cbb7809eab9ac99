//! Handles the requests with which a connection acquires, updates and releases a session (MQTT specification, sections
//! 3.1.2.4 and 3.1.4).

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use model::Timestamp;
use sorted::{SortedMap, SortedSet};

use super::table::header_size;
use super::{ConnectRequest, Coordinator, Disconnection, Output, Reply, StateRecord, after};
use crate::limits::RECEIVE_MAX;
use crate::{
    ClientId, ConnectionId, Filter, PublishIntent, SessionHeader, SessionProgress, SessionUpdate,
    SharedSubscription, StoredSession, SubscriptionChange, Tombstone,
};

/// The grace period in which a client must reconnect after its node has closed the connection to force a reconnect. The
/// client's will is not published before this period ends.
pub const RETURN_TIMEOUT: Duration = Duration::from_secs(15);
const CLOSED_PER_GENERATION: usize = 4096;

/// The [seeds](ConnectionId::seed) of the most recently closed connections. They prevent a late retry of a connect
/// request from reviving a closed connection.
///
/// Seeds are added to the first set. Once it is full, it replaces the second set, which bounds the memory.
///
/// The seeds are not persisted, because a node sends all connect requests for one connection id to the same
/// coordinator.
#[derive(Debug, Default)]
pub(super) struct ClosedConnections([SortedSet<u64>; 2]);

impl Coordinator {
    pub(super) fn connect(&mut self, connect: ConnectRequest) -> Reply {
        if self.closed.contains(connect.connection) {
            return Reply::Fenced;
        }
        self.liveness.hear(connect.connection.owner, self.time);
        if let Some(reply) = self.vacate(&connect) {
            return reply;
        }
        let old = self.table.get(&connect.client).map(|it| &it.header);
        let resumed = old.filter(|it| !connect.is_clean && !it.has_ended(self.time));
        let is_resumed = resumed.is_some();
        let after_old = old.map_or(self.time, |it| after(it.connected_at, self.time));
        let ended_before = self.table.tombstone(&connect.client).map(|it| it.before);
        let header = SessionHeader {
            user: connect.user,
            connection: connect.connection,
            connected_at: after_old.max(ended_before.unwrap_or_default()),
            is_resumed,
            lineage: resumed.map_or_else(|| connect.connection.seed(), |it| it.lineage),
            lacks_predecessor: resumed.map_or(!connect.is_clean, |it| it.lacks_predecessor),
            revision: 0,
            offline_since: None,
            expiry: connect.expiry,
            will: connect.will,
        };

        let client = connect.client;
        let was_persistent = old.is_some_and(|it| it.expiry.is_persistent());
        let freed = old.map_or(0, |it| header_size(&client, it));
        let bytes = header_size(&client, &header).saturating_sub(freed);
        let is_counted = old.is_some_and(|it| it.expiry.is_persistent() && it.user == header.user);
        let count = usize::from(header.expiry.is_persistent() && !is_counted);
        if !self.admit_session(&client, &header, count, bytes) {
            return Reply::Full;
        }

        // A clean start or a non-persistent session ends the client's earlier session. Write a tombstone, so that a
        // stale copy of that session cannot revive it. Some node's local log may still have such a copy, even after a
        // change to leader mode.
        if let Some(mut tombstone) = Tombstone::implied_by(&header) {
            tombstone.is_confirmed = was_persistent;
            self.write_tombstone(&client, tombstone);
        }
        self.write(if is_resumed {
            StateRecord::Header(client.clone(), header)
        } else {
            StateRecord::Session(client.clone(), Box::new(StoredSession::empty(header)))
        });
        self.export(&client)
    }

    pub(super) fn save(
        &mut self,
        client: &ClientId,
        connection: ConnectionId,
        mut update: SessionUpdate,
    ) -> Reply {
        let Some(session) = self.session_of(client, connection) else {
            return Reply::Fenced;
        };
        let is_persistent = session.header.expiry.is_persistent();
        let mut added = added_by(&update, session);

        // Ignore an update whose revision is not newer. It is a duplicate, or a request that was overtaken by its own
        // retry.
        if update.revision > session.header.revision {
            let header = session.header.clone();
            if let Some(bytes) = growth_beyond_window(&session.progress, &update.progress)
                && !self.admit(client, &header, 0, bytes)
            {
                return Reply::Full;
            }
            if self.admit(client, &header, 0, added.values().sum()) {
                added.clear();
            }

            // Drop the new subscriptions if they exceed the quota, but apply the rest of the update. The flow control
            // windows bound its size, and a client that cannot save its progress could not drain its backlog.
            update
                .edits
                .retain(|it| !matches!(it, SubscriptionChange::Subscribe(it) if added.contains_key(&it.filter)));
            self.write(StateRecord::Updated(client.clone(), update));
        }

        // A non-persistent session stores its unshared subscriptions only so that operators can see them. Its client
        // therefore need not be notified that they were refused.
        let refused = Vec::from_iter(
            added
                .into_keys()
                .filter(|it| is_persistent || SharedSubscription::is_prefix_of(it)),
        );
        for share in refused
            .iter()
            .filter(|it| SharedSubscription::is_prefix_of(it))
        {
            self.hold(Output::ShareVacated(share.clone()));
        }

        if refused.is_empty() {
            Reply::Done
        } else {
            Reply::Refused(refused)
        }
    }

    pub(super) fn disconnect(
        &mut self,
        client: &ClientId,
        connection: ConnectionId,
        update: Option<SessionUpdate>,
        disconnection: Disconnection,
    ) -> Reply {
        if self.session_of(client, connection).is_none() {
            // The connection no longer owns the session, for example because the coordinator has declared it lost. Its
            // late disconnect can still cancel its will, or make the will due.
            let has_will =
                |it: &StoredSession| it.header.connection == connection && it.header.will.is_some();
            if self.table.get(client).is_some_and(has_will) {
                self.apply_disconnection(client, disconnection, None);
            }
            return Reply::Fenced;
        }
        self.liveness.hear(connection.owner, self.time);
        if let Some(update) = update {
            self.save(client, connection, update);
        }
        self.go_offline(client, disconnection);
        Reply::Done
    }

    pub(super) fn go_offline(&mut self, client: &ClientId, disconnection: Disconnection) {
        self.apply_disconnection(client, disconnection, Some(self.time));
    }

    /// Ends a connection whose client is expected to reconnect. If the session has a will, it goes offline with a
    /// timestamp [`RETURN_TIMEOUT`] in the future, so that a timely reconnect cancels the will.
    pub(super) fn dismiss(&mut self, client: &ClientId, connection: ConnectionId) {
        let Some(session) = self.session_of(client, connection) else {
            return;
        };
        let offline_since = match session.header.will {
            Some(_) => self.time.after(RETURN_TIMEOUT),
            None => self.time,
        };
        self.apply_disconnection(client, Disconnection::default(), Some(offline_since));
    }

    pub(super) fn forget_incoming(&mut self, client: &ClientId, connection: ConnectionId) {
        let session = self.table.get(client);
        let Some(session) = session.filter(|it| it.header.connection == connection) else {
            return;
        };
        let is_online = session.header.is_online();
        let mut update = SessionUpdate {
            revision: session.header.revision,
            edits: Vec::new(),
            progress: session.progress.clone(),
        };
        update.progress.received.clear();
        update.progress.intents.clear();

        self.write(StateRecord::Updated(client.clone(), update));
        if is_online {
            self.go_offline(client, Disconnection::default());
        }
    }

    /// Updates a session's expiry, will and offline time after its latest connection has closed. `offline_since` is
    /// `None` if the session is already offline.
    fn apply_disconnection(
        &mut self,
        client: &ClientId,
        disconnection: Disconnection,
        offline_since: Option<Timestamp>,
    ) {
        let Some(header) = self.table.get(client).map(|it| &it.header) else {
            return;
        };
        self.closed.insert(header.connection);

        let expiry = disconnection.expiry.unwrap_or(header.expiry);
        if header.expiry.is_persistent() && !expiry.is_persistent() {
            self.write_tombstone(client, Tombstone::of(header));
        }

        self.change_header(client, |header| {
            header.offline_since = offline_since.or(header.offline_since);
            header.expiry = expiry;
            header.will.take_if(|_| disconnection.discards_will);
        });
    }

    /// Ends the session's previous connection. Returns the reply to send if the new connection cannot take over the
    /// session now.
    fn vacate(&mut self, connect: &ConnectRequest) -> Option<Reply> {
        let client = &connect.client;
        let old = &self.table.get(client)?.header;
        if old.connection == connect.connection {
            return Some(if old.is_online() {
                self.export(client)
            } else {
                Reply::Fenced
            });
        }

        if old.is_closed_to(connect.user.as_deref(), self.time) {
            return Some(Reply::OtherUser);
        }

        if old.is_online() {
            if connect.evicted != Some(old.connection) {
                return Some(Reply::Occupied(old.connection));
            }
            self.go_offline(client, Disconnection::default());
        }

        let old = &self.table.get(client)?.header;
        if connect.is_clean && old.will.is_some() && old.expiry.is_persistent() {
            self.apply_disconnection(client, Disconnection::ENDING_SESSION, None);
        }

        let due = self.table.get(client)?.header.will_due_at()?;
        let is_pending = self.publishing.contains(client) || due <= self.time;
        is_pending.then_some(Reply::WillPending)
    }

    fn session_of(&self, client: &str, connection: ConnectionId) -> Option<&StoredSession> {
        let session = self.table.get(client);
        session.filter(|it| it.header.is_held_by(connection))
    }
}

impl ClosedConnections {
    fn contains(&self, connection: ConnectionId) -> bool {
        self.0.iter().any(|it| it.contains(&connection.seed()))
    }

    pub(super) fn insert(&mut self, connection: ConnectionId) {
        let [newer, older] = &mut self.0;
        if newer.len() >= CLOSED_PER_GENERATION {
            *older = core::mem::take(newer);
        }
        newer.insert(connection.seed());
    }
}

/// Returns the filters that an update newly subscribes to, each with the size of its subscription in memory.
fn added_by(update: &SessionUpdate, session: &StoredSession) -> SortedMap<Filter, usize> {
    let mut added = SortedMap::new();
    for edit in &update.edits {
        match edit {
            SubscriptionChange::Subscribe(it) if session.subscriptions.contains_key(&it.filter) => {
                None
            }
            SubscriptionChange::Subscribe(it) => added.insert(it.filter.clone(), it.size()),
            SubscriptionChange::Unsubscribe(filter) => added.remove(filter),
        };
    }
    added
}

/// Returns the bytes by which an update grows a session, if it raises the number of in-flight QoS 2 publishes above the
/// Receive Maximum. MQTT 3 has no such limit, so its clients may exceed it.
///
/// Refusing the update is safe, because the messages are stored only after the session is saved.
fn growth_beyond_window(before: &SessionProgress, after: &SessionProgress) -> Option<usize> {
    let open = |it: &SessionProgress| {
        let is_unstored =
            |intent: &&PublishIntent| it.received.binary_search(&intent.packet).is_err();
        it.received.len() + it.intents.iter().filter(is_unstored).count()
    };
    let has_grown = open(after) > open(before).max(RECEIVE_MAX.into());
    has_grown.then(|| after.size().saturating_sub(before.size()))
}
