//! Readers that come before their topic.
//!
//! To a reader, a topic that a publish would create is one without records: the reader waits, and gets all of them from the
//! first one on, whatever it wanted to begin with. The same holds when a topic is deleted and made again. Reading makes no
//! topic, and nothing is remembered but the names that somebody waits for at this moment.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{TopicId, TopicName};
use parking_lot::Mutex;
use wire::cursor::Cursor;

use super::Topics;
use crate::error::{FetchError, TopicError};
use crate::topic::Topic;
use crate::waiters::{Waiter, Waiters};

/// The names of topics that readers wait for, each with the number of those readers.
#[derive(Debug, Default)]
pub(crate) struct Expected(Mutex<BTreeMap<TopicName, (usize, Arc<Waiters>)>>);

/// A reader that waits for a topic. The name is forgotten with its last reader.
pub(crate) struct Expecting<'a> {
    expected: &'a Expected,
    name: &'a TopicName,
    pub(crate) waiter: Waiter,
}

impl Expected {
    pub(crate) fn expect<'a>(
        &'a self,
        name: &'a TopicName,
        new: impl FnOnce() -> Arc<Waiters>,
    ) -> Expecting<'a> {
        let mut names = self.0.lock();
        let (count, waiters) = names.entry(name.clone()).or_insert_with(|| (0, new()));
        *count += 1;
        Expecting {
            expected: self,
            name,
            waiter: waiters.wait_for([]),
        }
    }

    /// The topic exists now.
    pub(crate) fn notify(&self, name: &TopicName) {
        if let Some((_, waiters)) = self.0.lock().get(name) {
            waiters.notify_all();
        }
    }

    pub(crate) fn notify_all(&self) {
        self.0.lock().values().for_each(|(_, it)| it.notify_all());
    }
}

impl Drop for Expecting<'_> {
    fn drop(&mut self) {
        let mut names = self.expected.0.lock();
        match names.get_mut(self.name) {
            Some((count @ 2.., _)) => *count -= 1,
            _ => drop(names.remove(self.name)),
        }
    }
}

impl Topics {
    /// Whether a publish through this node would make a topic of this name.
    pub(crate) fn would_create(&self, name: &TopicName) -> bool {
        self.node.options.auto_create_topics && !name.is_internal()
    }

    /// Whether a cursor is of a topic that was deleted, or never of any.
    pub(crate) fn is_of_none(&self, cursor: &Cursor) -> bool {
        let is_gone = |id: TopicId| self.by_id(id).is_none() && self.node.catalog().is_deleted(id);
        cursor.awaits_topic() || is_gone(cursor.topic())
    }

    /// Waits until this node has a topic of this name, or is closed.
    pub(crate) async fn until_created(&self, name: &TopicName) {
        let expecting = self.expected.expect(name, || self.shared.waiters());
        while self.by_name(name).is_none() && !self.node.is_closed() {
            expecting.waiter.notified().await;
        }
    }

    /// A topic to read from; `None` if there is none and a publish would create it.
    pub(crate) async fn find_expected(
        &self,
        name: &TopicName,
    ) -> Result<Option<Arc<Topic>>, FetchError> {
        let needs_no_majority = self.would_create_gossiped(name);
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
