//! The definitions of queues in `__progress`. The key is the queue's name followed by a zero byte, which no name
//! contains.

use std::sync::atomic::Ordering::Relaxed;

use catalog::EdgeRights;
use groups::GroupName;
use model::{Record, TopicName};
use queue::Settings;

use super::budget::name_bytes;
use super::{Change, Progress};
use crate::queues::EncodedQueueDefinition;

impl Progress {
    /// Returns the topic and the settings of a queue on a gossip topic.
    pub(crate) fn queue(&self, name: &GroupName) -> Option<(TopicName, Settings)> {
        self.queues.lock().get(name)?.definition()
    }

    /// Shares a queue's definition with the other nodes if it has changed. `None` announces that the queue was deleted.
    pub(crate) fn define_queue(
        &self,
        name: &GroupName,
        definition: Option<(&TopicName, &Settings)>,
    ) {
        let known = self.queue(name);
        if known.as_ref().map(|(topic, settings)| (topic, settings)) == definition {
            return;
        }
        let mut queues = self.queues.lock();
        if !queues.contains_key(name) && !self.admit(name_bytes(name)) {
            return;
        }
        let known = queues.entry(name.clone()).or_default();
        *known = known.revised(definition);
        drop(queues);
        self.write_soon(name, Change::Advance);
    }

    pub(super) fn queue_record(&self, name: &GroupName) -> Option<Record> {
        Some(Record {
            key: Some(format!("{name}\0").into()),
            value: Some(self.queues.lock().get(name)?.bytes().to_vec().into()),
            ..Record::default()
        })
    }

    /// Merges the definition in a record. Returns `None` for any other record.
    pub(super) fn learn_queue(
        &self,
        record: &Record,
        confined: Option<EdgeRights<'_>>,
    ) -> Option<()> {
        let key = str::from_utf8(record.key.as_deref()?).ok()?;
        let name = key.strip_suffix('\0')?.parse().ok()?;
        let shared = EncodedQueueDefinition::parse(record.value.as_deref()?)?;
        if let Some(edge) = confined {
            let is_own = |(topic, settings): (TopicName, Settings)| {
                let mut topics = settings.failed_topic.iter().chain([&topic]);
                topics.all(|it| edge.check_topic(it).is_ok())
            };
            if !shared.definition().is_some_and(is_own) || !self.queue(&name).is_none_or(is_own) {
                return Some(());
            }
        }
        if shared.definition().is_none() {
            self.ranges.lock().remove(&name);
        }
        let mut queues = self.queues.lock();
        if !queues.contains_key(&name) {
            self.bytes.fetch_add(name_bytes(&name), Relaxed);
        }
        let known = queues.entry(name).or_default();
        *known = shared.max(std::mem::take(known));
        Some(())
    }
}
