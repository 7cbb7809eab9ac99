//! Filters the records for a snapshot reader, so that the last record that it gets for each key is the key's current value.
//!
//! A record is omitted if it arrives after a newer record of its key from another log. There is one exception: a record
//! with an earlier timestamp may have replaced the key's value within its own log. The key's current value is then in
//! another log, at an offset that the reader has already passed, so that value is delivered again in place of the
//! record.

use std::sync::Arc;

use broker_api::error::FetchError;
use broker_api::{PollResponse, ReadRequest, truncate_records};
use broker_partitions::topic::Topic;
use bytes::Bytes;
use model::{Delivered, Header, Offset, PartitionIndex, Record};
use sorted::SortedSet;
use tokio::time::Instant;
use wire::cursor::{Cursor, SnapshotProgress};
use wire::{REPEAT_HEADER, RecordVersion};

use super::hashed::{HashedKeyTable, LastRecord};
use super::{IndexFreshness, KeyIndexState};
use crate::{ReadService, detached};

/// Decides for each record of one read, in order, whether the reader gets it.
struct RecordFilter<'a> {
    index: &'a KeyIndexState<HashedKeyTable>,
    link: &'a Topic,
    generation: usize,
    /// The snapshot's end. Set only while superseded records are being skipped.
    end: Option<&'a Cursor>,
    /// The reader's position after the records so far.
    passed: Cursor,
    /// The locations of the current values that the response already contains.
    sent: SortedSet<(PartitionIndex, Offset)>,
}

#[derive(Debug, Clone, Copy)]
enum FilterDecision {
    Deliver,
    LeaveOut,
    Repeat(RecordVersion),
}

impl ReadService {
    /// Filters the records that a reader has polled at `from`. Returns false if the index is not ready in time.
    pub(super) async fn filter_records(
        &self,
        request: &ReadRequest,
        from: &Cursor,
        polled: &mut PollResponse,
        until: Instant,
    ) -> Result<bool, FetchError> {
        let link = self.topics.by_id(polled.cursor.topic());
        let topics = link.zip(self.topics.by_name(&request.topic));
        let Some((link, topic)) = topics.filter(|_| !polled.records.is_empty()) else {
            return Ok(true);
        };
        let (end, freshness) = match (from.snapshot(), link.needs_leaders()) {
            (Some(SnapshotProgress::Skipping(end)), true) => (Some(end), IndexFreshness::Known),
            (Some(SnapshotProgress::Skipping(end)), false) => (Some(end), IndexFreshness::Current),
            (Some(_), false) => (None, IndexFreshness::Current),
            _ => return Ok(true),
        };
        let index = self.lock_keys(&topic, request.mode, freshness, until);
        let Some(index) = index.await? else {
            return Ok(false);
        };

        let mut filter = RecordFilter {
            index: &index,
            link: &link,
            generation: index.progress.cursor.generation_of(link.id),
            end: end.filter(|it| it.topic() == link.id || self.is_before(&polled.cursor, it)),
            passed: Cursor::new(link.id, []),
            sent: SortedSet::new(),
        };
        if from.topic() == link.id {
            filter.passed.clone_from(from);
        }
        let mut repeats = Vec::new();
        for record in std::mem::take(&mut polled.records) {
            match filter.judge(&record) {
                FilterDecision::LeaveOut => continue,
                FilterDecision::Deliver => {}
                FilterDecision::Repeat(value) => repeats.push((polled.records.len(), value)),
            }
            polled.records.push(record);
        }
        drop(index);

        self.repeat_values(&link, repeats, polled, request.max_bytes.bytes())
            .await?;
        Ok(true)
    }

    /// Replaces the records at these indexes with the current values of their keys. Ends the response early once those
    /// values exceed `bytes_max`.
    async fn repeat_values(
        &self,
        link: &Arc<Topic>,
        repeats: Vec<(usize, RecordVersion)>,
        polled: &mut PollResponse,
        bytes_max: usize,
    ) -> Result<(), FetchError> {
        let mut bytes = 0;
        for (at, value) in repeats {
            if bytes > bytes_max {
                truncate_records(
                    &mut polled.records,
                    &mut polled.gaps,
                    &mut polled.cursor,
                    at,
                );
                break;
            }
            // If the record with the key's current value has been removed from the log, keep the polled record. Either
            // it is the newest one left, or a later one follows.
            if let Some(replaced) = polled.records.get_mut(at)
                && let Some(key) = &replaced.record.key
                && let Some(found) = self.record_at(link, key, value).await?
            {
                replaced.record = repeat_of(&found);
                bytes += replaced.record.size();
            }
        }
        Ok(())
    }
}

impl RecordFilter<'_> {
    fn judge(&mut self, record: &Delivered) -> FilterDecision {
        let own = RecordVersion::of(self.generation, record);
        self.passed.set(own.partition, own.offset.saturating_add(1));
        let is_skipping = self.is_below_end(own);
        let Some(key) = &record.record.key else {
            return deliver_unless(is_skipping);
        };

        let (own_last, value) = self.look_up(key, own);
        if value == own {
            self.sent.insert((own.partition, own.offset));
            return FilterDecision::Deliver;
        }
        if !self.has_passed(value) {
            return deliver_unless(is_skipping);
        }

        // The reader has already received the key's current value. Send it again if an earlier record of this log may
        // have overwritten it at the reader since then.
        let is_backdated = own_last.is_some_and(|it| it.version == own && it.is_backdated);
        let may_be_backdated = !is_skipping && self.index.may_lack_earlier(self.link.id, own);
        if (is_backdated || may_be_backdated) && self.sent.insert((value.partition, value.offset)) {
            return FilterDecision::Repeat(value);
        }
        FilterDecision::LeaveOut
    }

    /// Returns the last record of a key in the log that holds `own`, and the version of the key's current value. The
    /// index may not have `own` yet.
    fn look_up(&self, key: &[u8], own: RecordVersion) -> (Option<LastRecord>, RecordVersion) {
        let mut own_last = None;
        let mut value = own;
        let mut rival = None;
        for last in self.index.last_records(key) {
            if last.version.is_in_log_of(&own) {
                own_last = Some(last);
                if last.version.offset > own.offset {
                    value = last.version;
                }
            } else if !self.is_deleted(last.version) {
                rival = RecordVersion::newest(rival.into_iter().chain([last.version]));
            }
        }
        (
            own_last,
            rival.filter(|it| it.outranks(&value)).unwrap_or(value),
        )
    }

    fn is_below_end(&self, version: RecordVersion) -> bool {
        self.end.is_some_and(|end| {
            end.topic() != self.link.id || Some(version.offset) < end.position(version.partition)
        })
    }

    fn has_passed(&self, version: RecordVersion) -> bool {
        version.generation == self.generation
            && Some(version.offset) < self.passed.position(version.partition)
    }

    /// Returns true if retention has removed a record since it was indexed.
    fn is_deleted(&self, version: RecordVersion) -> bool {
        let replica = self.link.replica(version.partition);
        version.generation == self.generation
            && replica.is_some_and(|it| version.offset < it.start())
    }
}

const fn deliver_unless(is_skipping: bool) -> FilterDecision {
    if is_skipping {
        FilterDecision::LeaveOut
    } else {
        FilterDecision::Deliver
    }
}

fn repeat_of(value: &Delivered) -> Record {
    let place = format!("{}:{}", value.partition.0, value.offset.get());
    let mut record = detached(&value.record);
    record.headers.push(Header {
        name: Bytes::from_static(REPEAT_HEADER),
        value: Some(place.into()),
    });
    record
}
