//! The idempotent producer state of one partition. It recognises retries, and rejects sequence gaps and fenced
//! producers. Performs no I/O.
//!
//! The rules are those of Kafka's brokers, which clients expect:
//! - An unknown producer may start at any sequence number, because its state may have been evicted.
//! - A batch that matches a recent one ([`PRODUCER_BATCHES_REMEMBERED`]) in epoch, sequence and length is a retry, and
//!   gets the original's offset.
//! - Any other batch must start where the producer's last one ended. Sequence numbers wrap after 2³¹ − 1.
//! - A newer epoch starts at 0 and fences all older epochs.
//!
//! Uncommitted batches are recorded too, and rolled back if they fail. The last five *committed* batches are kept in
//! addition, so that a rollback cannot lose their entries.

mod codec;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};

use model::limits::{PRODUCER_BATCHES_REMEMBERED, PRODUCERS_PER_PARTITION_MAX};
use model::{Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use wire::BatchHeader;
use wire::batch::Producer;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProducerTable {
    producers: BTreeMap<ProducerId, Entry>,
    silent: BTreeMap<u64, ProducerId>,
    /// A logical clock, incremented for every recorded batch.
    turn: u64,
    reach: Coverage,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Coverage {
    /// The table covers the whole local log.
    #[default]
    Log,
    /// The table came from the leader and covers all batches before this offset, even those not yet replicated.
    FromLeader(Offset),
    /// Incomplete, because batches were deleted before they were recorded.
    Lacking,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Entry {
    epoch: ProducerEpoch,
    next: Sequence,
    /// Oldest first: the last few committed batches, and all uncommitted ones.
    batches: VecDeque<Remembered>,
    /// The value of `turn` at the producer's last batch.
    heard: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Remembered {
    pub(crate) base_sequence: Sequence,
    pub(crate) record_count: u32,
    pub(crate) base_offset: Offset,
    pub(crate) timestamp: Timestamp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Append the batch, and call [`ProducerTable::record`].
    Append,
    Duplicate(Remembered),
    /// A newer epoch is known.
    Fenced,
    /// The batch leaves a gap, or is older than the remembered batches.
    OutOfOrder {
        expected: Sequence,
        given: Sequence,
    },
}

impl ProducerTable {
    pub fn lacking() -> Self {
        Self {
            reach: Coverage::Lacking,
            ..Self::default()
        }
    }

    /// Marks the table as complete for all batches before `up_to`.
    pub const fn complete_before(mut self, up_to: Offset) -> Self {
        self.reach = Coverage::FromLeader(up_to);
        self
    }

    /// Returns true if a follower must fetch the leader's table before it replicates up to `up_to`. A follower that
    /// `catches_up` may miss batches that were deleted or compacted.
    pub(crate) fn is_lacking(&self, up_to: Offset, catches_up: bool) -> bool {
        match self.reach {
            Coverage::Log => catches_up,
            Coverage::FromLeader(from_leader) => catches_up && from_leader < up_to,
            Coverage::Lacking => true,
        }
    }

    /// Checks a batch of `record_count` records, without changing the table.
    pub(crate) fn check(&self, producer: Producer, record_count: u32) -> Verdict {
        let given = producer.base_sequence;
        let Some(entry) = self.producers.get(&producer.id) else {
            return Verdict::Append;
        };
        if producer.epoch < entry.epoch {
            return Verdict::Fenced;
        }
        if producer.epoch > entry.epoch {
            return in_order(Sequence::ZERO, given);
        }
        match entry.find(given, record_count) {
            Some(original) => Verdict::Duplicate(original),
            None => in_order(entry.next, given),
        }
    }

    /// Returns true if a batch directly follows the last recorded batch of its producer.
    pub(crate) fn is_next(&self, producer: Producer) -> bool {
        let entry = self.producers.get(&producer.id);
        entry.is_some_and(|it| (it.epoch, it.next) == (producer.epoch, producer.base_sequence))
    }

    /// Records a batch whose offsets are assigned. `committed_end` is the high watermark, below which no rollback
    /// occurs.
    pub fn record(&mut self, header: &BatchHeader, committed_end: Offset) {
        let Some(producer) = header.producer else {
            return;
        };
        let entry = self.producers.get(&producer.id);
        let last = entry.and_then(|entry| entry.batches.back());
        if last.is_some_and(|last| last.base_offset >= header.base_offset) {
            // Already included in the table from the leader.
            return;
        }
        self.make_room_for(producer.id);
        self.turn += 1;
        let turn = self.turn;
        let entry = self.producers.entry(producer.id).or_insert_with(|| Entry {
            epoch: producer.epoch,
            next: producer.base_sequence,
            batches: VecDeque::new(),
            heard: turn,
        });
        self.silent.remove(&entry.heard);
        entry.heard = turn;
        self.silent.insert(turn, producer.id);
        entry.record(producer, header, committed_end);
    }

    /// Removes all batches at or above `end`, which were never committed.
    pub(crate) fn roll_back(&mut self, end: Offset) {
        if matches!(self.reach, Coverage::FromLeader(up_to) if up_to > end) {
            self.reach = Coverage::Lacking;
        }
        for entry in self.producers.values_mut() {
            while let Some(last) = entry.batches.pop_back_if(|last| last.base_offset >= end) {
                entry.next = last.base_sequence;
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.producers.is_empty()
    }

    fn make_room_for(&mut self, newcomer: ProducerId) {
        if self.producers.len() < PRODUCERS_PER_PARTITION_MAX
            || self.producers.contains_key(&newcomer)
        {
            return;
        }
        if let Some((_, forgotten)) = self.silent.pop_first() {
            self.producers.remove(&forgotten);
        }
    }
}

impl Entry {
    fn find(&self, base_sequence: Sequence, record_count: u32) -> Option<Remembered> {
        let same = |batch: &&Remembered| {
            batch.base_sequence == base_sequence && batch.record_count == record_count
        };
        self.batches.iter().rev().find(same).copied()
    }

    fn record(&mut self, producer: Producer, header: &BatchHeader, committed_end: Offset) {
        if producer.epoch != self.epoch {
            self.epoch = producer.epoch;
            self.batches.clear();
        }
        let next = producer.base_sequence.wrapping_add(header.record_count);
        // A batch that later ones overtook does not move the sequence back.
        if self.batches.is_empty() || !self.next.is_after(next) {
            self.next = next;
        }
        self.batches.push_back(Remembered {
            base_sequence: producer.base_sequence,
            record_count: header.record_count,
            base_offset: header.base_offset,
            timestamp: header.max_timestamp,
        });
        self.forget_old(committed_end);
    }

    /// Drops the oldest batches while enough later ones are committed.
    fn forget_old(&mut self, committed_end: Offset) {
        let enough = |batches: &VecDeque<Remembered>| {
            let sixth = batches.get(PRODUCER_BATCHES_REMEMBERED);
            sixth.is_some_and(|batch| batch.base_offset < committed_end)
        };
        while enough(&self.batches) {
            self.batches.pop_front();
        }
    }
}

fn in_order(expected: Sequence, given: Sequence) -> Verdict {
    if expected == given {
        Verdict::Append
    } else {
        Verdict::OutOfOrder { expected, given }
    }
}
