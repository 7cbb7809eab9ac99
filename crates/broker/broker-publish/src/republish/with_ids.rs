//! Republishes messages under their ids, so that the target stores one copy if their publishers have repeated them elsewhere.
//!
//! Only the last messages of a log take this way. They include all that a failing node has left without a response. The others
//! keep the sequence numbers that make a long republishing safe to repeat, which an id does for only five minutes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use broker_access::Permit;
use broker_api::error::{FetchError, PublishError};
use broker_api::{
    Acks, DuplicatePolicy, ID_WINDOW, Publish, ReadMode, ReadRequest, ReadStart, Receipt,
};
use broker_partitions::log_reader::{BatchVisibility, LogReader};
use broker_partitions::replica::ids::marker::{Fingerprint, is_marked, unmark};
use broker_partitions::topic::Topic;
use model::{Offset, PartitionIndex, Record};
use sorted::SortedSet;

use super::StoredRange;
use crate::PublishService;
use crate::batches::with_id;

const MESSAGES_MAX: usize = 1_000;
/// Limits the memory of the messages that are published together.
const BYTES_MAX: usize = 16 << 20;
/// The time before a message at which the search for its repeat begins. It allows for the difference between two clocks.
const SEARCH_MARGIN: Duration = Duration::from_secs(10);
const SEARCH_BYTES_MAX: usize = 64 << 20;
const READ_WAIT: Duration = Duration::from_millis(500);

impl PublishService {
    /// Returns the offset of the first message of a range that is republished under its id.
    pub(super) async fn first_with_id(
        &self,
        range: &StoredRange,
    ) -> Result<Option<Offset>, PublishError> {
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
                if is_marked(batch) {
                    last.push_back(batch.header());
                    bytes += batch.header().size;
                }
                while last.len() > MESSAGES_MAX || bytes > BYTES_MAX && last.len() > 1 {
                    bytes -= last.pop_front().map_or(0, |it| it.size);
                }
            });
            replayed.map(|()| last.front().map(|it| it.base_offset))
        });
        read.await.map_err(PublishError::store_failed)
    }

    /// Publishes the records that the target lacks, and empties `records`. Returns their number.
    pub(super) async fn republish_with_ids(
        &self,
        records: &mut Vec<Record>,
        target: &Arc<Topic>,
    ) -> Result<u64, PublishError> {
        let mut records = std::mem::take(records);
        if let Err(error) = self.remove_forgotten_repeats(&mut records, target).await {
            tracing::debug!(topic = %target.name, %error, "could not search for repeats of late messages");
        }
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
            match receipt {
                Some(Receipt { duplicate, .. }) => count += u64::from(!duplicate),
                None => {
                    self.republish_reused_id(record, target).await?;
                    count += 1;
                }
            }
        }
        Ok(count)
    }

    /// Stores an acknowledged message whose id another one has taken meanwhile. It follows the rest of its publish.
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

    /// Removes the records whose repeats the target has stored, but too long ago to remember their ids.
    async fn remove_forgotten_repeats(
        &self,
        records: &mut Vec<Record>,
        target: &Topic,
    ) -> Result<(), FetchError> {
        let times = records.iter().filter_map(|it| it.timestamp);
        let Some((earliest, latest)) = times.clone().min().zip(times.max()) else {
            return Ok(());
        };
        let since = earliest.before(SEARCH_MARGIN);
        let until = latest.after(ID_WINDOW);
        if self.node.time() < since.after(ID_WINDOW) {
            return Ok(());
        }

        let mut start = ReadStart::Time(since);
        let mut bytes = 0;
        while bytes < SEARCH_BYTES_MAX && !records.is_empty() {
            let request = ReadRequest {
                is_repeated: true,
                duplicates: DuplicatePolicy::All,
                mode: ReadMode::Passive,
                ..ReadRequest::new(target.name.clone(), start.into(), READ_WAIT)
            };
            let mut polled = self.read.poll(request).await?;
            bytes += polled
                .records
                .iter()
                .map(|it| it.record.size())
                .sum::<usize>();
            polled
                .records
                .retain(|it| it.record.timestamp <= Some(until));
            let link = self.topics.by_id(polled.cursor.topic());
            let Some(link) = link.filter(|_| !polled.records.is_empty()) else {
                break;
            };

            // A late message of another node may be dropped in favour of this one.
            let stored = (polled.records.iter())
                .filter(|it| it.offset < self.topics.read_limit(&link, it.partition));
            let stored =
                SortedSet::from_iter(stored.filter_map(|it| Fingerprint::of_record(&it.record)));
            records.retain(|it| Fingerprint::of_record(it).is_none_or(|it| !stored.contains(&it)));
            start = ReadStart::Cursor(polled.cursor);
        }
        Ok(())
    }
}
