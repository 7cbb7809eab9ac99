//! Lets readers wait for a topic that does not exist yet.
//!
//! To a reader, a topic that a publish would create looks empty. The reader waits, and then gets all records from the
//! first, regardless of its start position. The same applies when a topic is deleted and recreated. Reading never
//! creates a topic, and only the names with waiting readers are kept in memory.

use std::sync::Arc;

use broker_api::error::{FetchError, TopicError};
use broker_partitions::topic::Topic;
use broker_partitions::waiters::{Waiter, Waiters};
use model::{TopicId, TopicName};
use parking_lot::Mutex;
use sorted::SortedMap;
use wire::cursor::Cursor;

use super::Topics;

/// The names of topics that readers wait for, each with the number of those readers.
#[derive(Debug, Default)]
pub struct AwaitedTopics(Mutex<SortedMap<TopicName, (usize, Arc<Waiters>)>>);

/// A reader that waits for a topic. The topic's name is removed from the awaited names when its last waiter is dropped.
#[derive(Debug)]
pub struct TopicWaiter<'a> {
    expected: &'a AwaitedTopics,
    name: &'a TopicName,
    pub waiter: Waiter,
}

impl AwaitedTopics {
    pub fn expect<'a>(
        &'a self,
        name: &'a TopicName,
        new: impl FnOnce() -> Arc<Waiters>,
    ) -> TopicWaiter<'a> {
        let mut names = self.0.lock();
        let (count, waiters) = names.entry(name.clone()).or_insert_with(|| (0, new()));
        *count += 1;
        TopicWaiter {
            expected: self,
            name,
            waiter: waiters.wait_for([]),
        }
    }

    pub fn notify(&self, name: &TopicName) {
        if let Some((_, waiters)) = self.0.lock().get(name) {
            waiters.notify_all();
        }
    }

    pub fn notify_all(&self) {
        self.0.lock().values().for_each(|(_, it)| it.notify_all());
    }
}

impl Drop for TopicWaiter<'_> {
    fn drop(&mut self) {
        let mut names = self.expected.0.lock();
        match names.get_mut(self.name) {
            Some((count @ 2.., _)) => *count -= 1,
            _ => drop(names.remove(self.name)),
        }
    }
}

impl Topics {
    /// Returns true if a publish through this node would create a topic with this name.
    pub fn would_create(&self, name: &TopicName) -> bool {
        self.node.options.auto_create_topics && !name.is_internal()
    }

    /// Returns true if a cursor belongs to a deleted topic, or was issued before its topic existed.
    pub fn has_no_topic(&self, cursor: &Cursor) -> bool {
        let is_gone = |id: TopicId| self.by_id(id).is_none() && self.node.catalog().is_deleted(id);
        cursor.awaits_topic() || is_gone(cursor.topic())
    }

    pub async fn until_created(&self, name: &TopicName) {
        let expecting = self.expected.expect(name, || self.shared.waiters());
        while self.by_name(name).is_none() && !self.node.is_closed() {
            expecting.waiter.notified().await;
        }
    }

    /// Returns a topic to read from, or `None` if it does not exist and a publish would create it.
    pub async fn find_expected(&self, name: &TopicName) -> Result<Option<Arc<Topic>>, FetchError> {
        let needs_no_majority = self.would_create_gossip(name);
        if needs_no_majority && !self.node.cluster.has_majority() {
            return Ok(self.by_name(name));
        }
        match self.find_topic(name).await {
            Ok(topic) => Ok(Some(topic)),
            Err(TopicError::Unavailable(_)) if needs_no_majority => Ok(self.by_name(name)),
            Err(TopicError::Unknown(_)) if self.would_create(name) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}
