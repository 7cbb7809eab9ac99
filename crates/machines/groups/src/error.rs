//! The errors of group requests.

use thiserror::Error;

use crate::{MemberId, NameError};

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Error {
    #[error("{0}")]
    InvalidName(#[from] NameError),
    /// The member never joined, has left, or its session has expired. The client must rejoin without a member id.
    #[error("the group has no such member")]
    UnknownMember,
    /// The request's generation is not the current one. The client must rejoin.
    #[error("the generation is not the group's")]
    IllegalGeneration,
    /// The client must rejoin with its member id.
    #[error("the group is rebalancing")]
    RebalanceInProgress,
    /// Another process has joined with this instance id. The client must stop.
    #[error("another process has taken this instance id")]
    FencedInstance,
    /// A reconciling member sent a heartbeat with the wrong member epoch. The member must give up its partitions and
    /// rejoin.
    #[error("the member's epoch is not the one that the group has for it")]
    FencedMemberEpoch,
    /// A reconciling member sent a commit with an epoch that is not valid for the partition, such as one from before it
    /// received the partition. The member may retry with its current epoch.
    #[error("the epoch of the commit is stale")]
    StaleMemberEpoch,
    #[error(
        "a running member has this instance id; stop it, or wait until its session has expired"
    )]
    UnreleasedInstance,
    /// The member shares no assignment protocol with the rest of the group.
    #[error("no assignment protocol is common to all members")]
    InconsistentProtocol,
    #[error("the session timeout is out of bounds")]
    InvalidSessionTimeout,
    #[error("the group is full")]
    GroupFull,
    #[error("the node has as many groups as it may")]
    TooManyGroups,
    #[error("a subscription or assignment is over its limit")]
    TooLarge,
    /// The client must rejoin with this member id, which is reserved for one session timeout.
    #[error("join again under the member id {0}")]
    MemberIdRequired(MemberId),
    /// A group with members cannot be deleted, and accepts no commits from non-members.
    #[error("the group has members")]
    GroupNotEmpty,
    #[error("there is no such group")]
    GroupNotFound,
    /// The partition belongs to another member in this generation. Reported per partition.
    #[error("the partition is assigned to another member")]
    NotOwner,
    /// Reported per partition of a commit.
    #[error("the metadata of a commit is too long")]
    MetadataTooLarge,
    /// The group has reached its limit on partitions with commits. Reported per partition.
    #[error("the group has as many commits as it may")]
    TooManyCommits,
    #[error("the node's memory for groups is full")]
    OutOfMemory,
    /// The write failed. The change may or may not survive a restart.
    #[error("the change could not be stored")]
    NotPersisted,
}
