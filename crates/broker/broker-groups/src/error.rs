//! Converts the state machine's errors into [`GroupError`]s.

use broker_api::error::{GroupError, LimitExceeded, Outage, QueueError};
use broker_partitions::node::tenants::current_tenant;
use groups::Error;
use quota::Quota;

pub(super) fn refused(error: &Error, group: &str, consumer: &str) -> GroupError {
    match error {
        Error::InvalidName(_) => GroupError::InvalidName,
        Error::UnknownMember => GroupError::NotMember {
            consumer: consumer.to_owned(),
        },
        Error::IllegalGeneration
        | Error::RebalanceInProgress
        | Error::FencedInstance
        | Error::FencedMemberEpoch
        | Error::StaleMemberEpoch
        | Error::UnreleasedInstance
        | Error::MemberIdRequired(_)
        | Error::NotOwner => GroupError::Rebalanced,
        Error::InvalidSessionTimeout => GroupError::SessionTimeout,
        Error::GroupNotEmpty => GroupError::NotEmpty,
        Error::GroupNotFound => GroupError::Unknown {
            group: group.to_owned(),
        },
        Error::NotPersisted => GroupError::NotDurable(Outage::CommitNotStored),
        Error::InconsistentProtocol => GroupError::Limit(LimitExceeded::AssignmentProtocols),
        Error::GroupFull => GroupError::Limit(LimitExceeded::GroupMembers),
        Error::TooManyGroups => match current_tenant().check_quota(Quota::Groups, 1) {
            Err(shortage) => GroupError::Quota(shortage.to_string()),
            Ok(()) => GroupError::Limit(LimitExceeded::Groups),
        },
        Error::OutOfMemory => GroupError::Limit(LimitExceeded::GroupMemory),
        Error::TooLarge => GroupError::Limit(LimitExceeded::MemberTopics),
        Error::MetadataTooLarge => GroupError::Limit(LimitExceeded::CommitMetadata),
        Error::TooManyCommits => GroupError::Limit(LimitExceeded::GroupCommits),
    }
}

/// Returns true if the error means that the coordinator could not serve or persist the request, so that a retry at the
/// next coordinator may succeed.
pub(super) const fn is_failover(error: &GroupError) -> bool {
    use GroupError::{CoordinatorUnavailable, NotDurable, Queue};
    matches!(
        error,
        CoordinatorUnavailable(_) | NotDurable(_) | Queue(QueueError::NotStored)
    )
}

/// Returns the error for a request whose coordinator stopped before responding.
pub(super) const fn stopping() -> GroupError {
    GroupError::CoordinatorUnavailable(Outage::CoordinatorStopped)
}
