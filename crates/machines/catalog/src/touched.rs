//! Which topics the last commands have changed, so that a node need not look at all of them after each.

use core::ops::Bound;

use model::TopicId;
use model::limits::TOPIC_CHANGES_REMEMBERED_MAX;

use crate::{Catalog, Set};

/// The topics that were made, changed or deleted last. Nobody agrees on this: after a snapshot it begins empty. So all
/// are equal.
#[derive(Debug, Clone, Default)]
pub(crate) struct Touched {
    /// By the revision of the change.
    topics: Set<(u64, TopicId)>,
    /// Every change after this revision is there.
    since: u64,
}

impl Touched {
    /// Knows nothing of what came before this revision.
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

impl PartialEq for Touched {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Touched {}

impl Catalog {
    /// The topics that were made, changed or deleted after this revision; `None` if that was too long ago to know.
    #[must_use]
    pub fn touched_since(&self, revision: u64) -> Option<impl Iterator<Item = TopicId>> {
        let after = (Bound::Excluded((revision, LAST)), Bound::Unbounded);
        let is_known = revision >= self.touched.since;
        is_known.then(|| self.touched.topics.range(after).map(|(_, topic)| *topic))
    }
}

const LAST: TopicId = TopicId::from_bytes([u8::MAX; 16]);
