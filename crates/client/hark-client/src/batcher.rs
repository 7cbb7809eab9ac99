//! Groups records into batches with sequence numbers, in one queue per partition. Does no I/O.
//!
//! A batch is *open* while it accepts records, and *closed* once it is encoded. Records that arrive while a batch is in
//! flight accumulate in the open batch. So batches grow with latency, and a lone record is sent at once. Only full
//! batches are pipelined: the server appends them in sequence order and deduplicates retries.

mod repartition;
mod with_id;

use std::collections::VecDeque;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use envelope::{BatchKey, Recipients, RecipientsError};
use model::limits::PRODUCER_BATCHES_REMEMBERED;
use model::{ErrorCode, PartitionIndex, ProducerEpoch, ProducerId, Record, Sequence};
use sorted::SortedMap;
use thiserror::Error;
use wire::batch::Producer;
use wire::{BatchBuilder, BatchError, RoundRobinPartitioner};

pub(crate) use self::with_id::{line_of, publish_body};
use super::ranges::Ranges;

/// The size at which a batch is full. Only a batch with a single record may be larger.
const BATCH_BYTES: usize = 512 * 1024;

/// The maximum number of batches in flight per partition. The server deduplicates only the last five batches of a
/// producer.
const IN_FLIGHT_MAX: usize = 4;
const _: () = assert!(IN_FLIGHT_MAX < PRODUCER_BATCHES_REMEMBERED);

/// The producer identity and topic limits that batches are built with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchSettings {
    /// The producer id assigned by the cluster.
    pub producer: ProducerId,
    /// The producer epoch.
    pub epoch: ProducerEpoch,
    /// The topic's number of partitions, at least 1.
    pub partitions: u32,
    /// The largest batch that the topic accepts.
    pub max_bytes: usize,
}

/// The reason why a record cannot be added to a batch.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RecordError {
    /// The record exceeds the topic's size limit.
    #[error("{bytes} bytes are too many: the topic accepts at most {max}; its max_message_bytes (--max-message-bytes) can be raised up to {most} [{code}]", code = ErrorCode::MessageTooLarge, most = model::limits::BATCH_BYTES_MAX)]
    TooLarge {
        /// The size of a batch with only this record.
        bytes: usize,
        /// The topic's limit.
        max: usize,
    },
    /// The batch format cannot represent the record.
    #[error("{0} [{code}]", code = ErrorCode::InvalidBatch)]
    Invalid(#[from] BatchError),
    /// No encryption key could be generated for the batch.
    #[error("cannot seal it: {0}")]
    Unsealed(#[from] RecipientsError),
    /// A sealed message cannot have an id: sealing yields different bytes each time, so the server could not recognise a retry.
    #[error("a sealed message cannot have an id [{code}]", code = ErrorCode::InvalidRequest)]
    SealedWithId,
}

/// The unacknowledged records of one producer, grouped into batches by partition.
#[derive(Debug)]
pub struct Batcher {
    settings: BatchSettings,
    /// If set, the partition that receives all records, regardless of their keys.
    fixed: Option<PartitionIndex>,
    spread: RoundRobinPartitioner,
    recipients: Option<Recipients>,
    queues: SortedMap<PartitionIndex, PartitionQueue>,
    /// The partition of the batch that `next` returned last. The search for the following batch starts after it.
    last: PartitionIndex,
    bytes: usize,
    /// The topic's new partition count, if it has grown. It takes effect once no batch is in flight.
    grown_to: Option<u32>,
}

#[derive(Debug)]
struct PartitionQueue {
    next: Sequence,
    open: Option<OpenBatch>,
    full: VecDeque<ClosedBatch>,
    in_flight: usize,
    /// True once a batch with a sequence number has been acknowledged. Until then nothing is pipelined: the server
    /// accepts any sequence number from a new producer, so a later batch could overtake the first.
    is_known: bool,
    /// True if the batch in flight has a message id. Such a batch has no sequence number that would keep it in order,
    /// so it must be the partition's only batch in flight.
    is_exclusive: bool,
    /// The size of the last batch, used to preallocate the next one.
    last_bytes: usize,
}

#[derive(Debug)]
struct OpenBatch {
    builder: BatchBuilder,
    key: Option<BatchKey>,
    lines: Ranges,
    message_bytes: usize,
}

/// An encoded batch. Retries send the same bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClosedBatch {
    /// The destination partition.
    pub partition: PartitionIndex,
    /// The batch in wire format, or as JSON if it is a single record with a message id.
    pub bytes: Bytes,
    /// The numbers that the caller gave this batch's records in [`Batcher::push`], such as input line numbers.
    pub lines: Arc<Ranges>,
    /// The total size of the payloads.
    pub message_bytes: usize,
    /// Whether this is a single record with a message id.
    pub has_id: bool,
}

impl Batcher {
    /// Creates a batcher. With `fixed`, all records go to that partition.
    pub fn new(settings: BatchSettings, fixed: Option<PartitionIndex>) -> Self {
        Self {
            settings,
            fixed,
            // Fibonacci hashing of the producer id, so that short-lived producers start on different partitions.
            spread: RoundRobinPartitioner::new(
                settings.partitions,
                settings.producer.0.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32,
            ),
            recipients: None,
            queues: SortedMap::new(),
            last: PartitionIndex(0),
            bytes: 0,
            grown_to: None,
        }
    }

    /// Seals (encrypts) the payloads of all later records for these recipients, with a new key for each batch.
    pub fn seal_for(&mut self, recipients: Recipients) {
        self.close_all();
        self.recipients = Some(recipients);
    }

    /// Adds a record. `line` is a number by which the caller identifies the record in [`ClosedBatch::lines`]. A
    /// rejected record is not added to any batch.
    pub fn push(&mut self, line: u64, record: &Record) -> Result<(), RecordError> {
        let partition = self.partition_of(record);
        let queue = self.queues.entry(partition);
        let queue = queue.or_insert_with(PartitionQueue::new);
        let room = BATCH_BYTES.min(self.settings.max_bytes);
        let recipients = self.recipients.as_ref();
        let size = size_at_most(record) + recipients.map_or(0, Recipients::overhead);
        if queue.is_full_for(size, room) {
            queue.close(partition);
        }
        self.bytes += queue.push(line, record, &self.settings, recipients)?;
        Ok(())
    }

    /// Returns the next batch to send, round-robin over the partitions. Batches that are not full are returned only if
    /// `all` is true. The caller must report each acknowledgement to [`Self::done`].
    pub fn next(&mut self, all: bool) -> Option<ClosedBatch> {
        if let Some(partitions) = self.grown_to {
            // Adding partitions moves some keys. Wait until nothing is in flight, so that a key's records in its new
            // partition cannot overtake those that were sent to the old one.
            if self.queues.values().any(|it| it.in_flight > 0) {
                return None;
            }
            self.grow(partitions);
        }
        let after = self
            .queues
            .range((Bound::Excluded(self.last), Bound::Unbounded));
        let from_start = self.queues.range(..=self.last);
        let mut in_order = after.chain(from_start);
        let (&partition, _) = in_order.find(|(_, queue)| queue.is_ready(all))?;
        self.last = partition;
        let queue = self.queues.get_mut(&partition)?;
        if queue.full.is_empty() {
            queue.close(partition);
        }
        queue.in_flight += 1;
        let batch = queue.full.pop_front();
        batch.inspect(|batch| queue.is_exclusive = batch.has_id)
    }

    /// Records a batch as acknowledged, which lets its partition send another.
    pub fn done(&mut self, closed: &ClosedBatch) {
        self.bytes = self.bytes.saturating_sub(closed.bytes.len());
        if let Some(queue) = self.queues.get_mut(&closed.partition) {
            debug_assert!(
                queue.in_flight > 0,
                "acknowledged a batch that was not sent"
            );
            queue.in_flight -= 1;
            queue.is_known |= !closed.has_id;
        }
    }

    /// Returns the size of all unacknowledged batches.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    fn close_all(&mut self) {
        for (partition, queue) in &mut self.queues {
            queue.close(*partition);
        }
    }

    fn partition_of(&mut self, record: &Record) -> PartitionIndex {
        match (self.fixed, &record.key) {
            (Some(fixed), _) => fixed,
            (None, Some(key)) => wire::partition_for_key(key, self.settings.partitions),
            (None, None) => self.spread.place(record.size()),
        }
    }
}

impl PartitionQueue {
    const fn new() -> Self {
        Self {
            next: Sequence::ZERO,
            open: None,
            full: VecDeque::new(),
            in_flight: 0,
            is_known: false,
            is_exclusive: false,
            last_bytes: 0,
        }
    }

    fn is_full_for(&self, more: usize, room: usize) -> bool {
        let open = self.open.as_ref();
        open.is_some_and(|open| open.builder.size() + more > room)
    }

    fn is_ready(&self, all: bool) -> bool {
        match self.in_flight {
            0 => !self.full.is_empty() || (all && self.open.is_some()),
            in_flight => {
                let has_sequence = self.full.front().is_some_and(|next| !next.has_id);
                self.is_known && !self.is_exclusive && in_flight < IN_FLIGHT_MAX && has_sequence
            }
        }
    }

    /// Adds a record to the open batch, or to a new one. Returns the number of bytes added.
    fn push(
        &mut self,
        line: u64,
        record: &Record,
        settings: &BatchSettings,
        recipients: Option<&Recipients>,
    ) -> Result<usize, RecordError> {
        let open = match &mut self.open {
            Some(open) => open,
            none => none.insert(OpenBatch {
                builder: new_builder(settings, self.next, record, self.last_bytes),
                key: recipients.map(Recipients::batch_key).transpose()?,
                lines: Ranges::default(),
                message_bytes: 0,
            }),
        };
        let before = open.size();
        if let Err(error) = open.push(record, settings.max_bytes) {
            self.open.take_if(|_| before == 0);
            return Err(error);
        }
        open.lines.insert(line);
        open.message_bytes += record.value.as_ref().map_or(0, Bytes::len);
        self.next = self.next.wrapping_add(1);
        Ok(open.size() - before)
    }

    fn close(&mut self, partition: PartitionIndex) {
        let Some(open) = self.open.take() else {
            return;
        };
        let batch = open.builder.build();
        debug_assert!(batch.is_some(), "an open batch has a record");
        self.last_bytes = batch.as_ref().map_or(0, |batch| batch.bytes().len());
        let closed = batch.map(|batch| ClosedBatch {
            partition,
            bytes: batch.bytes().clone(),
            lines: Arc::new(open.lines),
            message_bytes: open.message_bytes,
            has_id: false,
        });
        self.full.extend(closed);
    }
}

impl OpenBatch {
    /// Returns the encoded size, or 0 for a batch without records.
    fn size(&self) -> usize {
        if self.builder.is_empty() {
            0
        } else {
            self.builder.size()
        }
    }

    fn push(&mut self, record: &Record, max: usize) -> Result<(), RecordError> {
        // A tombstone is not sealed: its value must stay null, or compaction could not delete its key.
        let sealed = self.key.as_mut().zip(record.value.as_ref());
        let sealed = sealed.map(|(key, message)| Record {
            value: Some(key.seal(record.key.as_deref(), message).into()),
            ..record.clone()
        });
        let record = sealed.as_ref().unwrap_or(record);
        self.builder.push(record).map_err(|error| unfit(error, max))
    }
}

fn unfit(error: BatchError, max: usize) -> RecordError {
    match error {
        BatchError::TooLarge { bytes } => RecordError::TooLarge { bytes, max },
        error => error.into(),
    }
}

fn new_builder(
    settings: &BatchSettings,
    base_sequence: Sequence,
    first: &Record,
    bytes: usize,
) -> BatchBuilder {
    let builder = BatchBuilder::with_capacity(
        first.timestamp.unwrap_or_default(),
        bytes,
        settings.max_bytes,
    );
    builder.producer(Producer {
        id: settings.producer,
        epoch: settings.epoch,
        base_sequence,
    })
}

/// Returns an upper bound of a record's encoded size. A varint length takes up to five bytes, a delta up to ten.
fn size_at_most(record: &Record) -> usize {
    record.size() + record.headers.len() * 10 + 40
}

#[cfg(test)]
mod tests;
