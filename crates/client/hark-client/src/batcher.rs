//! Lines on their way: gathered into batches, one lane for each partition.
//!
//! What comes while a batch is under way gathers in the next one. So batches grow with the time that an answer
//! takes, and a line that comes alone goes alone. Only full batches follow each other without waiting: the server
//! takes them in the order of their numbers, and those that must be sent again it knows again.
//!
//! Nothing here knows of sockets or clocks.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use envelope::{BatchKey, Recipients, RecipientsError};
use model::limits::PRODUCER_BATCHES_REMEMBERED;
use model::{ErrorCode, PartitionIndex, ProducerEpoch, ProducerId, Record, Sequence};
use thiserror::Error;
use wire::batch::Producer;
use wire::{BatchBuilder, BatchError, Spread};

use super::ranges::Ranges;

/// A batch of this size is full; only a single record may be larger.
const BATCH_BYTES: usize = 512 * 1024;

/// Batches of one lane that are under way at once. A server knows the last five of a publisher again.
const UNDER_WAY_MAX: usize = 4;
const _: () = assert!(UNDER_WAY_MAX < PRODUCER_BATCHES_REMEMBERED);

/// Who publishes, and to what.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchSettings {
    /// The id that the cluster gave.
    pub producer: ProducerId,
    /// The epoch of that id.
    pub epoch: ProducerEpoch,
    /// Of the topic; at least 1.
    pub partitions: u32,
    /// The largest batch that the topic takes.
    pub max_bytes: usize,
}

/// Why a line cannot be published.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Unfit {
    /// It exceeds the limit of the topic.
    #[error("{bytes} bytes are too many: the topic accepts at most {max}; its max_message_bytes (--max-message-bytes) can be raised up to {most} [{code}]", code = ErrorCode::MessageTooLarge, most = model::limits::BATCH_BYTES_MAX)]
    TooLarge {
        /// Its size.
        bytes: usize,
        /// The limit.
        max: usize,
    },
    /// A batch cannot hold it.
    #[error("{0} [{code}]", code = ErrorCode::InvalidBatch)]
    Invalid(#[from] BatchError),
    /// Its batch got no key.
    #[error("cannot seal it: {0}")]
    Unsealed(#[from] RecipientsError),
}

/// Collects records into numbered batches, in one lane for each partition.
#[derive(Debug)]
pub struct Batcher {
    terms: BatchSettings,
    /// Where everything goes, whatever its key.
    fixed: Option<PartitionIndex>,
    /// Where records without a key go.
    spread: Spread,
    /// For whom messages are sealed, if they are.
    recipients: Option<Recipients>,
    lanes: BTreeMap<PartitionIndex, Lane>,
    /// The lane that had its turn last.
    last: PartitionIndex,
    /// Size of everything that is not acknowledged.
    bytes: usize,
}

#[derive(Debug)]
struct Lane {
    /// Of the next record that comes.
    next: Sequence,
    open: Option<Open>,
    /// Full batches, in order.
    full: VecDeque<ClosedBatch>,
    /// How many were sent and have no answer yet.
    under_way: usize,
    /// Whether the server knows this publisher here: of one that is new it takes whatever comes first.
    is_known: bool,
    /// Size of the last batch: the next one is probably like it.
    last_bytes: usize,
}

/// A batch that still takes records.
#[derive(Debug)]
struct Open {
    builder: BatchBuilder,
    /// Seals its messages.
    key: Option<BatchKey>,
    lines: Ranges,
    message_bytes: usize,
}

/// A batch to be sent, as often as it takes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClosedBatch {
    /// Where it goes.
    pub partition: PartitionIndex,
    /// The encoded batch.
    pub bytes: Bytes,
    /// The lines of the input that are in it.
    pub lines: Arc<Ranges>,
    /// Bytes of their messages alone.
    pub message_bytes: usize,
}

impl Batcher {
    /// With `fixed`, all records go to that partition.
    pub fn new(terms: BatchSettings, fixed: Option<PartitionIndex>) -> Self {
        Self {
            terms,
            fixed,
            // Publishers that each send a little begin with partitions far apart. The golden ratio's multiples do.
            spread: Spread::new(
                terms.partitions,
                terms.producer.0.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32,
            ),
            recipients: None,
            lanes: BTreeMap::new(),
            last: PartitionIndex(0),
            bytes: 0,
        }
    }

    /// Seals the messages from now on for these recipients, each batch with a key of its own.
    pub fn seal_for(&mut self, recipients: Recipients) {
        for (partition, lane) in &mut self.lanes {
            lane.close(*partition);
        }
        self.recipients = Some(recipients);
    }

    /// Takes the next line. One that is refused is in no batch.
    pub fn push(&mut self, line: u64, record: &Record) -> Result<(), Unfit> {
        let partition = self.partition_of(record);
        let lane = self.lanes.entry(partition).or_insert_with(Lane::new);
        let room = BATCH_BYTES.min(self.terms.max_bytes);
        let recipients = self.recipients.as_ref();
        let size = size_at_most(record) + recipients.map_or(0, Recipients::overhead);
        if lane.is_full_for(size, room) {
            lane.close(partition);
        }
        self.bytes += lane.push(line, record, &self.terms, recipients)?;
        Ok(())
    }

    /// The next batch to send, with every lane getting its turn: full ones, and if `all`, also those
    /// that could still grow. [`Self::done`] makes room for more of its lane.
    pub fn next(&mut self, all: bool) -> Option<ClosedBatch> {
        let after = self
            .lanes
            .range((Bound::Excluded(self.last), Bound::Unbounded));
        let from_start = self.lanes.range(..=self.last);
        let mut in_turn = after.chain(from_start);
        let (&partition, _) = in_turn.find(|(_, lane)| lane.is_ready(all))?;
        self.last = partition;
        let lane = self.lanes.get_mut(&partition)?;
        if lane.full.is_empty() {
            lane.close(partition);
        }
        lane.under_way += 1;
        lane.full.pop_front()
    }

    /// This batch is acknowledged: its lane may send the next.
    pub fn done(&mut self, load: &ClosedBatch) {
        self.bytes = self.bytes.saturating_sub(load.bytes.len());
        if let Some(lane) = self.lanes.get_mut(&load.partition) {
            debug_assert!(lane.under_way > 0, "an answer to what was not sent");
            lane.under_way -= 1;
            lane.is_known = true;
        }
    }

    /// Size of everything that is not acknowledged.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    fn partition_of(&mut self, record: &Record) -> PartitionIndex {
        match (self.fixed, &record.key) {
            (Some(fixed), _) => fixed,
            (None, Some(key)) => wire::partition_for_key(key, self.terms.partitions),
            (None, None) => self.spread.place(record.size()),
        }
    }
}

impl Lane {
    const fn new() -> Self {
        Self {
            next: Sequence::ZERO,
            open: None,
            full: VecDeque::new(),
            under_way: 0,
            is_known: false,
            last_bytes: 0,
        }
    }

    fn is_full_for(&self, more: usize, room: usize) -> bool {
        let open = self.open.as_ref();
        open.is_some_and(|open| open.builder.size() + more > room)
    }

    fn is_ready(&self, all: bool) -> bool {
        match self.under_way {
            0 => !self.full.is_empty() || (all && self.open.is_some()),
            under_way => self.is_known && under_way < UNDER_WAY_MAX && !self.full.is_empty(),
        }
    }

    /// Adds a record to the open batch, which has room for it or is new; by how much that grew.
    fn push(
        &mut self,
        line: u64,
        record: &Record,
        terms: &BatchSettings,
        recipients: Option<&Recipients>,
    ) -> Result<usize, Unfit> {
        let open = match &mut self.open {
            Some(open) => open,
            none => none.insert(Open {
                builder: new_builder(terms, self.next, record, self.last_bytes),
                key: recipients.map(Recipients::batch_key).transpose()?,
                lines: Ranges::default(),
                message_bytes: 0,
            }),
        };
        let before = open.size();
        let fits = open.push(record, terms.max_bytes);
        if let Err(unfit) = fits {
            // What was refused is not in a batch with others, unless it left that as it was.
            self.open.take_if(|_| before == 0);
            return Err(unfit);
        }
        open.lines.insert(line);
        open.message_bytes += record.value.as_ref().map_or(0, Bytes::len);
        self.next = self.next.wrapping_add(1);
        Ok(open.size() - before)
    }

    /// Ends the open batch.
    fn close(&mut self, partition: PartitionIndex) {
        let Some(Open {
            builder,
            lines,
            message_bytes,
            ..
        }) = self.open.take()
        else {
            return;
        };
        let batch = builder.build();
        debug_assert!(batch.is_some(), "an open batch has a record");
        self.last_bytes = batch.as_ref().map_or(0, |batch| batch.bytes().len());
        let load = batch.map(|batch| ClosedBatch {
            partition,
            bytes: batch.bytes().clone(),
            lines: Arc::new(lines),
            message_bytes,
        });
        self.full.extend(load);
    }
}

impl Open {
    /// 0 while there is nothing to send.
    fn size(&self) -> usize {
        if self.builder.is_empty() {
            0
        } else {
            self.builder.size()
        }
    }

    fn push(&mut self, record: &Record, max: usize) -> Result<(), Unfit> {
        // A message that is `null` stays so, or compaction could not delete its key.
        let sealed = self.key.as_mut().zip(record.value.as_ref());
        let sealed = sealed.map(|(key, message)| Record {
            value: Some(key.seal(record.key.as_deref(), message).into()),
            ..record.clone()
        });
        let record = sealed.as_ref().unwrap_or(record);
        self.builder.push(record).map_err(|error| match error {
            BatchError::TooLarge { bytes } => Unfit::TooLarge { bytes, max },
            error => error.into(),
        })
    }
}

fn new_builder(
    terms: &BatchSettings,
    base_sequence: Sequence,
    first: &Record,
    bytes: usize,
) -> BatchBuilder {
    let builder =
        BatchBuilder::with_capacity(first.timestamp.unwrap_or_default(), bytes, terms.max_bytes);
    builder.producer(Producer {
        id: terms.producer,
        epoch: terms.epoch,
        base_sequence,
    })
}

/// No record takes more bytes in a batch: each length is at most five bytes long, each delta ten.
fn size_at_most(record: &Record) -> usize {
    record.size() + record.headers.len() * 10 + 40
}

#[cfg(test)]
mod tests;
