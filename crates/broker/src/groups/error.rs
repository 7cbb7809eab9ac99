//! Converts the state machine's errors into [`GroupError`]s.

use ::groups::Error;
use model::limits::{
    COMMIT_METADATA_BYTES_MAX, GROUP_BYTES_MAX, GROUP_COMMITS_MAX, GROUP_MEMBER_BYTES_MAX,
    GROUP_MEMBERS_MAX, GROUP_TOPICS_PER_MEMBER_MAX, GROUPS_MAX,
};

use crate::error::GroupError;

/// Converts an error of a request about `group` and `consumer`.
pub(super) fn refused(error: &Error, group: &str, consumer: &str) -> GroupError {
    match error {
        Error::InvalidName(_) => GroupError::InvalidName,
        Error::UnknownMember => GroupError::NotMember(consumer.to_owned()),
        Error::IllegalGeneration
        | Error::RebalanceInProgress
        | Error::FencedInstance
        | Error::MemberIdRequired(_)
        | Error::NotOwner => GroupError::Rebalanced,
        Error::InvalidSessionTimeout => GroupError::SessionTimeout,
        Error::GroupNotEmpty => GroupError::NotEmpty,
        Error::GroupNotFound => GroupError::Unknown(group.to_owned()),
        Error::NotPersisted => GroupError::NotDurable(error.to_string()),
        Error::InconsistentProtocol => GroupError::Limit(error.to_string()),
        Error::GroupFull
        | Error::TooManyGroups
        | Error::TooLarge
        | Error::MetadataTooLarge
        | Error::TooManyCommits => GroupError::Limit(limit_message(error)),
    }
}

/// Returns a message that names the exceeded limit and the remedy.
fn limit_message(error: &Error) -> String {
    match error {
        Error::GroupFull => format!(
            "a group has at most {GROUP_MEMBERS_MAX} members, and {GROUP_BYTES_MAX} bytes of subscriptions; use several groups"
        ),
        Error::TooManyGroups => format!(
            "a node coordinates at most {GROUPS_MAX} groups; delete those that are no longer needed"
        ),
        Error::TooLarge => format!(
            "a member subscribes to at most {GROUP_TOPICS_PER_MEMBER_MAX} topics, with {GROUP_MEMBER_BYTES_MAX} bytes of names; use several members"
        ),
        Error::MetadataTooLarge => {
            format!(
                "the note of a commit has at most {COMMIT_METADATA_BYTES_MAX} bytes; shorten it"
            )
        }
        Error::TooManyCommits => format!(
            "a group keeps commits of at most {GROUP_COMMITS_MAX} partitions; use several groups"
        ),
        other => other.to_string(),
    }
}

/// Returns the error for a request whose coordinator stopped before responding.
pub(super) fn stopping() -> GroupError {
    let why = "it is stopping, or another node coordinates the group by now";
    GroupError::CoordinatorUnavailable(why.to_owned())
}
