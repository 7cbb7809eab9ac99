//! Reads sessions for a backup, and takes them back.

use alloc::boxed::Box;
use alloc::vec::Vec;

use model::TopicName;

use super::copies::size;
use super::{Coordinator, Reply, StateRecord};
use crate::limits::LIST_BYTES_MAX;
use crate::{ClientId, PacketIdState, StoredSession};

impl Coordinator {
    /// Returns a page of the sessions that outlive their connections.
    pub(super) fn back_up(&self, after: Option<&str>) -> Reply {
        let all = self.table.sessions(after);
        let all = all.filter(|(_, it)| it.header.expiry.is_persistent());
        let mut all = all.filter(|(_, it)| !it.header.has_ended(self.time));
        let mut sessions = Vec::new();
        let mut bytes = 0;
        while bytes < LIST_BYTES_MAX
            && let Some((client, session)) = all.next()
        {
            bytes += size(client, session);
            sessions.push((client.clone(), session.clone().detached(self.time)));
        }
        let has_more = all.next().is_some();
        Reply::Backup { sessions, has_more }
    }

    pub(super) fn restore(
        &mut self,
        client: ClientId,
        mut saved: StoredSession,
        topics: &[TopicName],
    ) -> Reply {
        let present = self.table.get(&client);
        // The operator's restore overrides an end that the session has had since the backup.
        if let Some(tombstone) = self.table.tombstone(&client).filter(|_| present.is_none()) {
            saved.header.connected_at = saved.header.connected_at.max(tombstone.before);
        }
        let Some(present) = present.filter(|it| it.header.lineage == saved.header.lineage) else {
            saved.header.offline_since = Some(self.time);
            saved.progress.packet_ids = PacketIdState::Unknown;
            return self.import(client, saved, false);
        };
        // The session has outlived its topics. A connected client has had their messages.
        if !present.header.is_online() {
            let mut session = Box::new(present.clone());
            for (topic, cursor) in &saved.progress.cursors {
                // A repeat finds the cursor that it has stored, together with the open packets.
                if topics.contains(topic) && !session.progress.has_cursor(topic, cursor) {
                    let cursor = saved.progress.before_open(cursor);
                    session.progress.set_cursor(topic, cursor);
                }
            }
            session.progress.adopt_stranded(&saved.progress);
            session.header.revision += 1;
            self.write(StateRecord::Session(client, session));
        }
        Reply::Done
    }
}
