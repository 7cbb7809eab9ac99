//! What the coordinator's refusals mean to a caller of the broker.

use ::groups::Error;

use crate::error::{GroupError, Limit, Outage};

/// `group` and `consumer` are who was spoken of.
pub(super) fn refused(error: &Error, group: &str, consumer: &str) -> GroupError {
    match error {
        Error::InvalidName(_) => GroupError::InvalidName,
        Error::UnknownMember => GroupError::NotMember {
            consumer: consumer.to_owned(),
        },
        Error::IllegalGeneration
        | Error::RebalanceInProgress
        | Error::FencedInstance
        | Error::MemberIdRequired(_)
        | Error::NotOwner => GroupError::Rebalanced,
        Error::InvalidSessionTimeout => GroupError::SessionTimeout,
        Error::GroupNotEmpty => GroupError::NotEmpty,
        Error::GroupNotFound => GroupError::Unknown {
            group: group.to_owned(),
        },
        Error::NotPersisted => GroupError::NotDurable(Outage::CommitNotStored),
        Error::InconsistentProtocol => GroupError::Limit(Limit::AssignmentProtocols),
        Error::GroupFull => GroupError::Limit(Limit::GroupMembers),
        Error::TooManyGroups => GroupError::Limit(Limit::Groups),
        Error::TooLarge => GroupError::Limit(Limit::MemberTopics),
        Error::MetadataTooLarge => GroupError::Limit(Limit::CommitMetadata),
        Error::TooManyCommits => GroupError::Limit(Limit::GroupCommits),
    }
}

/// The coordinator was stopped before there was an answer.
pub(super) const fn stopping() -> GroupError {
    GroupError::CoordinatorUnavailable(Outage::CoordinatorStopped)
}
