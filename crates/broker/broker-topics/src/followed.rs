//! Reports the changes of the topics in which this node is a follower, so that replication need not scan all of them.

use std::collections::VecDeque;

use broker_partitions::revision::RevisionCounter;
use model::TopicId;
use model::limits::TOPIC_CHANGES_REMEMBERED_MAX;
use parking_lot::Mutex;
use sorted::SortedSet;

#[derive(Debug, Default)]
pub struct FollowedTopicChanges {
    /// The number of changes so far. Incremented while `topics` is locked.
    count: RevisionCounter,
    /// The topics of the most recent changes.
    topics: Mutex<VecDeque<TopicId>>,
}

#[derive(Debug)]
pub struct FollowedTopicWatcher<'a> {
    changes: &'a FollowedTopicChanges,
    seen: u64,
}

impl FollowedTopicChanges {
    pub fn add(&self, changed: &SortedSet<TopicId>) {
        let mut topics = self.topics.lock();
        topics.extend(changed);
        let excess = topics.len().saturating_sub(TOPIC_CHANGES_REMEMBERED_MAX);
        topics.drain(..excess);
        self.count.raise(self.count.get() + changed.len() as u64);
    }

    /// Returns a watcher for the changes from now on.
    pub fn watcher(&self) -> FollowedTopicWatcher<'_> {
        FollowedTopicWatcher {
            changes: self,
            seen: self.count.get(),
        }
    }
}

impl FollowedTopicWatcher<'_> {
    /// Waits for changes, and returns their topics, or `None` if there were too many to remember. Cancel safe.
    pub async fn changed(&mut self) -> Option<SortedSet<TopicId>> {
        self.changes.count.reached(self.seen + 1).await;
        let topics = self.changes.topics.lock();
        let before = std::mem::replace(&mut self.seen, self.changes.count.get());
        let first = topics
            .len()
            .checked_sub(usize::try_from(self.seen - before).ok()?)?;
        Some(topics.range(first..).copied().collect())
    }
}
