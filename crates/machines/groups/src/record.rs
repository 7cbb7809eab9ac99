//! The records of the internal topic, in which the coordinator persists its state.
//!
//! The topic is compacted: only the last record of each key counts, and a record without a value is a tombstone. All
//! numbers are big-endian. `text` and `bytes` are a `u32` length and that many bytes; `option` is a byte 0, or a byte 1
//! and the value; `list` is a `u32` count and the items.
//!
//! ```text
//! key of a commit      01 · group: text · topic: 16 bytes · partition: u32
//! key of a membership  02 · group: text
//! key of a staged one  04 · group: text · producer id: u64 · serial: u64 · topic: 16 bytes · partition: u32
//! key of a reconciler  05 · group: text · member id: text
//! key of a timing      06 · group: text · u8 (0 session timeout, 1 heartbeat interval)
//!
//! commit      01 · offset: u64 · leader epoch: option u32 · metadata: text
//! membership  01 · generation: u32 · assigner: u8 (0 none yet, 1 a leader, 2 the coordinator,
//!               3 the coordinator with reconciling members)
//!             · protocol type: text · protocol: option text · leader: option text
//!             · members: list of member
//! member      id: text · instance: option text · client: text · host: text
//!             · session timeout, rebalance timeout: u32 milliseconds
//!             · kind: u8 (1 by client, 2 by server)
//!             · protocol type: text                                  only of kind 1
//!             · protocols: list of (name: text, metadata: bytes)     only of kind 1
//!             · topics: list of text
//!             · assignment: u8 (0 none, 1 opaque: bytes, 2 partitions: list of share)
//! share       topic: 16 bytes · partitions: list of u32
//! timing      01 · u32 milliseconds
//! reconciler  01 · instance: option text · client: text · host: text · rack: option text
//!             · session timeout, rebalance timeout: u32 milliseconds
//!             · names: list of text · pattern: option of (text, matches: list of text)
//!             · assignor: option u8 (0 uniform, 1 range) · epoch, previous epoch: u32 · away: u8
//!             · held: list of (topic: 16 bytes, partition: u32, since epoch: u32, revoked: u8)
//!             · target: list of share
//! ```
//!
//! A *staged one* is a commit in an open transaction, and has the same value as a commit. A *reconciler* is a
//! [`ReconcilingMember`].
//!
//! The first byte of a value is its version. Decoding rejects unknown versions and trailing bytes.

mod codec;

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use model::PartitionId;
use wire::codec::DecodeError;

use crate::{
    Assignment, Commit, GroupName, InstanceId, MemberId, MemberSubscription, ReconcilingMember,
    TimingSetting, Transaction,
};

/// A record of the internal topic. A `value` of `None` is a tombstone.
#[derive(Debug, Clone, PartialEq)]
pub enum StateRecord {
    Commit {
        group: GroupName,
        partition: PartitionId,
        value: Option<Commit>,
    },
    /// A staged commit, which takes effect only if its transaction commits.
    Staged {
        group: GroupName,
        transaction: Transaction,
        partition: PartitionId,
        value: Option<Commit>,
    },
    Timing {
        group: GroupName,
        timing: TimingSetting,
        value: Option<Duration>,
    },
    Member {
        group: GroupName,
        member: MemberId,
        value: Option<Arc<ReconcilingMember>>,
    },
    /// The group's generation and its non-reconciling members, as of its last rebalance.
    Membership {
        group: GroupName,
        value: Option<Arc<Membership>>,
    },
}

impl StateRecord {
    pub const fn group(&self) -> &GroupName {
        match self {
            Self::Commit { group, .. }
            | Self::Staged { group, .. }
            | Self::Timing { group, .. }
            | Self::Member { group, .. }
            | Self::Membership { group, .. } => group,
        }
    }

    /// Returns the members that the record stores.
    pub fn members(&self) -> Vec<&MemberId> {
        match self {
            Self::Member { member, .. } => [member].into(),
            Self::Membership {
                value: Some(membership),
                ..
            } => membership.members.iter().map(|it| &it.member).collect(),
            _ => Vec::new(),
        }
    }

    pub fn key(&self) -> Bytes {
        codec::key(self)
    }

    /// Encodes the record's value. Returns `None` for a tombstone.
    pub fn value(&self) -> Option<Bytes> {
        codec::value(self)
    }

    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, DecodeError> {
        codec::record(key, value)
    }
}

/// A group's persisted generation, members and assignment.
#[derive(Debug, Clone, PartialEq)]
pub struct Membership {
    pub generation: u32,
    pub assigner: AssignmentSource,
    pub protocol_type: Arc<str>,
    pub protocol: Option<Arc<str>>,
    pub leader: Option<MemberId>,
    /// Ordered by member id.
    pub members: Vec<StoredMember>,
}

/// The party that assigned the partitions of a generation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AssignmentSource {
    /// The leader's assignment is still pending.
    None,
    Leader,
    Coordinator,
    /// The coordinator, in a group with reconciling members. This value is kept while the group is empty.
    Reconciler,
}

#[derive(Debug, Clone, PartialEq)]
pub struct StoredMember {
    pub member: MemberId,
    pub instance: Option<InstanceId>,
    pub client: Arc<str>,
    pub host: Arc<str>,
    pub session_timeout: Duration,
    pub rebalance_timeout: Duration,
    pub subscription: MemberSubscription,
    pub assignment: Assignment,
}
