//! How a follower asks for what the leader has, and what it gets.
//!
//! A follower names its copies once, when a session begins, and from then on only those that have changed.

use model::{LeaderEpoch, Offset, PartitionId, TopicId};
use replica::{Joint, Tip};
use wire::Batch;

use crate::replica::bytes_of;

use super::super::codec::Rpc;
use super::Led;

/// A run of requests that build on each other. Of each lane of a follower the leader keeps the last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Session {
    pub(crate) lane: Lane,
    /// Another one for each session.
    pub(crate) number: u64,
}

/// Which copies go together: what is far behind must not hold up what is in sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    /// 0: copies in sync.
    Live,
    /// 1: copies that have yet to catch up.
    CatchUp,
}

/// A copy of one partition, as far as it is on the follower's disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Following {
    pub(crate) topic: TopicId,
    pub(crate) partition: Led,
    pub(crate) extent: Copied,
}

impl Following {
    /// The partition that it is a copy of.
    pub(crate) const fn id(&self) -> PartitionId {
        PartitionId {
            topic: self.topic,
            index: self.partition.index,
        }
    }
}

/// What a copy holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Copied {
    /// Its first offset.
    pub(crate) start: Offset,
    /// One past its last record.
    pub(crate) end: Offset,
    /// The epoch of that record.
    pub(crate) last_epoch: Option<LeaderEpoch>,
}

/// A copy that has changed since the last request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Moved {
    /// Its place in the list that began the session.
    pub(crate) place: u32,
    pub(crate) extent: Copied,
}

/// What comes next for one of them.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Followed {
    /// Its place in the list that began the session.
    pub(crate) place: u32,
    /// The first offset that the leader keeps.
    pub(crate) start: Offset,
    /// One past the last committed record.
    pub(crate) committed: Offset,
    pub(crate) next: Next,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Next {
    /// 0: these follow.
    Batches(Vec<Batch>),
    /// 1: the logs part here or before, where the leader's last record is of this epoch.
    Parts { end: Offset, epoch: LeaderEpoch },
    /// 2: the leader keeps nothing that the copy has; it begins again here.
    Begins { at: Offset },
}

impl Copied {
    pub(crate) const fn tip(&self) -> Tip {
        Tip {
            end: self.end,
            epoch: self.last_epoch,
        }
    }
}

impl Followed {
    /// About how many bytes it takes.
    pub(crate) fn bytes(&self) -> usize {
        match &self.next {
            Next::Batches(batches) => bytes_of(batches),
            _ => 0,
        }
    }
}

impl Next {
    /// What a follower is told whose log does not fit.
    pub(crate) const fn of(joint: Joint) -> Option<Self> {
        match joint {
            Joint::Fits => None,
            Joint::Parts { end, epoch } => Some(Self::Parts { end, epoch }),
            Joint::Begins(at) => Some(Self::Begins { at }),
        }
    }
}

wire::coded! { Rpc:
    struct Session { lane, number }
    enum Lane { 0 => Live, 1 => CatchUp }
    struct Following { topic, partition, extent }
    struct Copied { start, end, last_epoch }
    struct Moved { place, extent }
    struct Followed { place, start, committed, next }
    enum Next { 0 => Batches(batches), 1 => Parts { end, epoch }, 2 => Begins { at } }
}
