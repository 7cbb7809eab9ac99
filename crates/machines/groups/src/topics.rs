//! Resolves subscribed topic names to ids and partition counts.

use alloc::collections::BTreeMap;

use model::{TopicId, TopicName};

/// The latest topic of each name, with its partition count.
#[derive(Debug, Default)]
pub(crate) struct Topics(BTreeMap<TopicName, (TopicId, u32)>);

impl Topics {
    pub(crate) fn get(&self, name: &TopicName) -> Option<(TopicId, u32)> {
        self.0.get(name).copied()
    }

    /// Records a topic's partition count, where 0 means deleted. Returns true if the entry for `name` changed.
    pub(crate) fn set(&mut self, topic: TopicId, name: &TopicName, count: u32) -> bool {
        let known = self.get(name);
        if count > 0 {
            self.0.insert(name.clone(), (topic, count));
            known != Some((topic, count))
        } else if known.is_some_and(|(id, _)| id == topic) {
            self.0.remove(name);
            true
        } else {
            // The topic was deleted, but its name is already unused or belongs to a newer topic.
            false
        }
    }
}
