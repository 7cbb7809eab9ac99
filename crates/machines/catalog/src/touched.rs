//! Tracks recently changed topics, so that a node need not scan all topics after each command.

use core::ops::Bound;

use model::TopicId;
use model::limits::TOPIC_CHANGES_REMEMBERED_MAX;

use crate::{Catalog, Set};

/// The topics most recently created, changed or deleted. Not part of snapshots, so catalog equality ignores it.
#[derive(Debug, Clone, Default)]
pub(crate) struct RecentChanges {
    /// Ordered by the revision of the change.
    topics: Set<(u64, TopicId)>,
    /// `topics` holds every change after this revision.
    since: u64,
}

impl RecentChanges {
    pub(crate) fn after(revision: u64) -> Self {
        Self {
            since: revision,
            ..Self::default()
        }
    }

    pub(crate) fn note(&mut self, revision: u64, topic: TopicId) {
        self.topics.insert_mut((revision, topic));
        while self.topics.size() > TOPIC_CHANGES_REMEMBERED_MAX
            && let Some(oldest) = self.topics.first().copied()
        {
            self.topics.remove_mut(&oldest);
            self.since = oldest.0;
        }
    }
}

impl PartialEq for RecentChanges {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for RecentChanges {}

impl Catalog {
    /// Returns the topics created, changed or deleted after `revision`, or `None` if the history does not go back that
    /// far.
    pub fn touched_since(&self, revision: u64) -> Option<impl Iterator<Item = TopicId>> {
        let after = (Bound::Excluded((revision, LAST)), Bound::Unbounded);
        let is_known = revision >= self.touched.since;
        is_known.then(|| self.touched.topics.range(after).map(|(_, topic)| *topic))
    }
}

const LAST: TopicId = TopicId::from_bytes([u8::MAX; 16]);
