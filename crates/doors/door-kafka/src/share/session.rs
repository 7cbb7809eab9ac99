//! The share session of a connection: the partitions that its member fetches, and the leases that it holds.

use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use broker::{Lease, LeasedBatch, QueueSettings, Verdict};
use kafka_protocol::ResponseError;
use memory::PoolShare;
use model::{Offset, PartitionIndex, TopicId};
use sorted::{SortedMap, SortedSet};
use tokio::time::Instant;

use crate::error::{KafkaError, invalid_request};
use crate::limits::{SHARE_LEASES_MAX, SHARE_PARTITIONS_MAX};

/// The approximate memory of a partition or a lease in a session. Each lease is counted separately, because a client
/// can split a range into single leases.
const ENTRY_BYTES: usize = 160;
/// The number of partitions, and the number of leases, that a session may have even when the node's budget is used up.
const ENTRIES_MIN: usize = 32;
/// The time for which a lease is remembered after it has expired. It may still be valid, because a failover of the
/// coordinator restarts its timer.
const EXPIRY_GRACE: Duration = Duration::from_secs(60);

/// Kafka's types of acknowledgement.
const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

pub(crate) type SharePartition = (TopicId, PartitionIndex);
type Position = (SharePartition, Offset);

#[derive(Debug)]
pub(crate) struct ShareSession {
    pub(super) group: String,
    pub(super) member: String,
    /// The share session epoch that the next request must have.
    pub(super) epoch: i32,
    pub(super) partitions: SortedSet<SharePartition>,
    /// The duration of a lease, as the coordinator last reported it. Clients expect it in every response.
    pub(super) lease: Duration,
    /// True if the node had no majority at the last check.
    pub(super) was_cut_off: bool,
    /// The leased ranges, by their first position. No two overlap.
    held: SortedMap<Position, LeasedRange>,
    /// The number of leases in `held`.
    leases: usize,
    next_cleanup: Instant,
    memory: PoolShare,
}

/// A range of leased records whose offsets and leases are both consecutive. `lease` is that of the first record.
#[derive(Debug, Clone, Copy)]
struct LeasedRange {
    lease: Lease,
    count: usize,
    end: Instant,
}

/// The acknowledgements of a range of offsets. It has either one acknowledgement type for each offset, or a single type
/// for all of them.
#[derive(Debug)]
pub(crate) struct AckRange {
    pub(crate) first: i64,
    pub(crate) last: i64,
    pub(crate) types: Vec<i8>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AckKind {
    Accept,
    Release,
    Reject,
    Renew,
}

/// An acknowledgement of one kind for `count` records whose offsets and leases are both consecutive.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ack {
    pub(super) partition: SharePartition,
    pub(super) offset: Offset,
    pub(super) lease: Lease,
    pub(super) count: usize,
    pub(super) kind: AckKind,
}

impl ShareSession {
    pub(super) fn new(group: &str, member: &str, memory: PoolShare) -> Self {
        Self {
            group: group.to_owned(),
            member: member.to_owned(),
            epoch: 0,
            partitions: SortedSet::new(),
            lease: QueueSettings::of_share_group().lease,
            was_cut_off: false,
            held: SortedMap::new(),
            leases: 0,
            next_cleanup: Instant::now() + EXPIRY_GRACE,
            memory,
        }
    }

    /// Adds partitions, and then removes the `forgotten` ones. Returns false if the session would be too large.
    pub(super) fn change_partitions(
        &mut self,
        added: impl Iterator<Item = SharePartition>,
        forgotten: &[SharePartition],
    ) -> bool {
        let allowed = self
            .allowed(self.partitions.len())
            .min(SHARE_PARTITIONS_MAX);
        self.partitions.extend(added);
        for partition in forgotten {
            self.partitions.remove(partition);
        }
        let fits = self.partitions.len() <= allowed;
        if !fits {
            self.partitions.clear();
        }
        self.account();
        fits
    }

    /// Returns the number of further leases that the session may hold. Also forgets expired leases. Normally that
    /// happens only after [`EXPIRY_GRACE`], but it happens at once if there is no room for `wanted` new leases.
    pub(super) fn room(&mut self, now: Instant, wanted: usize) -> usize {
        let room = |this: &Self| {
            let allowed = this.allowed(this.leases).min(SHARE_LEASES_MAX);
            allowed.saturating_sub(this.leases)
        };
        let is_short = room(self) < wanted;
        if is_short || now >= self.next_cleanup {
            let grace = if is_short {
                Duration::ZERO
            } else {
                EXPIRY_GRACE
            };
            self.held.retain(|_, it| now < it.end + grace);
            self.leases = self.held.values().map(|it| it.count).sum();
            self.next_cleanup = now + EXPIRY_GRACE;
            self.account();
        }
        room(self)
    }

    /// Looks up the leases that `ranges` acknowledge, and adds them to `acks`. The ranges must already have been
    /// validated. Fails if they name a record that the session does not hold.
    pub(super) fn find_acks(
        &mut self,
        partition: SharePartition,
        ranges: &[AckRange],
        acks: &mut Vec<Ack>,
    ) -> Result<(), KafkaError> {
        let mut is_complete = true;
        for range in ranges {
            let first = Offset::from_wire(range.first).unwrap_or(Offset::MAX);
            let keys = self.isolate(partition, first..first.saturating_add(range.length()));
            let mut found = 0;
            for (key, held) in self.held.range(keys) {
                let mut place = 0;
                for (code, count) in range.types_of(key.1.since(first), held.count) {
                    found += if code == GAP { 0 } else { count as u64 };
                    acks.push(held.ack(key.0, key.1, AckKind::of(code)).part(place, count));
                    place += count;
                }
            }
            is_complete &= found == range.records();
        }
        is_complete.then_some(()).ok_or_else(not_held)
    }

    /// Returns acknowledgements that release all records held in the partitions for which `matches` is true.
    pub(super) fn releases(
        &self,
        matches: impl Fn(&SharePartition) -> bool,
    ) -> impl Iterator<Item = Ack> {
        let held = self.held.iter().filter(move |(key, _)| matches(&key.0));
        held.map(|(&(partition, offset), held)| held.ack(partition, offset, AckKind::Release))
    }

    /// Forgets the leases of an acknowledgement that the coordinator has processed. If `renewed` is set, keeps the
    /// leases instead, and makes them expire at that time.
    pub(super) fn settle(&mut self, ack: &Ack, renewed: Option<Instant>) {
        let offsets = ack.offset..ack.offset.saturating_add(ack.count as u64);
        let keys = self.isolate(ack.partition, offsets);
        match renewed {
            Some(end) => self.held.range_mut(keys).for_each(|(_, it)| it.end = end),
            None => self.forget(keys),
        }
    }

    /// Remembers the leases of a batch that is sent to the client. They replace any earlier leases of the same records.
    pub(super) fn hold(&mut self, topic: TopicId, leased: &LeasedBatch, now: Instant) {
        let header = leased.batch.header();
        let offsets = header.base_offset..header.next_offset();
        let keys = self.isolate((topic, leased.partition), offsets);
        let held = LeasedRange {
            lease: leased.lease,
            count: header.record_count as usize,
            end: now + leased.duration,
        };
        self.forget(keys.clone());
        self.held.insert(keys.start, held);
        self.leases += held.count;
        self.account();
    }

    /// Splits the held ranges that cross the bounds of `offsets`, and returns the keys of the ranges that lie within
    /// `offsets`.
    fn isolate(&mut self, partition: SharePartition, offsets: Range<Offset>) -> Range<Position> {
        for at in [offsets.start, offsets.end] {
            let earlier = (partition, Offset::ZERO)..(partition, at);
            let last = self.held.range_mut(earlier).next_back();
            if let Some(((_, first), held)) = last
                && at.since(*first) < held.count as u64
            {
                let kept = at.since(*first) as usize;
                let later = LeasedRange {
                    lease: held.lease.after(kept),
                    count: held.count - kept,
                    end: held.end,
                };
                held.count = kept;
                self.held.insert((partition, at), later);
            }
        }
        (partition, offsets.start)..(partition, offsets.end)
    }

    fn forget(&mut self, keys: Range<Position>) {
        let forgotten = self.held.extract_if(keys, |_, _| true);
        self.leases -= forgotten.map(|(_, it)| it.count).sum::<usize>();
        self.account();
    }

    /// Returns the number of partitions or leases that the memory budget allows the session, if it now has `length` of
    /// them.
    fn allowed(&self, length: usize) -> usize {
        (length + self.memory.room() / ENTRY_BYTES).max(ENTRIES_MIN)
    }

    fn account(&mut self) {
        let entries = self.partitions.len() + self.leases;
        self.memory.set(entries * ENTRY_BYTES);
    }
}

/// Checks that the ranges are in ascending order, and that each has a valid number of acknowledgement types, all of
/// them known.
pub(super) fn check_ranges(ranges: &[AckRange], may_renew: bool) -> Result<(), KafkaError> {
    let mut end = -1;
    let types = GAP..=if may_renew { RENEW } else { REJECT };
    for range in ranges {
        if range.first <= end || range.last < range.first {
            return Err(invalid_request(
                "the ranges of acknowledged offsets must ascend",
            ));
        } else if range.types.len() != 1 && range.types.len() as u64 != range.length() {
            return Err(invalid_request(
                "a range needs one acknowledge type, or one for each offset",
            ));
        } else if !range.types.iter().all(|it| types.contains(it)) {
            return Err(invalid_request(format!(
                "this request has the acknowledge types 0 to {}",
                types.end()
            )));
        }
        end = range.last;
    }
    Ok(())
}

pub(super) const fn partitions_of(topic: TopicId) -> RangeInclusive<SharePartition> {
    (topic, PartitionIndex(0))..=(topic, PartitionIndex(u32::MAX))
}

pub(super) fn not_held() -> KafkaError {
    let why = "the member does not hold a record, or its lock has expired; acknowledge sooner, or raise share.record.lock.duration.ms";
    KafkaError::new(ResponseError::InvalidRecordState, why)
}

impl AckRange {
    const fn length(&self) -> u64 {
        self.last.abs_diff(self.first) + 1
    }

    /// Returns the number of offsets in the range that the client acknowledges as records, not as gaps.
    fn records(&self) -> u64 {
        match *self.types {
            [GAP] => 0,
            [_] => self.length(),
            _ => self.types.iter().filter(|it| **it != GAP).count() as u64,
        }
    }

    /// Returns the acknowledgement types of the `count` offsets that follow the first `skipped` offsets, run-length
    /// encoded as pairs of type and length.
    fn types_of(&self, skipped: u64, count: usize) -> Vec<(i8, usize)> {
        if let [all] = *self.types {
            return vec![(all, count)];
        }
        let own = self.types.get(skipped as usize..skipped as usize + count);
        let runs = own.unwrap_or_default().chunk_by(PartialEq::eq);
        runs.filter_map(|it| Some((*it.first()?, it.len())))
            .collect()
    }
}

impl LeasedRange {
    const fn ack(&self, partition: SharePartition, offset: Offset, kind: AckKind) -> Ack {
        Ack {
            partition,
            offset,
            lease: self.lease,
            count: self.count,
            kind,
        }
    }
}

impl Ack {
    pub(super) fn leases(&self) -> impl Iterator<Item = Lease> {
        (0..self.count).map(|place| self.lease.after(place))
    }

    pub(super) const fn part(self, place: usize, count: usize) -> Self {
        Self {
            offset: self.offset.saturating_add(place as u64),
            lease: self.lease.after(place),
            count,
            ..self
        }
    }
}

impl AckKind {
    const fn of(code: i8) -> Self {
        match code {
            ACCEPT => Self::Accept,
            REJECT => Self::Reject,
            RENEW => Self::Renew,
            // A gap counts as a release too. Every lease refers to a record, so a client that reports a gap at its
            // offset has not processed that record.
            _ => Self::Release,
        }
    }

    pub(super) fn verdict(self) -> Verdict {
        match self {
            Self::Accept => Verdict::Ack,
            Self::Release => Verdict::Nack {
                delay: Some(Duration::ZERO),
                counts: true,
                reason: Some("released by a share consumer".into()),
            },
            Self::Reject => Verdict::Reject {
                reason: Some("rejected by a share consumer".into()),
            },
            Self::Renew => Verdict::Extend { lease: None },
        }
    }
}
