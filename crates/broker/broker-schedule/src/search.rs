//! Finds out which messages of an unfinished release have reached their topic, by searching the topic. Unlike
//! deduplication by id, this works after any length of time.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use broker_api::error::FetchError;
use broker_api::{ID_HEADER, ReadStart};
use broker_partitions::topic::Topic;
use model::Record;
use sorted::SortedSet;
use wire::cursor::Cursor;

use super::Scheduler;
use super::entry::TopicEndOffsets;
use super::log::StoredMessage;
use super::placement::partition_of;

impl Scheduler {
    /// Returns the current ends of the partitions that the messages will go to.
    pub(super) async fn ends_of(
        &self,
        topic: &Arc<Topic>,
        messages: &[StoredMessage],
    ) -> Result<TopicEndOffsets, FetchError> {
        let place = |it: &StoredMessage| partition_of(topic, &it.message);
        let partitions = if topic.places_keys() {
            Vec::from_iter(SortedSet::from_iter(messages.iter().map(place)))
        } else {
            topic.indexes().collect()
        };
        let offsets = self
            .read
            .all_positions(topic, &partitions, &ReadStart::Latest);
        Ok(TopicEndOffsets {
            topic: topic.id,
            offsets: offsets.await?,
        })
    }

    /// Finds the messages that the topic has stored since `since`, removes them from `messages`, and returns them.
    pub(super) async fn take_delivered(
        &self,
        topic: &Arc<Topic>,
        since: &TopicEndOffsets,
        messages: &mut Vec<StoredMessage>,
    ) -> Result<Vec<StoredMessage>, FetchError> {
        let mut by_id: HashMap<&[u8], Vec<&StoredMessage>> = HashMap::new();
        for stored in messages.iter() {
            let id = stored.message.id.as_bytes();
            by_id.entry(id).or_default().push(stored);
        }
        let mut delivered = HashSet::new();
        let mut note = |record: &Record| {
            let last = record.headers.last();
            let id = last.filter(|it| it.name == ID_HEADER.as_bytes());
            let waiting = id.and_then(|id| by_id.get(id.value.as_deref()?));
            let same = waiting.into_iter().flatten().filter(|stored| {
                let waiting = &stored.message.record;
                waiting.key == record.key && waiting.value == record.value
            });
            delivered.extend(same.map(|stored| stored.position()));
        };
        let since = Cursor::new(since.topic, since.offsets.iter().copied());
        self.read.replay(topic, &since, &mut note).await?;
        let is_delivered = |stored: &mut StoredMessage| delivered.contains(&stored.position());
        Ok(messages.extract_if(.., is_delivered).collect())
    }
}
