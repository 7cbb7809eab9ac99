//! Finds out which messages of an unfinished release have reached their topic. Unlike the topic's memory of ids, this
//! works after any length of time.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{FetchError, Outage};
use broker_api::{ID_HEADER, Isolation, ReadMode, ReadPositions, ReadRequest, ReadStart};
use broker_partitions::topic::Topic;
use model::{Offset, PartitionIndex, Record};
use sorted::SortedSet;
use wire::cursor::Cursor;

use super::Scheduler;
use super::entry::TopicEndOffsets;
use super::log::StoredMessage;
use super::placement::partition_of;

/// The time that a leader has to return records that it is known to have.
const READ_WAIT: Duration = Duration::from_secs(1);

impl Scheduler {
    /// Returns the current ends of the partitions that the messages will go to.
    pub(super) async fn ends_of(
        &self,
        topic: &Arc<Topic>,
        messages: &[StoredMessage],
    ) -> Result<TopicEndOffsets, FetchError> {
        let place = |it: &StoredMessage| partition_of(topic, &it.message);
        let partitions = match topic.places_keys() {
            true => Vec::from_iter(SortedSet::from_iter(messages.iter().map(place))),
            false => topic.indexes().collect(),
        };
        let offsets = self
            .read
            .all_positions(topic, &partitions, &ReadStart::Latest);
        Ok(TopicEndOffsets {
            topic: topic.id,
            offsets: offsets.await?,
        })
    }

    /// Removes from `messages` and returns those that the topic has stored since `since`.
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
        // The topic may have changed its mode or partition count since.
        let links = self.topics.chain(topic).links().to_vec();
        let first = links.iter().position(|link| link.id == since.topic);
        for link in links.iter().skip(first.unwrap_or(0)) {
            let from = match link.id == since.topic {
                true => since.offsets.as_slice(),
                false => &[],
            };
            self.read_to_end(link, from, &mut note).await?;
        }
        let is_delivered = |stored: &mut StoredMessage| delivered.contains(&stored.position());
        Ok(messages.extract_if(.., is_delivered).collect())
    }

    /// Passes the records of one link to `note`: those after `from`, or all if `from` is empty. In a gossip topic, reads
    /// the origin logs as far as this node has them.
    async fn read_to_end(
        &self,
        link: &Arc<Topic>,
        from: &[(PartitionIndex, Offset)],
        note: &mut impl FnMut(&Record),
    ) -> Result<(), FetchError> {
        let partitions: Vec<PartitionIndex> = match link.places_keys() && !from.is_empty() {
            true => from.iter().map(|(index, _)| *index).collect(),
            false => link.indexes().collect(),
        };
        // A message that waits behind an open transaction is published too.
        let ends = self.read.high_watermarks(link, &partitions).await?;
        let mut cursor = Cursor::new(link.id, from.iter().copied());
        loop {
            let unread = ends.iter();
            let unread =
                unread.filter(|(index, end)| cursor.position(*index).unwrap_or_default() < *end);
            let unread: Vec<PartitionIndex> = unread.map(|(index, _)| *index).collect();
            if unread.is_empty() {
                return Ok(());
            }
            let positions = ReadPositions::Start {
                start: ReadStart::Cursor(cursor.clone()),
                partitions: Some(unread),
            };
            let request = ReadRequest {
                is_repeated: true,
                mode: ReadMode::Passive,
                isolation: Isolation::Uncommitted,
                ..ReadRequest::new(link.name.clone(), positions, READ_WAIT)
            };
            let polled = self.read.poll(request).await?;
            polled.records.iter().for_each(|it| note(&it.record));
            if polled.cursor.topic() != link.id {
                return Ok(());
            }
            let before = cursor.clone();
            let reached = polled.cursor.positions().iter();
            for (index, offset) in reached.filter(|(_, at)| !broker_api::is_unresolved(*at)) {
                cursor.set(*index, *offset);
            }
            if cursor == before {
                return match link.needs_leaders() {
                    true => Err(FetchError::LeaderUnavailable(Outage::LeaderTimeout)),
                    false => Ok(()),
                };
            }
        }
    }
}
