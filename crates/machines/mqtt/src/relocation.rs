//! Rewrites a session from a backup to use the new ids that a restore has given to its topics.

use alloc::sync::Arc;
use alloc::vec::Vec;

use model::{Offset, TopicId, TopicName};
use sorted::{Order as _, SortedMap};
use wire::Cursor;

use crate::subscription::without_fallback;
use crate::{PublishStage, StoredSession};

#[derive(Debug, Default)]
pub struct RestoredTopicIds {
    /// For each restored topic, the new id of its oldest link (the topic itself, or its earliest predecessor).
    pub topics: SortedMap<TopicName, TopicId>,
    /// Maps the old id of each link to its new id and the end offsets of its logs.
    pub links: SortedMap<TopicId, (TopicId, Vec<Offset>)>,
}

impl RestoredTopicIds {
    /// Returns the restored topics that a session reads.
    pub fn read_by(&self, session: &StoredSession) -> Vec<TopicName> {
        let starts = session
            .subscriptions
            .values()
            .flat_map(|it| without_fallback(&it.starts));
        let cursors = session.progress.cursors.iter().map(|it| &it.0);
        let names = starts.map(|it| &it.0).chain(cursors);
        let mut names = Vec::from_iter(names.filter(|it| self.topics.contains_key(*it)));
        names.order();
        names.dedup();
        names.into_iter().cloned().collect()
    }

    pub fn relocate(&self, session: &mut StoredSession) {
        for subscription in session.subscriptions.values_mut() {
            for (topic, start) in &mut Arc::make_mut(subscription).starts {
                self.relocate_cursor(topic, Arc::make_mut(start));
            }
        }
        let progress = &mut session.progress;
        for (topic, cursor) in &mut progress.cursors {
            self.relocate_cursor(topic, cursor);
        }
        for open in &mut progress.outgoing {
            // A position beyond the end of the backup keeps its old link id, because in the restored link that offset
            // will belong to a different message.
            if let PublishStage::Published(at, _) = &mut open.stage
                && let Some((id, ends)) = self.links.get(&at.link)
                && ends.get(at.partition.0 as usize) > Some(&at.offset)
            {
                at.link = *id;
            }
        }
        // Forget the client's open QoS 2 publishes. The client may have reused their packet ids since the backup, and
        // its new messages would be dropped as duplicates.
        progress.received = Vec::new();
        progress.intents = Vec::new();
    }

    fn relocate_cursor(&self, topic: &TopicName, cursor: &mut Cursor) {
        let Some(first) = self.topics.get(topic) else {
            return;
        };
        *cursor = match self.links.get(&cursor.topic()) {
            Some((id, ends)) => {
                let positions = cursor.positions().iter();
                let within = positions
                    .filter_map(|(index, at)| Some((*index, *at.min(ends.get(index.0 as usize)?))));
                Cursor::new(*id, within)
            }
            // The cursor's link was deleted before the backup, so all restored records come after the cursor.
            None => Cursor::new(*first, []),
        };
    }
}
