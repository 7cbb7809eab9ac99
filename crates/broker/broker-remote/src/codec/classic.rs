//! The encoding of the types in the requests of classic group members.

use std::sync::Arc;

use broker_api::{CommittedOffset, OffsetError, PartitionMap};
use groups::{
    Assignment, CandidateMember, Description, Error, GroupName, InstanceId, JoinReply, JoinRequest,
    LeaveRequest, LeavingMember, MemberDescription, MemberFence, MemberId, MemberSubscription,
    NameError, StateName, SyncReply,
};
use model::{PartitionId, PartitionIndex, TopicName};
use sorted::{SortedMap, SortedSet};
use wire::codec::{Coded, DecodeError};

use super::{Reader, RpcFormat, Writer};

wire::coded! { RpcFormat:
    struct JoinRequest {
        group, member, instance, client, host, session_timeout, rebalance_timeout, subscription, member_id_required,
    }
    enum MemberSubscription { 1 => ByClient { protocol_type, protocols, topics }, 2 => ByServer { topics } }
    struct groups::SyncRequest { group, fence, protocol, assignments }
    struct MemberFence { member, instance, generation }
    struct LeaveRequest { group, members }
    struct LeavingMember { member, instance }
    struct CommittedOffset { offset, leader_epoch, metadata }
    struct JoinReply { member, generation, protocol_type, protocol, leader, members, skip_assignment; partitions: None }
    struct CandidateMember { member, instance, metadata }
    struct SyncReply { protocol_type, protocol, assignment }
    enum Assignment { 0 => None, 1 => Opaque(bytes), 2 => Partitions(partitions) }
    struct Description { group, state, generation, protocol_type, protocol, leader, members, commits }
    struct MemberDescription { member, instance, client, host, metadata, assignment; topics: SortedSet::new() }
    enum StateName { 0 => Empty, 1 => PreparingRebalance, 2 => CompletingRebalance, 3 => Stable }
    enum OffsetError { 1 => Denied, 2 => UnknownPartition, 3 => Subscribed, 4 => Refused(error), 5 => Unstable }
    enum NameError { 1 => Empty, 2 => TooLong }
    enum Error {
        1 => InvalidName(why),
        2 => UnknownMember,
        3 => IllegalGeneration,
        4 => RebalanceInProgress,
        5 => FencedInstance,
        6 => InconsistentProtocol,
        7 => InvalidSessionTimeout,
        8 => GroupFull,
        9 => TooManyGroups,
        10 => TooLarge,
        11 => MemberIdRequired(member),
        12 => GroupNotEmpty,
        13 => GroupNotFound,
        14 => NotOwner,
        15 => MetadataTooLarge,
        16 => TooManyCommits,
        17 => NotPersisted,
        18 => OutOfMemory,
        19 => FencedMemberEpoch,
        20 => StaleMemberEpoch,
        21 => UnreleasedInstance,
    }
}

macro_rules! name {
    ($($name:ty),+) => { $(
        impl Coded<RpcFormat> for $name {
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

impl Coded<RpcFormat> for Arc<[PartitionId]> {
    fn write(&self, to: &mut Writer) {
        to.list(self.iter());
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        from.get::<Vec<_>>().map(Self::from)
    }
}

/// Encoded as zero bytes, so it must not be the item type of a list.
impl Coded<RpcFormat> for () {
    fn write(&self, _: &mut Writer) {}

    fn read(_: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(())
    }
}

/// Encoded as a sorted list of topics, each with a sorted list of partitions and their values.
impl<T: Coded<RpcFormat>> Coded<RpcFormat> for PartitionMap<T> {
    fn write(&self, to: &mut Writer) {
        to.count(self.0.len());
        for (topic, partitions) in &self.0 {
            to.put(topic).count(partitions.len());
            for (index, value) in partitions {
                to.put(index).put(value);
            }
        }
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let topics: Vec<(TopicName, Vec<(PartitionIndex, T)>)> = from.get()?;
        from.check(topics.is_sorted_by(|a, b| a.0 < b.0), "list of topics")?;
        let mut all = SortedMap::new();
        for (topic, rows) in topics {
            from.check(rows.is_sorted_by(|a, b| a.0 < b.0), "list of partitions")?;
            let mut partitions = SortedMap::new();
            partitions.extend(rows);
            all.insert(topic, partitions);
        }
        Ok(Self(all))
    }
}
