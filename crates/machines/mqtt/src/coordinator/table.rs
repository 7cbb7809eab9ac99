//! The stored sessions, and the indexes derived from them.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Bound::{Excluded, Unbounded};

use model::Timestamp;
use quota::TenantRegistry;
use sorted::{SortedMap, SortedSet};

use super::StateRecord;
use super::copies::total_size;
use super::tenants::SessionQuotaUsage;
use crate::merge::SingleLink;
use crate::tombstone::Tombstones;
use crate::{
    ClientId, ConnectionId, Filter, LinkOrder, NodeRun, SessionCopies, SessionHeader,
    SessionUpdate, StoredSession, Subscription, SubscriptionChange, Tombstone,
};

/// The fixed memory cost of a session, including its index entries and excluding its variable-size parts.
const SESSION_BYTES: usize = 512;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum LogKind {
    /// A partition of the cluster's topic.
    #[default]
    Cluster,
    /// The log of one node, whose sessions are copied to the cluster.
    Local,
}

#[derive(Debug, Default)]
pub struct SessionTable {
    kind: LogKind,
    sessions: SortedMap<ClientId, Box<StoredSession>>,
    tombstones: Tombstones,
    /// The copies from which each merged session was built, kept until a client resumes the session. A later copy or
    /// tombstone may replace one of them.
    parts: SortedMap<ClientId, Vec<StoredSession>>,
    parts_bytes: usize,
    /// One timer per offline session: the time when its will is due, or, if it has no will, when the session expires.
    timers: SortedSet<(Timestamp, ClientId)>,
    /// The client id of each open connection, by node and connection number.
    connections: SortedMap<NodeRun, SortedMap<u64, ClientId>>,
    /// The last connection of each session, open or not.
    last_connections: SortedSet<(ConnectionId, ClientId)>,
    /// The number of members of each shared subscription.
    shares: SortedMap<Filter, usize>,
    vacated: Vec<Filter>,
    bytes: usize,
    links: Option<Arc<dyn LinkOrder>>,
    pub(super) holdings: SessionQuotaUsage,
}

impl SessionTable {
    pub fn new(kind: LogKind, tombstone_bytes_max: usize) -> Self {
        Self {
            kind,
            tombstones: Tombstones::new(tombstone_bytes_max),
            ..Self::default()
        }
    }

    /// Charges each session to its user's quota. Must be called while the table is empty.
    #[must_use]
    pub fn with_tenants(mut self, tenants: Arc<dyn TenantRegistry>) -> Self {
        self.holdings.tenants = Some(tenants);
        self
    }

    /// Sets the [`LinkOrder`], with which a merge compares cursors from before and after a topic's change of mode or
    /// partition count.
    #[must_use]
    pub fn with_links(mut self, links: Arc<dyn LinkOrder>) -> Self {
        self.links = Some(links);
        self
    }

    pub fn apply(&mut self, record: StateRecord) {
        if let Some((client, tombstone)) = record.tombstone() {
            return self.tombstones.insert(client.into(), tombstone);
        }
        let client = record.client().clone();
        let connection = self.get(&client).map(|it| it.header.connection);
        if !matches!(&record, StateRecord::Header(_, it) if Some(it.connection) == connection) {
            self.remove_parts(&client);
        }

        let before = self.bytes;
        let session = self.sessions.get(&client).map(Box::as_ref);
        self.holdings.before_change(&client, session);
        match record {
            StateRecord::Session(client, session) => {
                self.remove(&client);
                self.insert(client, session);
            }
            StateRecord::Header(client, header) => self.set_header(&client, header),
            StateRecord::Updated(client, update) => self.update(&client, update),
            StateRecord::Ended(client) => self.remove(&client),
            StateRecord::Parts(client, parts) => self.insert_parts(client, parts),
        }
        // Reuse the table's existing key, so that the index shares its allocation.
        let known = self.sessions.get_key_value(&client);
        let client = known.map_or(client, |it| it.0.clone());
        let growth = self.bytes.wrapping_sub(before);
        (self.holdings).after_change(client, known.map(|it| &**it.1), growth);
    }

    pub fn get(&self, client: &str) -> Option<&StoredSession> {
        self.sessions.get(client).map(Box::as_ref)
    }

    pub fn tombstone(&self, client: &str) -> Option<&Tombstone> {
        self.tombstones.get(client)
    }

    /// Returns the clients that have a tombstone.
    pub fn ended_clients(&self) -> impl Iterator<Item = &ClientId> {
        self.tombstones.iter().map(|(client, _)| client)
    }

    /// Returns the sessions whose client ids sort after `after`, ordered by client id.
    pub fn sessions(
        &self,
        after: Option<&str>,
    ) -> impl Iterator<Item = (&ClientId, &StoredSession)> {
        let range = self
            .sessions
            .range::<str, _>((after.map_or(Unbounded, Excluded), Unbounded));
        range.map(|(client, session)| (client, &**session))
    }

    /// Returns the client whose current or last connection is `connection`.
    pub fn client_of(&self, connection: ConnectionId) -> Option<&ClientId> {
        let mut following = (self.last_connections).range((connection, ClientId::from(""))..);
        let (found, client) = following.next()?;
        (*found == connection).then_some(client)
    }

    pub fn count(&self) -> usize {
        self.sessions.len()
    }

    /// Returns the approximate size in memory.
    pub const fn bytes(&self) -> usize {
        self.bytes + self.tombstones.bytes() + self.parts_bytes
    }

    /// Returns a snapshot of the table as records, with which the log can be rewritten.
    pub fn live_records(&self) -> impl Iterator<Item = StateRecord> {
        let sessions = self.sessions.iter();
        let parts = self.parts.iter();
        let tombstones = self.tombstones.iter();
        sessions
            .map(|(client, session)| StateRecord::Session(client.clone(), session.clone()))
            .chain(parts.map(|(client, it)| StateRecord::Parts(client.clone(), it.clone())))
            .chain(tombstones.map(|(client, it)| StateRecord::of_tombstone(client, it)))
    }

    /// Returns the node processes that have open connections.
    pub fn owners(&self) -> impl Iterator<Item = NodeRun> {
        self.connections.keys().copied()
    }

    pub(super) fn is_local(&self) -> bool {
        self.kind == LogKind::Local
    }

    pub(super) fn links(&self) -> &dyn LinkOrder {
        self.links.as_deref().unwrap_or(&SingleLink)
    }

    pub(super) fn copies_of(&self, client: &str) -> SessionCopies {
        let stored = self.get(client).map(core::slice::from_ref);
        let parts = self.parts.get(client).map(Vec::as_slice).or(stored);
        let copies = parts.into_iter().flatten().cloned().map(SessionCopies::of);
        let ended = self.tombstone(client).cloned().map(SessionCopies::ended);
        copies.fold(ended.unwrap_or_default(), SessionCopies::merged)
    }

    /// Returns the copies from which a client's session was merged. Returns an empty slice if the session is not a
    /// merged one.
    pub(super) fn parts_of(&self, client: &str) -> &[StoredSession] {
        self.parts.get(client).map_or(&[], Vec::as_slice)
    }

    pub(super) fn forget_tombstone(&mut self, client: &ClientId, tombstone: &Tombstone) {
        if self.tombstone(client) == Some(tombstone) {
            self.tombstones.remove(client);
        }
    }

    pub(super) fn connections_of(&self, owner: NodeRun) -> impl Iterator<Item = (&u64, &ClientId)> {
        self.connections.get(&owner).into_iter().flatten()
    }

    pub(super) fn has_share(&self, filter: &Filter) -> bool {
        self.shares.contains_key(filter)
    }

    pub(super) fn take_vacated(&mut self) -> Vec<Filter> {
        let mut vacated = core::mem::take(&mut self.vacated);
        vacated.retain(|it| !self.has_share(it));
        vacated
    }

    pub(super) fn next_timer(&self) -> Option<Timestamp> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// Removes a timer that is due. The next change of its session's header sets it again.
    pub(super) fn pop_timer(&mut self, time: Timestamp) -> Option<(ClientId, SessionHeader)> {
        self.next_timer().filter(|at| *at <= time)?;
        let (_, client) = self.timers.pop_first()?;
        let header = self.get(&client)?.header.clone();
        Some((client, header))
    }

    fn insert(&mut self, client: ClientId, session: Box<StoredSession>) {
        self.index_header(&client, &session.header);
        self.bytes += session.progress.size();
        session
            .subscriptions
            .values()
            .for_each(|it| self.index_subscription(it));
        self.sessions.insert(client, session);
    }

    fn remove(&mut self, client: &ClientId) {
        if let Some(session) = self.sessions.remove(client) {
            self.unindex_header(client, &session.header);
            self.bytes -= session.progress.size();
            session
                .subscriptions
                .values()
                .for_each(|it| self.unindex_subscription(it));
        }
    }

    fn insert_parts(&mut self, client: ClientId, parts: Vec<StoredSession>) {
        if !parts.is_empty() && self.sessions.contains_key(&client) {
            self.parts_bytes += total_size(&client, &parts);
            self.parts.insert(client, parts);
        }
    }

    fn remove_parts(&mut self, client: &ClientId) {
        let parts = self.parts.remove(client).unwrap_or_default();
        self.parts_bytes -= total_size(client, &parts);
    }

    fn set_header(&mut self, client: &ClientId, header: SessionHeader) {
        if let Some(session) = self.sessions.get_mut(client) {
            let old = core::mem::replace(&mut session.header, header.clone());
            self.unindex_header(client, &old);
            self.index_header(client, &header);
        }
    }

    fn update(&mut self, client: &ClientId, update: SessionUpdate) {
        let Some((client, mut session)) = self.sessions.remove_entry(client) else {
            return;
        };
        for edit in update.edits {
            let replaced = match edit {
                SubscriptionChange::Subscribe(new) => {
                    self.index_subscription(&new);
                    session.subscriptions.insert(new.filter.clone(), new)
                }
                SubscriptionChange::Unsubscribe(filter) => session.subscriptions.remove(&filter),
            };
            replaced.iter().for_each(|it| self.unindex_subscription(it));
        }
        self.bytes = self.bytes - session.progress.size() + update.progress.size();
        session.header.revision = update.revision;
        session.progress = update.progress;
        self.sessions.insert(client, session);
    }

    fn index_header(&mut self, client: &ClientId, header: &SessionHeader) {
        self.bytes += header_size(client, header);
        (self.last_connections).insert((header.connection, client.clone()));
        self.timers
            .extend(timer(header).map(|at| (at, client.clone())));
        if header.is_online() {
            let numbers = self.connections.entry(header.connection.owner).or_default();
            numbers.insert(header.connection.number, client.clone());
        }
    }

    fn unindex_header(&mut self, client: &ClientId, header: &SessionHeader) {
        self.bytes -= header_size(client, header);
        (self.last_connections).remove(&(header.connection, client.clone()));
        if let Some(at) = timer(header) {
            self.timers.remove(&(at, client.clone()));
        }
        let owner = header.connection.owner;
        if let Some(numbers) = self.connections.get_mut(&owner) {
            numbers.remove(&header.connection.number);
            if numbers.is_empty() {
                self.connections.remove(&owner);
            }
        }
    }

    fn index_subscription(&mut self, subscription: &Arc<Subscription>) {
        self.bytes += subscription.size();
        if subscription.is_shared() {
            *self.shares.entry(subscription.filter.clone()).or_default() += 1;
        }
    }

    fn unindex_subscription(&mut self, subscription: &Arc<Subscription>) {
        self.bytes -= subscription.size();
        if let Some(members) = self.shares.get_mut(&subscription.filter) {
            *members -= 1;
            if *members == 0 {
                self.shares.remove(&subscription.filter);
                self.vacated.push(subscription.filter.clone());
            }
        }
    }
}

pub(super) fn header_size(client: &str, header: &SessionHeader) -> usize {
    let will = header.will.as_ref().map_or(0, |it| it.message.size());
    SESSION_BYTES + client.len() + header.user.as_ref().map_or(0, |it| it.len()) + will
}

fn timer(header: &SessionHeader) -> Option<Timestamp> {
    header.will_due_at().or_else(|| header.ends_at())
}
