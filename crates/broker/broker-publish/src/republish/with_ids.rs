//! Republishes messages with their ids, so that the target stores only one copy if a publisher has retried a message on
//! another node.
//!
//! Only the last messages of a log are republished in this way. They include every message that a failing node may have
//! stored without responding to its publisher. The earlier messages are republished with sequence numbers, which
//! deduplicate a repeated attempt however long it takes. A message id deduplicates for only five minutes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use broker_access::Permit;
use broker_api::error::{FetchError, PublishError};
use broker_api::{
    Acks, DuplicatePolicy, ID_WINDOW, PollResponse, Publish, ReadMode, ReadRequest, ReadStart,
};
use broker_partitions::log_reader::{BatchVisibility, LogReader};
use broker_partitions::replica::ids::marker::{Fingerprint, unmark};
use broker_partitions::topic::Topic;
use model::{Offset, PartitionIndex, Record, Timestamp};
use sorted::{SortedMap, SortedSet};
use wire::Batch;

use super::StoredRange;
use crate::PublishService;
use crate::batches::with_id;

const MESSAGES_MAX: usize = 1_000;
/// Limits the memory of the messages that are published together.
const BYTES_MAX: usize = 16 << 20;
/// The margin before a message's timestamp at which the search for its duplicate begins. It allows for clock skew.
const SEARCH_MARGIN: Duration = Duration::from_secs(10);
const SEARCH_BYTES_MAX: usize = 64 << 20;
const READ_WAIT: Duration = Duration::from_millis(500);

/// A message that is republished under its id.
#[derive(Debug, Clone, Copy)]
pub(super) struct LateMessage {
    pub(super) offset: Offset,
    fingerprint: Fingerprint,
    timestamp: Timestamp,
    size: usize,
}

impl PublishService {
    /// Returns the messages of a range that are republished under their ids, in order.
    pub(super) async fn last_with_ids(
        &self,
        range: &StoredRange,
    ) -> Result<Vec<LateMessage>, PublishError> {
        let StoredRange {
            store,
            log,
            offsets,
        } = range.clone();
        let read = self.node.try_on_disk(move |_| {
            let mut last = VecDeque::new();
            let mut bytes = 0;
            let reader = LogReader::new(&*store, log, offsets, BatchVisibility::Published);
            let replayed = reader.replay(|batch| {
                if let Some(message) = LateMessage::of(batch) {
                    last.push_back(message);
                    bytes += message.size;
                }
                while last.len() > MESSAGES_MAX || bytes > BYTES_MAX && last.len() > 1 {
                    bytes -= last.pop_front().map_or(0, |it| it.size);
                }
            });
            replayed.map(|()| last.into())
        });
        read.await.map_err(PublishError::store_failed)
    }

    /// Publishes the records that the target lacks, and empties `records`. Returns their number.
    pub(super) async fn republish_with_ids(
        &self,
        records: &mut Vec<Record>,
        target: &Arc<Topic>,
    ) -> Result<u64, PublishError> {
        let records = std::mem::take(records);
        if records.is_empty() {
            return Ok(0);
        }

        let publish = Publish::new(&target.name, records.clone());
        let bytes_max = target.max_message_bytes();
        let published =
            self.publish_with_ids(target, publish, Acks::Usual, bytes_max, Permit::Node);
        let published = published.await?;
        if let Some(refusal) = published.refusal.filter(|it| *it != PublishError::IdReused) {
            return Err(refusal);
        }

        let mut count = 0;
        for (record, receipt) in records.iter().zip(published.receipts) {
            let timestamp = record.timestamp.unwrap_or_default();
            match receipt {
                Some(it) if !it.duplicate => count += 1,
                Some(first) if may_be_repeat(timestamp, first.timestamp) => {}
                _ => {
                    self.republish_reused_id(record, target).await?;
                    count += 1;
                }
            }
        }
        Ok(count)
    }

    /// Stores an acknowledged message whose id was reused, for different contents or after the id had expired. The message is
    /// stored without its id, after the other messages of its publish.
    async fn republish_reused_id(
        &self,
        record: &Record,
        target: &Arc<Topic>,
    ) -> Result<(), PublishError> {
        let batch = unmark(with_id(
            record,
            self.node.time(),
            target.max_message_bytes(),
        )?)?;
        let key = record.key.as_ref().filter(|_| target.places_keys());
        let index = key.map(|it| wire::partition_for_key(it, target.partition_count()));
        let index = index.unwrap_or(PartitionIndex(0));
        let appended = self.append_in(target, index, batch, Acks::Usual, None);
        appended.await.map(drop)
    }

    /// Returns the offsets of the messages that the target already has, but stored so long ago that it no longer
    /// remembers their ids.
    pub(super) async fn forgotten_repeats(
        &self,
        messages: &[LateMessage],
        target: &Topic,
    ) -> SortedSet<Offset> {
        let mut repeated = SortedSet::new();
        if let Err(error) = self.search_repeats(messages, target, &mut repeated).await {
            tracing::debug!(topic = %target.name, %error, "could not search for repeats of late messages");
        }
        repeated
    }

    async fn search_repeats(
        &self,
        messages: &[LateMessage],
        target: &Topic,
        repeated: &mut SortedSet<Offset>,
    ) -> Result<(), FetchError> {
        let times = messages.iter().map(|it| it.timestamp);
        let Some((earliest, latest)) = times.clone().min().zip(times.max()) else {
            return Ok(());
        };
        let since = earliest.before(SEARCH_MARGIN);
        let until = latest.after(ID_WINDOW);
        if self.node.time() < since.after(ID_WINDOW) {
            return Ok(());
        }

        let mut wanted = SortedMap::<Fingerprint, Vec<&LateMessage>>::new();
        for message in messages {
            wanted.entry(message.fingerprint).or_default().push(message);
        }

        let mut start = ReadStart::Time(since);
        let mut bytes = 0;
        while bytes < SEARCH_BYTES_MAX && repeated.len() < messages.len() {
            let request = ReadRequest {
                is_repeated: true,
                duplicates: DuplicatePolicy::All,
                mode: ReadMode::Passive,
                ..ReadRequest::new(target.name.clone(), start.into(), READ_WAIT)
            };
            let PollResponse {
                mut records,
                cursor,
                ..
            } = self.read.poll(request).await?;
            bytes += records.iter().map(|it| it.record.size()).sum::<usize>();
            records.retain(|it| it.record.timestamp <= Some(until));
            let link = self.topics.by_id(cursor.topic());
            let Some(link) = link.filter(|_| !records.is_empty()) else {
                break;
            };

            // Ignore the late messages of other nodes, because those may be dropped in favour of this node's copy.
            records.retain(|it| it.offset < self.topics.span(&link, it.partition).limit());
            for stored in records {
                repeated.extend(remove_original(&mut wanted, &stored.record));
            }
            start = ReadStart::Cursor(cursor);
        }
        Ok(())
    }
}

impl LateMessage {
    /// Returns `None` unless the batch has a message id.
    fn of(batch: &Batch) -> Option<Self> {
        let header = batch.header();
        Some(Self {
            offset: header.base_offset,
            fingerprint: Fingerprint::of(batch)?,
            timestamp: header.max_timestamp,
            size: header.size,
        })
    }
}

/// Finds the message in `wanted` of which `stored` is a duplicate, removes it, and returns its offset.
fn remove_original(
    wanted: &mut SortedMap<Fingerprint, Vec<&LateMessage>>,
    stored: &Record,
) -> Option<Offset> {
    let uses = wanted.get_mut(&Fingerprint::of_record(stored)?)?;
    let timestamp = stored.timestamp?;
    let at = uses
        .iter()
        .position(|it| may_be_repeat(it.timestamp, timestamp))?;
    Some(uses.remove(at).offset)
}

/// Returns true if two equal messages with these timestamps may be duplicates. Messages that are further apart are
/// separate uses of the same id.
fn may_be_repeat(a: Timestamp, b: Timestamp) -> bool {
    a.max(b) <= a.min(b).after(ID_WINDOW)
}
