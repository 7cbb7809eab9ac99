//! Reads sessions for a backup, and restores them.

use alloc::boxed::Box;
use alloc::vec::Vec;

use model::TopicName;

use super::copies::size;
use super::{Coordinator, Reply, StateRecord};
use crate::limits::LIST_BYTES_MAX;
use crate::{ClientId, PacketIdState, StoredSession};

impl Coordinator {
    /// Returns a page of the persistent sessions.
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
        // If the session has ended since the backup, the operator's restore overrides its tombstone.
        if let Some(tombstone) = self.table.tombstone(&client).filter(|_| present.is_none()) {
            saved.header.connected_at = saved.header.connected_at.max(tombstone.before);
        }

        let Some(present) = present.filter(|it| it.header.lineage == saved.header.lineage) else {
            saved.header.offline_since = Some(self.time);
            saved.progress.packet_ids = PacketIdState::Unknown;
            return self.import(client, saved, false);
        };

        // The session still exists, so restore only its cursors in the restored topics. An offline session continues
        // from the backup's cursors. An online session is left alone, because its client has already received those
        // messages.
        if !present.header.is_online() {
            let mut session = Box::new(present.clone());
            for (topic, cursor) in &saved.progress.cursors {
                // Do not rewind a cursor that already equals the backup's. An earlier attempt of this request has then
                // restored the whole session, including its in-flight publishes, and a retry must not change it.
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
