//! Parking, which keeps a key with many blocked messages from filling the queue.
//!
//! Further messages of such a key are *parked*: they are stored only as ranges of offsets, and are read again
//! (*unparked*) shortly before they can be delivered.
//!
//! A range has a position in its key's line (the key's messages in delivery order), so it blocks the key's later
//! messages. It reserves a block of message numbers, and uses the last number for itself. Messages that are unparked
//! from the range get the other numbers, and so stay ahead of all messages that were opened later.

use alloc::vec::Vec;
use core::ops::Range;

use model::{Offset, PartitionId};
use sorted::SortedMap;

use super::{FIRST, LAST, OpenMessages, Rank};
use crate::message::Status;
use crate::{KeyHash, Message, MessageNumber};

/// The count of message numbers that each parked range reserves.
pub(crate) const BLOCK: u64 = 1 << 24;
/// A parked range is read again once fewer than this many messages of its key are ahead of it.
const AHEAD_MIN: usize = 16;

/// The messages of one key in a range of offsets, which the queue will read again when they are nearly deliverable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ParkedRange {
    pub key: KeyHash,
    pub partition: PartitionId,
    pub from: Offset,
    /// The offset after the last message.
    pub to: Offset,
    pub(crate) count: u64,
    /// False once some of the messages were discarded, so that `count` may be too high.
    pub(crate) is_count_exact: bool,
    /// The message number for the next message that is unparked from the range.
    pub(crate) next: MessageNumber,
}

/// The conditions under which a queue parks messages instead of opening them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ParkingPolicy {
    /// The number of blocked messages that a key must have before its further messages are parked.
    pub blocked_min: u64,
    /// True if a key's order holds only within each partition, as in a gossip topic.
    pub is_ordered_by_partition: bool,
}

impl ParkingPolicy {
    /// A policy that starts no new parked range.
    pub const OFF: Self = Self {
        blocked_min: u64::MAX,
        is_ordered_by_partition: false,
    };
}

impl ParkedRange {
    /// Reserves a block of message numbers, starting at `next`. Returns the last one, which is the number of the range
    /// itself.
    pub(crate) const fn reserve(&mut self, next: &mut MessageNumber) -> MessageNumber {
        self.next = *next;
        next.0 += BLOCK;
        MessageNumber(next.0 - 1)
    }
}

impl OpenMessages {
    pub(crate) const fn parked(&self) -> &SortedMap<MessageNumber, ParkedRange> {
        &self.parked
    }

    /// Adds a message to a parked range of its key, or starts a new range if the key has enough blocked messages.
    /// Returns false if the message must be opened instead.
    pub(crate) fn park(
        &mut self,
        message: &Message,
        parking: ParkingPolicy,
        next: &mut MessageNumber,
    ) -> bool {
        let Some(key) = message.key.filter(|_| self.index.key_order) else {
            return false;
        };
        let Some(blocked) = self.index.blocked.get(&key) else {
            return false;
        };

        let from = message.offset;
        let to = message.offset.saturating_add(1);
        if let Some((number, range)) = self.last_range(key, message.partition, parking)
            && range.to <= from
            && range.next.0 + range.count < number.0
        {
            let count = range.count + 1;
            self.set_parked(number, Some(ParkedRange { to, count, ..range }));
        } else if *blocked >= parking.blocked_min {
            let partition = message.partition;
            let count = 1;
            let is_count_exact = true;
            let mut range = ParkedRange {
                key,
                partition,
                from,
                to,
                count,
                is_count_exact,
                next: *next,
            };
            self.set_parked(range.reserve(next), Some(range));
        } else {
            return false;
        }

        true
    }

    /// Returns the parked ranges that are due to be read again, at most one for each key.
    pub(crate) fn due_ranges(&self) -> impl Iterator<Item = (MessageNumber, ParkedRange)> {
        let first_after = |after: Option<KeyHash>| match after {
            Some(key) => self.parked_keys.range((key, LAST)..).next(),
            None => self.parked_keys.first(),
        };
        let firsts =
            core::iter::successors(first_after(None), move |(key, _)| first_after(Some(*key)));
        let is_near = |(key, number): &&(KeyHash, MessageNumber)| {
            let ahead = (*key, Rank::Leased, FIRST)..(*key, Rank::Queued, *number);
            self.index.lines.range(ahead).nth(AHEAD_MIN - 1).is_none()
        };
        firsts
            .filter(is_near)
            .filter_map(|(_, number)| Some((*number, *self.parked.get(number)?)))
    }

    /// Opens the messages that a read of `offsets` has found in a parked range. Returns the number of the range's
    /// messages that turned out to be lost.
    pub(crate) fn unpark(
        &mut self,
        number: MessageNumber,
        offsets: Range<Offset>,
        messages: Vec<Message>,
    ) -> u64 {
        let Some(mut range) = self
            .parked
            .get(&number)
            .copied()
            .filter(|it| it.from == offsets.start)
        else {
            return 0;
        };
        for message in messages {
            if range.next < number {
                self.insert(range.next, message, Status::default());
                self.unparked.push(range.next);
                range.next.0 += 1;
                range.count = range.count.saturating_sub(1);
            }
        }
        range.from = offsets.end;
        let is_finished = range.from >= range.to;
        self.set_parked(number, (!is_finished).then_some(range));
        if is_finished && range.is_count_exact {
            range.count
        } else {
            0
        }
    }

    /// Removes the offsets below `end` from a partition's ranges. Returns the number of messages in the ranges that were
    /// removed entirely.
    ///
    /// A range that is only shortened will have fewer messages than expected when it is unparked. The missing messages
    /// count as lost only if `is_loss` is set.
    pub(crate) fn cut_parked(&mut self, partition: PartitionId, end: Offset, is_loss: bool) -> u64 {
        let ranges = self
            .parked
            .iter()
            .filter(|(_, it)| it.partition == partition && it.from < end);
        let mut removed = 0;
        for (number, mut range) in Vec::from_iter(ranges.map(|(number, it)| (*number, *it))) {
            range.from = end;
            range.is_count_exact = range.is_count_exact && is_loss;
            self.set_parked(number, (end < range.to).then_some(range));
            removed += if end < range.to { 0 } else { range.count };
        }
        removed
    }

    pub(crate) fn set_parked(&mut self, number: MessageNumber, range: Option<ParkedRange>) {
        let before = self.parked.remove(&number);
        if let Some(before) = before {
            self.parked_keys.remove(&(before.key, number));
            self.index.lines.remove(&(before.key, Rank::Queued, number));
            self.index.counts.blocked -= before.count;
            self.index.unblock(before.key, before.count);
        }
        if let Some(range) = range {
            self.parked.insert(number, range);
            self.parked_keys.insert((range.key, number));
            self.index.add_parked(number, &range);
        }
        self.changed_ranges.insert(number);
        self.advance_line(range.or(before).map(|it| it.key));
    }

    /// Returns the numbers of the parked ranges that have changed, and of the messages that were unparked, since the
    /// last call.
    pub(crate) fn take_parking_changes(&mut self) -> (Vec<MessageNumber>, Vec<MessageNumber>) {
        let ranges = Vec::from_iter(core::mem::take(&mut self.changed_ranges));
        (ranges, core::mem::take(&mut self.unparked))
    }

    /// Returns the parked range that a new message can join without overtaking a message that must precede it.
    fn last_range(
        &self,
        key: KeyHash,
        partition: PartitionId,
        parking: ParkingPolicy,
    ) -> Option<(MessageNumber, ParkedRange)> {
        let line = self
            .index
            .lines
            .range((key, Rank::Queued, FIRST)..=(key, Rank::Queued, LAST));
        let mut ranges = line
            .rev()
            .map_while(|(_, _, number)| Some((*number, *self.parked.get(number)?)));
        let may_overtake = |it: &ParkedRange| {
            parking.is_ordered_by_partition
                && it.partition.topic == partition.topic
                && it.partition != partition
        };
        let last = ranges.find(|(_, it)| !may_overtake(it));
        last.filter(|(_, it)| it.partition == partition)
    }
}
