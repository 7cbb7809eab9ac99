//! The requests of classic and reconciling group members, as forwarded to the coordinator. Supported from inter-node
//! protocol version 13 on.

use std::time::Duration;

use broker_api::{CommittedOffset, OffsetError, PartitionMap, PartitionSet};
use broker_remote::codec::RpcFormat;
use groups::{
    Description, Error, GroupName, GroupTargets, JoinReply, JoinRequest, LeaveRequest, MemberFence,
    PatternUpdate, ReconcileReply, ReconcileRequest, SyncReply, TimingSetting, Transaction,
};
use model::limits::REBALANCE_TIMEOUT_MAX;

#[derive(Debug, Clone, PartialEq)]
pub enum ClassicRequest {
    Join(JoinRequest),
    Sync(groups::SyncRequest),
    Heartbeat {
        group: GroupName,
        fence: MemberFence,
    },
    Leave(LeaveRequest),
    /// Commits offsets, and deletes the commits that are given as `None`.
    Commit {
        group: GroupName,
        fence: Option<MemberFence>,
        offsets: PartitionMap<Option<CommittedOffset>>,
    },
    /// Fetches the commits in the given partitions, or in all partitions if none are given.
    FetchOffsets {
        group: GroupName,
        partitions: Option<PartitionSet>,
    },
    DeleteOffsets {
        group: GroupName,
        partitions: PartitionSet,
    },
    Describe(GroupName),
    /// Like `FetchOffsets`, but also returns the partitions that have staged offsets. This variant and `Stage` are
    /// supported from inter-node protocol version 18 on.
    FetchStableOffsets {
        group: GroupName,
        partitions: Option<PartitionSet>,
    },
    /// Stages offsets in a transaction. Those given as `None` are ignored.
    Stage {
        group: GroupName,
        fence: Option<MemberFence>,
        transaction: Transaction,
        offsets: PartitionMap<Option<CommittedOffset>>,
    },
    /// This variant and all that follow are supported from inter-node protocol version 19 on.
    Reconcile(Box<ReconcileRequest>),
    Rematch(PatternUpdate),
    DescribeTargets(GroupName),
    /// Changes these settings, and returns all the settings that the group has afterwards.
    Timings(GroupName, Vec<(TimingSetting, Option<Duration>)>),
}

#[derive(Debug, Clone, PartialEq)]
pub enum ClassicResponse {
    Refused(Error),
    Joined(JoinReply),
    Synced(SyncReply),
    Alive,
    /// The error of each departure, in request order.
    Left(Vec<Option<Error>>),
    /// The partitions whose commit was not changed.
    Failures(PartitionMap<OffsetError>),
    Offsets(PartitionMap<CommittedOffset>),
    Described(Description),
    StableOffsets {
        offsets: PartitionMap<CommittedOffset>,
        unstable: PartitionSet,
    },
    Reconciled(ReconcileReply),
    Rematched {
        is_changed: bool,
    },
    Targets(GroupTargets),
    Timings(Vec<(TimingSetting, Duration)>),
}

impl ClassicRequest {
    pub const fn group(&self) -> &GroupName {
        match self {
            Self::Join(JoinRequest { group, .. })
            | Self::Sync(groups::SyncRequest { group, .. })
            | Self::Leave(LeaveRequest { group, .. })
            | Self::Heartbeat { group, .. }
            | Self::Commit { group, .. }
            | Self::FetchOffsets { group, .. }
            | Self::DeleteOffsets { group, .. }
            | Self::FetchStableOffsets { group, .. }
            | Self::Stage { group, .. }
            | Self::Rematch(PatternUpdate { group, .. })
            | Self::DescribeTargets(group)
            | Self::Timings(group, _)
            | Self::Describe(group) => group,
            Self::Reconcile(heartbeat) => &heartbeat.group,
        }
    }

    /// Returns the time that the coordinator may hold the request. A rebalance may last as long as the longest timeout
    /// among the members.
    pub const fn wait(&self) -> Duration {
        match self {
            Self::Join(_) | Self::Sync(_) => REBALANCE_TIMEOUT_MAX,
            _ => Duration::ZERO,
        }
    }
}

wire::coded! { RpcFormat:
    enum ClassicRequest {
        1 => Join(join),
        2 => Sync(sync),
        3 => Heartbeat { group, fence },
        4 => Leave(leave),
        5 => Commit { group, fence, offsets },
        6 => FetchOffsets { group, partitions },
        7 => DeleteOffsets { group, partitions },
        8 => Describe(group),
        9 => FetchStableOffsets { group, partitions },
        10 => Stage { group, fence, transaction, offsets },
        11 => Reconcile(heartbeat),
        12 => Rematch(rematch),
        13 => DescribeTargets(group),
        14 => Timings(group, changes),
    }
    enum ClassicResponse {
        0 => Refused(error),
        1 => Joined(joined),
        2 => Synced(synced),
        3 => Alive,
        4 => Left(errors),
        5 => Failures(failures),
        6 => Offsets(offsets),
        7 => Described(description),
        8 => StableOffsets { offsets, unstable },
        9 => Reconciled(reply),
        10 => Rematched { is_changed },
        11 => Targets(targets),
        12 => Timings(timings),
    }
}
