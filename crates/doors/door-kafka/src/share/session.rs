//! The share session of a connection: the partitions that its member fetches, and the leases that it holds.

use std::ops::RangeInclusive;
use std::time::Duration;

use broker::{Lease, LeasedRecord, QueueSettings, Verdict};
use kafka_protocol::ResponseError;
use memory::PoolShare;
use model::{Offset, PartitionIndex, TopicId};
use queue::DenseMap;
use sorted::SortedSet;
use tokio::time::Instant;

use crate::error::{KafkaError, invalid_request};
use crate::limits::{SHARE_LEASES_MAX, SHARE_PARTITIONS_MAX};

/// The approximate memory of a partition or a lease in a session.
const ENTRY_BYTES: usize = 160;
/// The partitions, and the leases, that a session may have even when the node's budget is used up.
const ENTRIES_MIN: usize = 32;
/// A lease is remembered this long after its end, because a failover starts it again.
const EXPIRY_GRACE: Duration = Duration::from_secs(60);

/// Kafka's types of acknowledgement.
const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

pub(crate) type SharePartition = (TopicId, PartitionIndex);

#[derive(Debug)]
pub(crate) struct ShareSession {
    pub(super) group: String,
    pub(super) member: String,
    /// The epoch of the next request.
    pub(super) epoch: i32,
    pub(super) partitions: SortedSet<SharePartition>,
    /// The duration of a lease, as the coordinator last reported it. Clients expect it in every response.
    pub(super) lease: Duration,
    /// True if the node had no majority at the last check.
    pub(super) was_cut_off: bool,
    leases: DenseMap<(SharePartition, Offset), HeldLease>,
    next_cleanup: Instant,
    memory: PoolShare,
}

#[derive(Debug, Clone, Copy)]
struct HeldLease {
    lease: Lease,
    end: Instant,
}

/// The acknowledgements of a range of offsets: one type for each, or one for all.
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

#[derive(Debug, Clone, Copy)]
pub(super) struct Ack {
    pub(super) partition: SharePartition,
    pub(super) offset: Offset,
    pub(super) lease: Lease,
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
            leases: DenseMap::default(),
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

    /// Returns the number of further leases that the session may hold. Forgets those that the client has let expire.
    pub(super) fn room(&mut self, now: Instant, wanted: usize) -> usize {
        let room = |this: &Self| {
            let allowed = this.allowed(this.leases.len()).min(SHARE_LEASES_MAX);
            allowed.saturating_sub(this.leases.len()).min(wanted)
        };
        let is_short = room(self) < wanted;
        if is_short || now >= self.next_cleanup {
            let grace = if is_short {
                Duration::ZERO
            } else {
                EXPIRY_GRACE
            };
            let expired = self.leases.iter().filter(|(_, it)| now >= it.end + grace);
            for key in Vec::from_iter(expired.map(|(key, _)| key)) {
                self.leases.remove(key);
            }
            self.next_cleanup = now + EXPIRY_GRACE;
            self.account();
        }
        room(self)
    }

    /// Adds the leases that valid ranges acknowledge to `acks`. Fails if they name a record that the session does not hold.
    pub(super) fn find_acks(
        &self,
        partition: SharePartition,
        ranges: &[AckRange],
        acks: &mut Vec<Ack>,
    ) -> Result<(), KafkaError> {
        let mut is_complete = true;
        for range in ranges {
            let key = |at| (partition, Offset::from_wire(at).unwrap_or(Offset::MAX));
            let mut found = 0;
            acks.reserve(range.length().min(self.leases.len() as u64) as usize);
            for ((_, offset), held) in self.leases.range(key(range.first)..=key(range.last)) {
                let code = range.type_at(offset.to_wire());
                found += u64::from(code != GAP);
                acks.push(Ack {
                    partition,
                    offset,
                    lease: held.lease,
                    kind: AckKind::of(code),
                });
            }
            is_complete &= found == range.records();
        }
        is_complete.then_some(()).ok_or_else(not_held)
    }

    /// Returns the releases of all leases in the matching partitions.
    pub(super) fn releases(
        &self,
        matches: impl Fn(&SharePartition) -> bool,
    ) -> impl Iterator<Item = Ack> {
        let held = self
            .leases
            .iter()
            .filter(move |((partition, _), _)| matches(partition));
        held.map(|((partition, offset), held)| Ack {
            partition,
            offset,
            lease: held.lease,
            kind: AckKind::Release,
        })
    }

    /// Forgets a lease that the coordinator has answered for, unless it was renewed until `renewed`.
    pub(super) fn settle(&mut self, ack: &Ack, renewed: Option<Instant>) {
        let key = (ack.partition, ack.offset);
        match renewed {
            Some(end) => self
                .leases
                .get_mut(key)
                .into_iter()
                .for_each(|it| it.end = end),
            None => drop(self.leases.remove(key)),
        }
    }

    pub(super) fn hold(&mut self, topic: TopicId, records: &[LeasedRecord], now: Instant) {
        for record in records {
            let key = ((topic, record.delivered.partition), record.delivered.offset);
            let (lease, end) = (record.lease, now + record.duration);
            self.leases.insert(key, HeldLease { lease, end });
        }
        self.account();
    }

    /// Returns the size to which a collection of `length` entries may grow.
    fn allowed(&self, length: usize) -> usize {
        (length + self.memory.room() / ENTRY_BYTES).max(ENTRIES_MIN)
    }

    fn account(&mut self) {
        let entries = self.partitions.len() + self.leases.len();
        self.memory.set(entries * ENTRY_BYTES);
    }
}

/// Checks that ranges ascend, and have known types in the right number.
pub(super) fn check_ranges(ranges: &[AckRange], may_renew: bool) -> Result<(), KafkaError> {
    let (mut end, types) = (-1, GAP..=if may_renew { RENEW } else { REJECT });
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

    /// Returns the number of offsets that the client takes for records.
    fn records(&self) -> u64 {
        match *self.types {
            [GAP] => 0,
            [_] => self.length(),
            _ => self.types.iter().filter(|it| **it != GAP).count() as u64,
        }
    }

    fn type_at(&self, offset: i64) -> i8 {
        let own = usize::try_from(offset - self.first)
            .ok()
            .and_then(|at| self.types.get(at));
        own.or_else(|| self.types.first()).copied().unwrap_or(GAP)
    }
}

impl AckKind {
    const fn of(code: i8) -> Self {
        match code {
            ACCEPT => Self::Accept,
            REJECT => Self::Reject,
            RENEW => Self::Renew,
            // A gap is a release too: every lease has a record, which the client has then not processed.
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
