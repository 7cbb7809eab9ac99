//! Encodes and decodes the records of the internal topic.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use model::{PartitionId, PartitionIndex, TopicId};
use sorted::Order as _;
use wire::codec::{Coded, DecodeError, Format};
use wire::coded;

use super::{AssignmentSource, Membership, StateRecord, StoredMember};
use crate::{
    Assignment, Assignor, Commit, GroupName, HeldPartition, InstanceId, MemberId,
    MemberSubscription, ReconcilingMember, TimingSetting, TopicSelection,
};

const KEY_COMMIT: u8 = 1;
const KEY_MEMBERSHIP: u8 = 2;
/// The key of a staged commit. The value 3 is taken by queues, which share the log.
const KEY_STAGED: u8 = 4;
const KEY_MEMBER: u8 = 5;
const KEY_TIMING: u8 = 6;
const VERSION: u8 = 1;

#[derive(Debug)]
struct RecordFormat;

impl Format for RecordFormat {
    const NAME: &str = "the records of groups";
}

type Reader<'a> = wire::codec::Reader<'a, RecordFormat>;
type Writer = wire::codec::Writer<RecordFormat>;

pub(super) fn key(record: &StateRecord) -> Bytes {
    let mut to = Writer::default();
    match record {
        StateRecord::Commit {
            group, partition, ..
        } => to.u8(KEY_COMMIT).put(group).put(partition),
        StateRecord::Staged {
            group,
            transaction,
            partition,
            ..
        } => to.u8(KEY_STAGED).put(group).put(transaction).put(partition),
        StateRecord::Member { group, member, .. } => to.u8(KEY_MEMBER).put(group).put(member),
        StateRecord::Timing { group, timing, .. } => to.u8(KEY_TIMING).put(group).put(timing),
        StateRecord::Membership { group, .. } => to.u8(KEY_MEMBERSHIP).put(group),
    };
    to.finish().into()
}

pub(super) fn value(record: &StateRecord) -> Option<Bytes> {
    let mut to = Writer::default();
    match record {
        StateRecord::Commit { value, .. } | StateRecord::Staged { value, .. } => {
            to.u8(VERSION).put(value.as_ref()?)
        }
        StateRecord::Member { value, .. } => to.u8(VERSION).put(value.as_ref()?),
        StateRecord::Timing { value, .. } => to.u8(VERSION).put(value.as_ref()?),
        StateRecord::Membership { value, .. } => to.u8(VERSION).put(value.as_ref()?),
    };
    Some(to.finish().into())
}

pub(super) fn record(key: &[u8], value: Option<&[u8]>) -> Result<StateRecord, DecodeError> {
    let mut key = Reader::new(key);
    match key.u8()? {
        KEY_COMMIT => Ok(StateRecord::Commit {
            group: key.get()?,
            partition: key.last()?,
            value: value.map(versioned).transpose()?,
        }),
        KEY_STAGED => Ok(StateRecord::Staged {
            group: key.get()?,
            transaction: key.get()?,
            partition: key.last()?,
            value: value.map(versioned).transpose()?,
        }),
        KEY_MEMBER => {
            let value: Option<Arc<ReconcilingMember>> = value.map(versioned).transpose()?;
            // Ownership checks use binary search.
            let is_sorted = |it: &Arc<ReconcilingMember>| {
                it.held.is_sorted_by(|a, b| a.partition < b.partition)
            };
            key.check(
                value.as_ref().is_none_or(is_sorted),
                "list of held partitions",
            )?;
            Ok(StateRecord::Member {
                group: key.get()?,
                member: key.last()?,
                value,
            })
        }
        KEY_TIMING => Ok(StateRecord::Timing {
            group: key.get()?,
            timing: key.last()?,
            value: value.map(versioned).transpose()?,
        }),
        KEY_MEMBERSHIP => Ok(StateRecord::Membership {
            group: key.last()?,
            value: value.map(versioned).transpose()?,
        }),
        tag => Err(key.unknown("StateRecord", tag)),
    }
}

fn versioned<T: Coded<RecordFormat>>(value: &[u8]) -> Result<T, DecodeError> {
    Reader::new(value).version(VERSION)?.last()
}

coded! { RecordFormat:
    struct Commit { offset, leader_epoch, metadata }
    struct Membership { generation, assigner, protocol_type, protocol, leader, members }
    enum AssignmentSource { 0 => None, 1 => Leader, 2 => Coordinator, 3 => Reconciler }
    struct ReconcilingMember {
        instance, client, host, rack, session_timeout, rebalance_timeout, selection, epoch, previous_epoch, is_away, held,
        target,
    }
    struct TopicSelection { names, pattern, assignor }
    enum TimingSetting { 0 => SessionTimeout, 1 => HeartbeatInterval }
    enum Assignor { 0 => Uniform, 1 => Range }
    struct HeldPartition { partition, since, is_revoked }
    struct StoredMember {
        member, instance, client, host, session_timeout, rebalance_timeout, subscription, assignment,
    }
    enum MemberSubscription { 1 => ByClient { protocol_type, protocols, topics }, 2 => ByServer { topics } }
    enum Assignment { 0 => None, 1 => Opaque(bytes), 2 => Partitions(partitions) }
}

macro_rules! name {
    ($($name:ty),+) => { $(
        impl Coded<RecordFormat> for $name {
            fn write(&self, to: &mut Writer) {
                to.sized(self.as_str().as_bytes());
            }

            fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
                from.name()
            }
        }
    )+ };
}
name!(GroupName, InstanceId, MemberId);

/// Encoded as `u32` milliseconds, which covers 49 days. Timeouts are limited to about an hour.
impl Coded<RecordFormat> for Duration {
    fn write(&self, to: &mut Writer) {
        to.put(&u32::try_from(self.as_millis()).unwrap_or(u32::MAX));
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        from.get().map(|ms: u32| Self::from_millis(ms.into()))
    }
}

/// Adjacent partitions of one topic share a single 16-byte topic id.
impl Coded<RecordFormat> for Arc<[PartitionId]> {
    fn write(&self, to: &mut Writer) {
        let shares = || self.chunk_by(|a, b| a.topic == b.topic);
        to.count(shares().count());
        for share in shares() {
            let Some(first) = share.first() else { continue };
            to.put(&first.topic).list(share.iter().map(|it| &it.index));
        }
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut all = Vec::new();
        for (topic, indexes) in from.get::<Vec<(TopicId, Vec<PartitionIndex>)>>()? {
            all.extend(indexes.iter().map(|&index| PartitionId { topic, index }));
        }
        // Ownership checks use binary search.
        all.order();
        all.dedup();
        Ok(all.into())
    }
}
