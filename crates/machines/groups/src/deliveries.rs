//! Tracks the records that each consumer of a group has received but not committed.
//!
//! - **Handover.** A consumer *holds* a partition while it has uncommitted records of it. A rebalance assigns the
//!   partition at once, but its new owner gets no records while a live member holds it.
//! - **Pace.** After a session timeout, batches shrink and sessions grow until a batch fits into a session.
//! - **Late commits.** A known consumer may commit what it has processed, even after its membership has expired.
//!
//! A member *reads ahead* if it polls again while it is still processing earlier records. Its poll then carries the
//! cursor `after`, which marks the end of those records.
//!
//! None of this state is persisted. After a failover, the holds of a member that reads ahead are rebuilt from that
//! cursor at its next poll.

mod consumer;
mod pace;
mod stall;

use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;

use model::limits::{LATE_COMMIT_MAX, SESSION_TIMEOUT_MAX};
use model::{Instant, Offset, PartitionId, PartitionIndex, TopicId};
use sorted::{Order as _, SortedMap};
use wire::cursor::Cursor;

use self::consumer::{Consumer, UncommittedRange};
use self::pace::{Batch, ConsumerPace};
pub use self::stall::PartitionStall;
use crate::InstanceId;
use crate::topics::partitions_of;

/// The maximum number of consumers per group that are remembered after being silent for longer than
/// [`SESSION_TIMEOUT_MAX`]. Only a remembered consumer may commit late.
const LATE_CONSUMERS_MAX: usize = 1_000;

#[derive(Debug, Default)]
pub struct DeliveryTracker {
    consumers: SortedMap<InstanceId, Consumer>,
    /// The consumer that last claimed each partition. No other consumer can hold that partition.
    readers: SortedMap<PartitionId, InstanceId>,
    /// For each partition, the lowest offset that was delivered but not committed, and the time since which it has been
    /// the lowest.
    first_uncommitted: SortedMap<PartitionId, (Offset, Instant)>,
    /// The batch limit and timings that were last adapted for any consumer. A new consumer starts with them.
    pace: Option<ConsumerPace>,
    has_released: bool,
}

/// The coordinator's state that [`DeliveryTracker`] needs to query.
pub trait GroupLookup {
    /// Returns whether the consumer's session is alive.
    fn is_member(&self, consumer: &InstanceId) -> bool;
    fn commit(&self, partition: PartitionId) -> Option<Offset>;
}

#[derive(Debug, Clone, Copy)]
pub struct DeliveryRequest<'a> {
    pub consumer: &'a InstanceId,
    pub topic: TopicId,
    /// The member's assigned partitions of the topic.
    pub assigned: &'a [PartitionId],
    /// The end of the records that the member has received and is still processing. Set only if the member reads ahead,
    /// which means that it polls again before it has finished them.
    pub after: Option<&'a Cursor>,
    pub max_records: usize,
    /// The member's limit on uncommitted records.
    pub max_uncommitted: Option<u32>,
    pub requested_session: Duration,
    /// The session timeout in effect. It exceeds `requested_session` if it was extended for a slow consumer.
    pub session: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeliveryAllowance {
    /// The assigned partitions in which no other member has uncommitted records, in the order of
    /// [`DeliveryRequest::assigned`].
    pub partitions: Vec<PartitionId>,
    /// The maximum number of records to deliver. 0 while the member is at its limit of uncommitted records.
    pub max_records: usize,
    is_paced: bool,
}

/// A poll response that is about to be sent.
#[derive(Debug)]
pub struct Delivery<'a> {
    pub records: usize,
    /// The delivered offsets per partition. Empty if the member will not commit the records later.
    pub offsets: SortedMap<PartitionIndex, Range<Offset>>,
    pub cursor: &'a Cursor,
}

impl DeliveryTracker {
    /// Records the arrival of a poll, which shows that the consumer has finished its previous batch. Returns the
    /// session timeout to join with.
    pub fn begin_poll(&mut self, now: Instant, name: &InstanceId, requested: Duration) -> Duration {
        let pace = match self.consumers.get_mut(name) {
            Some(consumer) => {
                self.pace = consumer.measure(now).or(self.pace);
                consumer.batch = None;
                consumer.pace
            }
            None => self.pace.map(ConsumerPace::inherited),
        };
        pace.map_or(requested, |pace| pace.session(now, requested))
    }

    pub fn begin_commit(&mut self, now: Instant, name: &InstanceId, cursor: &Cursor) {
        if let Some(consumer) = self.consumers.get_mut(name) {
            self.pace = consumer.measure(now).or(self.pace);
            consumer.batch.take_if(|(_, end)| end == cursor);
        }
    }

    pub fn touch(&mut self, now: Instant, name: &InstanceId) {
        if let Some(consumer) = self.consumers.get_mut(name) {
            consumer.last_seen = now;
        }
    }

    /// Releases a consumer's holds (its uncommitted records) in a topic, except those on records before `after`.
    ///
    /// A poll calls this before it joins the group, so that the new owners find their partitions free when the
    /// rebalance ends.
    pub fn give_up(&mut self, name: &InstanceId, topic: TopicId, after: Option<&Cursor>) {
        if let Some(consumer) = self.consumers.get_mut(name) {
            self.has_released |= consumer.keep_up_to(topic, after);
        }
    }

    /// Makes a member the reader of those assigned partitions that no other member holds. Returns them, with the number
    /// of records that the member may read now.
    ///
    /// A poll that waits for a held partition calls this again to learn whether it has been released.
    pub fn claim(
        &mut self,
        now: Instant,
        claim: &DeliveryRequest<'_>,
        group: &impl GroupLookup,
    ) -> DeliveryAllowance {
        let known = self.consumers.remove(claim.consumer);
        let mut consumer = known.unwrap_or_else(|| Consumer {
            pace: self.pace.map(ConsumerPace::inherited),
            ..Consumer::default()
        });
        consumer.last_seen = now;
        consumer.requested_session = claim.requested_session;
        consumer.session = claim.session;
        // A member that reads ahead keeps its own positions when it rejoins. If another member has taken over its
        // partitions in the meantime, those positions may be behind that member's commits, and must not rewind them.
        consumer.is_overtaken |= core::mem::take(&mut consumer.is_displaced);
        consumer.is_overtaken &= claim.after.is_some();
        consumer.will_commit |= claim.max_uncommitted.is_some();
        self.restore_holds(claim, &mut consumer, group);

        let mut partitions = claim.assigned.to_vec();
        partitions.retain(|id| self.acquire(now, *id, claim.consumer, &mut consumer, group));
        // Limit the batch size only if another consumer is active and could take over after a session timeout.
        let is_contended = |_: &ConsumerPace| self.consumers.values().any(|it| it.is_active(now));
        let pace = consumer.pace.filter(is_contended);
        let room = claim.max_uncommitted.map_or(usize::MAX, |max| {
            let room = u64::from(max).saturating_sub(consumer.uncommitted(claim.topic));
            usize::try_from(room).unwrap_or(usize::MAX)
        });
        consumer.is_throttled |= room == 0;
        self.consumers.insert(claim.consumer.clone(), consumer);
        let paced = pace.map_or(usize::MAX, |pace| pace.records_max);
        let paced = if claim.after.is_some() {
            usize::MAX
        } else {
            paced
        };
        DeliveryAllowance {
            partitions,
            max_records: claim.max_records.max(1).min(paced).min(room),
            is_paced: pace.is_some(),
        }
    }

    /// Hands partitions over to a member that does not read through the coordinator. Returns false while a live member
    /// still holds any of them.
    pub fn hand_over(
        &mut self,
        now: Instant,
        partitions: &[PartitionId],
        to: &InstanceId,
        group: &impl GroupLookup,
    ) -> bool {
        let mut reader = Consumer::default();
        let mut is_free = true;
        for partition in partitions {
            is_free &= self.acquire(now, *partition, to, &mut reader, group);
        }
        is_free
    }

    /// Records a delivery. Returns false if the response must not be sent, because another member has claimed one of
    /// the partitions in `grant` during the read.
    pub fn deliver(
        &mut self,
        now: Instant,
        claim: &DeliveryRequest<'_>,
        grant: &DeliveryAllowance,
        delivery: Delivery<'_>,
    ) -> bool {
        let is_reader = |id| self.readers.get(id) == Some(claim.consumer);
        let consumer = self.consumers.get_mut(claim.consumer);
        let Some(consumer) = consumer.filter(|_| grant.partitions.iter().all(is_reader)) else {
            return delivery.records == 0;
        };
        consumer.last_seen = now;

        for (index, offsets) in delivery.offsets {
            let topic = claim.topic;
            let id = PartitionId { topic, index };
            let start = consumer
                .holds
                .get(&id)
                .map_or(offsets.start, |it| it.offsets.start);
            let first = self.first_uncommitted.entry(id).or_insert((start, now));
            if first.0 != start {
                *first = (start, now);
            }
            let offsets = start..offsets.end;
            let wanted = None;
            consumer
                .holds
                .insert(id, UncommittedRange { offsets, wanted });
        }

        if claim.after.is_none() && delivery.records > 0 {
            let records = delivery.records;
            let is_paced = grant.is_paced;
            consumer.batch = Some((Batch { records, is_paced }, delivery.cursor.clone()));
        }

        true
    }

    /// Returns the partitions of a topic in which a consumer has received records that it has not committed.
    pub fn held_by(&self, name: &InstanceId, topic: TopicId) -> Vec<PartitionIndex> {
        let consumer = self.consumers.get(name).into_iter();
        let holds = consumer.flat_map(|it| it.holds.range(partitions_of(topic)));
        holds.map(|(id, _)| id.index).collect()
    }

    /// Records that the positions which a consumer sent are committed.
    pub fn committed(
        &mut self,
        now: Instant,
        name: &InstanceId,
        positions: &[(PartitionId, Offset)],
    ) {
        if let Some(consumer) = self.consumers.get_mut(name) {
            consumer.will_commit = true;
            // Even a repeated offset shows that the application is still working, perhaps on one slow record.
            consumer.progressed = now;
            for (partition, next) in positions {
                self.has_released |= consumer.commit(*partition, *next);
                let first = self.first_uncommitted.get(partition);
                if first.is_some_and(|(offset, _)| next > offset) {
                    if consumer.holds.contains_key(partition) {
                        self.first_uncommitted.insert(*partition, (*next, now))
                    } else {
                        self.first_uncommitted.remove(partition)
                    };
                }
            }
        }
    }

    /// Records a transaction's commit. It names no consumer, so each position counts for the consumer that reads its
    /// partition.
    pub fn committed_for_readers(&mut self, now: Instant, positions: &[(PartitionId, Offset)]) {
        for position in positions {
            if let Some(name) = self.readers.get(&position.0).cloned() {
                self.committed(now, &name, &[*position]);
            }
        }
    }

    /// Prepares a late commit by the consumer `name`. Marks the other consumers that read these partitions as
    /// overtaken, so that their commits cannot move the offsets back again.
    pub fn overtake(&mut self, name: &InstanceId, positions: &[(PartitionId, Offset)]) {
        let readers = positions.iter().filter_map(|(id, _)| self.readers.get(id));
        for reader in readers.filter(|reader| *reader != name) {
            if let Some(reader) = self.consumers.get_mut(reader) {
                reader.is_overtaken = true;
            }
        }
    }

    /// Returns true if the consumer has polled since the group's last reset and has not left. Only such a consumer may
    /// commit late.
    pub fn is_known(&self, name: &InstanceId) -> bool {
        self.consumers.contains_key(name)
    }

    pub fn is_empty(&self) -> bool {
        self.consumers.is_empty()
    }

    pub fn is_displaced(&self, name: &InstanceId) -> bool {
        self.consumers.get(name).is_some_and(|it| it.is_displaced)
    }

    pub fn is_overtaken(&self, name: &InstanceId) -> bool {
        self.consumers.get(name).is_some_and(|it| it.is_overtaken)
    }

    /// Returns true if uncommitted records were released since the last call, so that waiting polls must call
    /// [`Self::claim`] again.
    pub fn take_released(&mut self) -> bool {
        core::mem::take(&mut self.has_released)
    }

    /// Forgets a consumer that has left, and releases its holds on uncommitted records.
    pub fn leave(&mut self, name: &InstanceId) {
        self.consumers.remove(name);
    }

    /// Forgets silent consumers and deleted topics. Returns whether any consumer is left.
    pub fn prune(&mut self, now: Instant, is_deleted: impl Fn(TopicId) -> bool) -> bool {
        let silence = |consumer: &Consumer| now.since(consumer.last_seen);
        let silences = self
            .consumers
            .values()
            .filter(|it| it.batch.is_some())
            .map(silence);
        let mut silences: Vec<_> = silences.filter(|it| *it >= SESSION_TIMEOUT_MAX).collect();
        silences.order();
        let longest = silences.get(LATE_CONSUMERS_MAX);
        let longest = longest.map_or(LATE_COMMIT_MAX, |it| LATE_COMMIT_MAX.min(*it));
        self.consumers.retain(|_, consumer| {
            consumer.holds.retain(|id, _| !is_deleted(id.topic));
            silence(consumer)
                < consumer
                    .batch
                    .as_ref()
                    .map_or(SESSION_TIMEOUT_MAX, |_| longest)
        });
        self.readers.retain(|id, _| !is_deleted(id.topic));
        self.first_uncommitted.retain(|id, _| !is_deleted(id.topic));
        !self.consumers.is_empty()
    }

    /// Rebuilds the consumer's holds after a failover. In each partition that has no known reader, it holds the records
    /// from the group's commit up to `claim.after`.
    fn restore_holds(
        &mut self,
        claim: &DeliveryRequest<'_>,
        consumer: &mut Consumer,
        group: &impl GroupLookup,
    ) {
        for &(index, end) in claim.after.map(Cursor::positions).unwrap_or_default() {
            let topic = claim.topic;
            let id = PartitionId { topic, index };
            if !self.readers.contains_key(&id)
                && let Some(start) = group.commit(id).filter(|start| *start < end)
            {
                let offsets = start..end;
                let wanted = None;
                consumer
                    .holds
                    .insert(id, UncommittedRange { offsets, wanted });
                self.readers.insert(id, claim.consumer.clone());
            }
        }
    }

    /// Makes `consumer` the reader of a partition. Returns false if it must wait, because another live member still has
    /// uncommitted records there and its handover timeout has not passed.
    fn acquire(
        &mut self,
        now: Instant,
        partition: PartitionId,
        name: &InstanceId,
        consumer: &mut Consumer,
        group: &impl GroupLookup,
    ) -> bool {
        let reader = self
            .readers
            .entry(partition)
            .or_insert_with(|| name.clone());
        if reader == name {
            return true;
        }
        let holder = self.consumers.get_mut(reader);
        if let Some(holder) = holder.filter(|it| it.holds.contains_key(&partition)) {
            if group.is_member(reader) && holder.blocks_handover(now, partition) {
                return false;
            }
            holder.holds.remove(&partition);
            holder.is_displaced = true;
            if let Some((lost, _)) = holder.batch {
                consumer.pace.get_or_insert_default().take_over(lost);
                self.pace = consumer.pace;
            }
        }
        reader.clone_from(name);
        true
    }
}
