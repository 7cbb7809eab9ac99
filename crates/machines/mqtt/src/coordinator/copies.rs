//! Moves whole sessions between coordinators: the one of a node that must work alone, and the cluster's.
//!
//! The latest connection wins. If it began without finding its session, the earlier session is merged into it.

use alloc::boxed::Box;
use alloc::sync::Arc;

use super::table::header_size;
use super::{Coordinator, Disconnection, Reply, StateRecord};
use crate::fanout::earliest;
use crate::{ClientId, ConnectionId, PacketIdState, SessionHeader, StoredSession};

impl Coordinator {
    pub(super) fn export(&self, client: &str) -> Reply {
        let session = self.table.get(client);
        session.map_or(Reply::Missing, |it| Reply::Session(Box::new(it.clone())))
    }

    pub(super) fn import(
        &mut self,
        client: ClientId,
        mut copy: StoredSession,
        is_known: bool,
    ) -> Reply {
        let new = &copy.header;
        if new.is_online() {
            self.liveness.hear(new.connection.owner, self.time);
        }
        let awaits_will = new.will.is_some() && (new.is_online() || is_known);
        let is_missing = self.table.get(&client).is_none() && !(is_known && awaits_will);
        // Another coordinator has accepted the session, so no quota refuses it.
        if is_missing && !self.admit_session(&client, new, 0, size(&client, &copy)) {
            return Reply::Full;
        }
        let mut reply = Reply::Done;
        match self.table.get(&client) {
            None if is_known && awaits_will => return Reply::Lost,
            None => {}
            Some(old) if old.header.connection == new.connection => {
                // One of the two copies may have been merged since the last exchange.
                if self.lacks(new, &old.header) {
                    return self.export(&client);
                }
                if self.lacks(&old.header, new) && new.revision <= old.header.revision {
                    return self.merge(client, old.clone(), copy);
                }
                let old = &old.header;
                if new.revision < old.revision {
                    return Reply::Done;
                }
                let is_publishing = self.publishing.contains(&client);
                if awaits_will && (old.will.is_none() || is_publishing) {
                    return Reply::Lost;
                }
                // The sender has dropped its will, because this coordinator publishes it.
                if is_publishing {
                    copy.header.will.clone_from(&old.will);
                }
            }
            Some(old) if rank(&old.header) > rank(new) => {
                return match self.lacks(&old.header, new) {
                    true => self.merge(client, old.clone(), copy),
                    false => Reply::Fenced,
                };
            }
            Some(old) if old.header.is_closed_to(new.user.as_deref(), self.time) => {
                return Reply::Fenced;
            }
            Some(old) if self.lacks(new, &old.header) => return self.export(&client),
            Some(old) if old.header.is_online() => reply = Reply::Occupied(old.header.connection),
            Some(_) => {}
        }
        // The copy may lack exchanges that this coordinator has begun.
        if copy.progress.packet_ids != PacketIdState::Inherited {
            copy.progress.packet_ids = PacketIdState::Unknown;
        }
        self.write(StateRecord::Session(client, Box::new(copy)));
        reply
    }

    pub(super) fn delete(&mut self, client: ClientId, connection: Option<ConnectionId>) -> Reply {
        let header = self.table.get(&client).map(|it| &it.header);
        let reply = match header.filter(|it| connection.is_none_or(|only| only == it.connection)) {
            Some(header) if header.is_online() => Reply::Occupied(header.connection),
            Some(_) => Reply::Done,
            None => return Reply::Missing,
        };
        self.write(StateRecord::Ended(client));
        reply
    }

    /// Stores the union of two sessions. An open connection loses the session, without its will.
    fn merge(&mut self, client: ClientId, later: StoredSession, earlier: StoredSession) -> Reply {
        let (connection, is_online) = (later.header.connection, later.header.is_online());
        let session = Box::new(merged(later, earlier));
        self.write(StateRecord::Session(client.clone(), session));
        if !is_online {
            return Reply::Fenced;
        }
        self.go_offline(&client, Disconnection::WITHOUT_WILL);
        Reply::Merged(connection)
    }

    /// Returns true if `later` would have resumed `earlier`, had it been found.
    fn lacks(&self, later: &SessionHeader, earlier: &SessionHeader) -> bool {
        later.lacks_predecessor
            && later.lineage != earlier.lineage
            && later.user == earlier.user
            && later.expiry.is_persistent()
            && earlier.expiry.is_persistent()
            && !earlier.has_ended(self.time)
    }
}

fn rank(header: &SessionHeader) -> impl Ord {
    (header.connected_at, header.connection)
}

pub(super) fn size(client: &str, session: &StoredSession) -> usize {
    header_size(client, &session.header) + session.size()
}

/// Joins the subscriptions, and continues at the earlier positions. The client has dropped the earlier session's open packets,
/// so their messages are read again.
fn merged(mut later: StoredSession, earlier: StoredSession) -> StoredSession {
    (later.header.lacks_predecessor, later.header.lineage) = (false, earlier.header.lineage);
    later.header.revision += 1;
    for (filter, mut subscription) in earlier.subscriptions {
        if let Some(current) = later.subscriptions.get(&filter) {
            let joined = Arc::make_mut(&mut subscription);
            joined.options = current.options;
            // The session with the later connection may have subscribed first, if its client has returned to it.
            for (topic, start) in &mut joined.starts {
                let own = current.start_in(topic).map(Arc::as_ref);
                *start = Arc::new(earliest(start, own.into_iter()));
            }
        }
        later.subscriptions.insert(filter, subscription);
    }
    for (topic, cursor) in &earlier.progress.cursors {
        // The earlier session may be ahead in a partition, such as the origin log of its own node.
        let own = later.progress.cursors.iter().map(|it| &it.1);
        let cursor = earliest(&earlier.progress.before_open(cursor), own);
        later.progress.set_cursor(topic, cursor);
    }
    later.progress.adopt_stranded(&earlier.progress);
    later
}
