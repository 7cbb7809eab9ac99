//! Moves whole sessions between the coordinator of a node's local log and the coordinators of the cluster.
//!
//! [`SessionCopies`] computes the merged session. This module stores the result, and reports which connection must be
//! closed.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::table::header_size;
use super::{Coordinator, Reply, StateRecord};
use crate::{
    ClientId, ConnectionId, PacketIdState, SessionCopies, SessionExpiry, SessionHeader,
    StoredSession, Tombstone,
};

/// The maximum number of *parts* that are stored with a merged session. Its parts are the copies that it was merged
/// from.
const PARTS_MAX: usize = 8;
/// The maximum total size of the kept parts of a merged session, so that their record fits in one batch.
const PARTS_BYTES_MAX: usize = 12 << 20;

impl Coordinator {
    pub(super) fn export(&self, client: &str) -> Reply {
        let session = self.table.get(client).cloned();
        let ended = || self.table.tombstone(client).map(Tombstone::to_session);
        (session.or_else(ended)).map_or(Reply::Missing, |it| Reply::Session(Box::new(it)))
    }

    pub(super) fn import(
        &mut self,
        client: ClientId,
        mut copy: StoredSession,
        is_known: bool,
    ) -> Reply {
        if let Some(tombstone) = Tombstone::from_header(&copy.header) {
            return self.import_tombstone(&client, tombstone);
        }
        let offered = copy.header.clone();
        if offered.is_online() {
            self.liveness.hear(offered.connection.owner, self.time);
        }
        if let Some(refusal) = self.refuse_copy(&client, &copy, is_known) {
            return refusal;
        }

        // Unless the copy was handed over in an orderly way, treat its packet ids as unknown. The client may hold ids
        // from QoS 2 exchanges that began under this coordinator, and that the copy does not list.
        if copy.progress.packet_ids != PacketIdState::Inherited {
            copy.progress.packet_ids = PacketIdState::Unknown;
        }
        let previous = self.table.get(&client).map(|it| it.header.clone());
        let has_changed = self.merge(&client, SessionCopies::of(copy), Some(&offered));
        let Some(current) = self.table.get(&client).map(|it| it.header.clone()) else {
            return Reply::Fenced;
        };

        // An open connection does not see what a merge has added to its session, and its next save would overwrite
        // those additions. So its client must reconnect and resume the session.
        if has_changed && current.is_online() && !offered.is_held_by(current.connection) {
            self.dismiss(&client, current.connection);
            return Reply::Merged(current.connection);
        }
        if current.connection != offered.connection {
            return Reply::Fenced;
        }
        if offered.is_online() && current.lineage != offered.lineage {
            return self.export(&client);
        }
        let replaced = previous.filter(|it| it.is_online() && it.connection != current.connection);
        replaced.map_or(Reply::Done, |it| Reply::Occupied(it.connection))
    }

    pub(super) fn delete(&mut self, client: &ClientId, connection: Option<ConnectionId>) -> Reply {
        let header = self.table.get(client).map(|it| it.header.clone());
        let Some(header) = header.filter(|it| connection.is_none_or(|only| only == it.connection))
        else {
            return Reply::Missing;
        };

        // A local log only drops its own copy, and writes no tombstone, because the session may still exist in the
        // cluster.
        let is_final = !self.table.is_local() && header.expiry.is_persistent();
        if is_final && !header.has_ended(self.time) {
            let tombstone = Tombstone::of_deletion(&header, self.liveness.own());
            self.write_tombstone(client, tombstone);
        }
        self.write(StateRecord::Ended(client.clone()));
        closing(&header)
    }

    pub(super) fn import_tombstone(&mut self, client: &ClientId, tombstone: Tombstone) -> Reply {
        let previous = self.table.get(client).map(|it| it.header.clone());
        if let Some(header) = &previous {
            if header.is_closed_to(tombstone.user.as_deref(), self.time) {
                return Reply::Done;
            }
            // This coordinator is publishing the will, and the tombstone's sender has dropped its own copy of that
            // will. So keep the session until the will is published, and let it expire then.
            if header.connection == tombstone.connection && self.publishing.contains(client) {
                self.write_tombstone(client, tombstone);
                self.change_header(client, |it| it.expiry = SessionExpiry::AT_DISCONNECT);
                return Reply::Done;
            }
        }

        self.merge(client, SessionCopies::ended(tombstone), None);
        match (previous, self.table.get(client)) {
            (Some(ended), None) => closing(&ended),
            _ => Reply::Done,
        }
    }

    /// Stores a tombstone, unless the client has a later one.
    pub(super) fn write_tombstone(&mut self, client: &ClientId, tombstone: Tombstone) {
        let known = self.table.tombstone(client).cloned();
        let merged = known.iter().cloned().fold(tombstone, Tombstone::merged);
        if known.as_ref() != Some(&merged) {
            self.write(StateRecord::of_tombstone(client, &merged));
        }
    }

    /// Returns the refusal to send if a copy must not be merged.
    fn refuse_copy(&mut self, client: &str, copy: &StoredSession, is_known: bool) -> Option<Reply> {
        let offered = &copy.header;
        let awaits_will = offered.will.is_some() && (offered.is_online() || is_known);
        let Some(stored) = self.table.get(client).map(|it| &it.header) else {
            let tombstone = self.table.tombstone(client);
            if tombstone.is_some_and(|it| it.covers(offered)) {
                return Some(Reply::Fenced);
            }
            if is_known && awaits_will {
                return Some(Reply::Lost);
            }
            // Pass a count of 0: another coordinator has already accepted the session, so the quota on the number of
            // sessions must not refuse it. The memory budget still applies.
            let fits = self.admit_session(client, offered, 0, size(client, copy));
            return (!fits).then_some(Reply::Full);
        };

        if stored.connection != offered.connection {
            let is_taken = stored.is_closed_to(offered.user.as_deref(), self.time);
            return is_taken.then_some(Reply::Fenced);
        }
        let is_published = stored.will.is_none() || self.publishing.contains(client);
        let is_current = offered.revision >= stored.revision;
        (is_current && awaits_will && is_published).then_some(Reply::Lost)
    }

    /// Merges `copies` with the client's stored session and tombstone. Returns true if the session has changed.
    /// `offered` is the header of the imported copy, or `None` when a tombstone is imported.
    fn merge(
        &mut self,
        client: &ClientId,
        copies: SessionCopies,
        offered: Option<&SessionHeader>,
    ) -> bool {
        let copies = self.table.copies_of(client).merged(copies);
        let mut session = copies.session(self.time, self.table.links());
        if let Some(session) = &mut session {
            self.update_connection(client, &mut session.header, offered);
        }
        let stored = self.table.get(client);
        let has_changed = session.as_ref() != stored;

        if let Some(mut tombstone) = copies.tombstone().cloned() {
            let is_ended = |it: &SessionHeader| it.expiry.is_persistent() && tombstone.covers(it);
            let has_ended = stored.is_some_and(|it| is_ended(&it.header));
            tombstone.is_confirmed |= has_ended;
            self.write_tombstone(client, tombstone);
        }
        if has_changed {
            self.write(match session {
                Some(session) => StateRecord::Session(client.clone(), Box::new(session)),
                None => StateRecord::Ended(client.clone()),
            });
        }

        self.write_parts(client, &copies);
        has_changed
    }

    /// Stores the copies that a session was merged from. If a tombstone for one of them arrives later, the session can
    /// then be merged again without that copy.
    fn write_parts(&mut self, client: &ClientId, copies: &SessionCopies) {
        let count = copies.parts(self.time).count();
        let bytes: usize = copies.parts(self.time).map(|it| size(client, it)).sum();
        let mut parts = Vec::new();
        if (2..=PARTS_MAX).contains(&count) && bytes <= PARTS_BYTES_MAX {
            parts.extend(copies.parts(self.time).cloned());
        }

        if parts != self.table.parts_of(client) {
            self.write(StateRecord::Parts(client.clone(), parts));
        }
    }

    /// Updates a merged header with the current state of its connection: whether it is open, its expiry and its will.
    ///
    /// These fields change without a new revision, so the merge cannot tell which copy has the newer ones. The copy
    /// from the connection's own node is trusted.
    fn update_connection(
        &self,
        client: &str,
        merged: &mut SessionHeader,
        offered: Option<&SessionHeader>,
    ) {
        let stored = self.table.get(client).map(|it| &it.header);
        let Some(stored) = stored.filter(|it| it.connection == merged.connection) else {
            return;
        };
        let is_own = merged.connection.owner.node == self.liveness.own().node;
        let reported = offered
            .filter(|it| it.connection == stored.connection && it.revision >= stored.revision)
            .filter(|_| !(is_own && self.table.is_local()));

        let current = reported.unwrap_or(stored);
        merged.offline_since = current.offline_since;
        merged.expiry = current.expiry;
        // If this coordinator is publishing the will, take it from the stored header, because the copy's sender has
        // dropped it.
        let is_publishing = self.publishing.contains(client);
        let holder = if is_publishing { stored } else { current };
        merged.will.clone_from(&holder.will);
    }
}

pub(super) fn size(client: &str, session: &StoredSession) -> usize {
    header_size(client, &session.header) + session.size()
}

pub(super) fn total_size(client: &str, copies: &[StoredSession]) -> usize {
    copies.iter().map(|it| size(client, it)).sum()
}

/// Returns the reply to a request that has ended a session: `Occupied` if its connection is still open and must be
/// closed, and otherwise `Done`.
const fn closing(ended: &SessionHeader) -> Reply {
    if ended.is_online() {
        Reply::Occupied(ended.connection)
    } else {
        Reply::Done
    }
}
