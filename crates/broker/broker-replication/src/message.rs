//! The parts of replication fetches and their responses.
//!
//! As in Kafka's incremental fetch sessions, a follower lists all its replicas when a session starts, and afterwards
//! only the changed ones.

use broker_partitions::replica::bytes_of;
use broker_remote::PartitionEpoch;
use broker_remote::codec::RpcFormat;
use model::{LeaderEpoch, Offset, PartitionId, TopicId};
use replica::{LogEnd, LogMatch};
use wire::Batch;

/// The kind of replicas that a session fetches. A session is a sequence of incremental fetches with a random id. The
/// leader keeps a follower's latest session of each kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SessionKind {
    InSync,
    CatchUp,
}

/// A fetch loop with one request in flight. Separate lanes keep lagging replicas and large batches from delaying the
/// commits of other replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FetchLane {
    /// In-sync replicas, with all their updates. Used while a hub runs release 0.3.0.
    All,
    /// Replicas outside the ISR.
    CatchUp,
    /// In-sync replicas, without their large updates.
    Small,
    /// The large updates of in-sync replicas.
    Bulk,
}

/// A follower's replica of one partition, with its durable state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowedReplica {
    pub topic: TopicId,
    pub partition: PartitionEpoch,
    pub extent: FollowerLog,
}

impl FetchLane {
    pub const fn session_kind(self) -> SessionKind {
        match self {
            Self::All | Self::Small | Self::Bulk => SessionKind::InSync,
            Self::CatchUp => SessionKind::CatchUp,
        }
    }
}

impl FollowedReplica {
    pub const fn id(&self) -> PartitionId {
        PartitionId {
            topic: self.topic,
            index: self.partition.index,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerLog {
    pub start: Offset,
    /// The offset after the log's last record.
    pub end: Offset,
    pub last_epoch: Option<LeaderEpoch>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChangedReplica {
    /// The replica's index in the session's list, which includes the replicas that were added after the first fetch.
    pub place: u32,
    pub extent: FollowerLog,
}

#[derive(Debug, Clone, PartialEq)]
pub struct ReplicaUpdate {
    pub place: u32,
    /// The leader's first retained offset.
    pub start: Offset,
    /// The leader's high watermark.
    pub committed: Offset,
    pub next: FollowerAction,
}

#[derive(Debug, Clone, PartialEq)]
pub enum FollowerAction {
    Batches(Vec<Batch>),
    /// The logs diverge at or before `end`, where the leader's preceding record has this epoch.
    Diverges {
        end: Offset,
        epoch: LeaderEpoch,
    },
    /// The logs have no record in common, for example because the leader has deleted all that the follower has. The
    /// follower discards its log and restarts it at `at`.
    Restart {
        at: Offset,
    },
}

impl FollowerLog {
    pub const fn tip(&self) -> LogEnd {
        LogEnd {
            end: self.end,
            epoch: self.last_epoch,
        }
    }
}

impl ReplicaUpdate {
    pub fn bytes(&self) -> usize {
        match &self.next {
            FollowerAction::Batches(batches) => bytes_of(batches),
            _ => 0,
        }
    }
}

impl FollowerAction {
    /// Returns the instruction for a follower whose log does not match the leader's.
    pub const fn of(joint: LogMatch) -> Option<Self> {
        match joint {
            LogMatch::Matches => None,
            LogMatch::Diverges { end, epoch } => Some(Self::Diverges { end, epoch }),
            LogMatch::Restart(at) => Some(Self::Restart { at }),
        }
    }
}

wire::coded! { RpcFormat:
    enum SessionKind { 0 => InSync, 1 => CatchUp }
    enum FetchLane { 0 => All, 1 => CatchUp, 2 => Small, 3 => Bulk }
    struct FollowedReplica { topic, partition, extent }
    struct FollowerLog { start, end, last_epoch }
    struct ChangedReplica { place, extent }
    struct ReplicaUpdate { place, start, committed, next }
    enum FollowerAction { 0 => Batches(batches), 1 => Diverges { end, epoch }, 2 => Restart { at } }
}
