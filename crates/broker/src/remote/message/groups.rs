//! What is said about one group.

use std::time::Duration;

use model::limits::{POLL_TIMEOUT_MAX, SESSION_TIMEOUT_MAX};
use model::{Timestamp, TopicName};
use wire::cursor::Cursor;

use crate::api::{
    Assignment, Commit, GroupDescription, GroupPoll, GroupPolled, GroupSubscribe, MemberOptions,
    Start,
};
use crate::error::{GroupError, Outage};
use crate::remote::codec::Rpc;

/// What a node has heard of one consumer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Visit {
    /// Its name; empty for commits to a group without members.
    pub(crate) consumer: String,
    /// Where its connection comes from.
    pub(crate) client: Option<String>,
    /// When it was last heard.
    pub(crate) heard: Timestamp,
    /// When it last committed something.
    pub(crate) committed: Option<Timestamp>,
}

/// What is asked of a group's coordinator: the calls of the API, whole.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum GroupAsk {
    /// 1
    Subscribe(GroupSubscribe),
    /// 2
    Unsubscribe { group: String, consumer: String },
    /// 3
    Poll(GroupPoll),
    /// 4
    Commit(Commit),
    /// 5
    Describe { group: String },
    /// 6
    Reset {
        group: String,
        topic: TopicName,
        start: Start,
    },
    /// 7
    Delete { group: String },
    /// 8: a poll that reads on after this place instead of the group's commits, where the member still holds the
    /// partition.
    PollAfter(GroupPoll, Cursor),
    /// 9, from version 10 on: a poll with options that the other two cannot carry.
    PollWith(GroupPoll, MemberOptions),
}

/// What a coordinator answers.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum GroupAnswer {
    /// 1
    Done,
    /// 2
    Assigned(Assignment),
    /// 3
    Polled(GroupPolled),
    /// 4
    Described(GroupDescription),
}

impl GroupAsk {
    /// Returns the oldest form of a poll that carries these options.
    pub(crate) fn poll(poll: GroupPoll, options: MemberOptions) -> Self {
        match options {
            MemberOptions {
                after,
                prefer: None,
                never_commits: false,
                max_uncommitted: None,
            } => match after {
                Some(after) => Self::PollAfter(poll, after),
                None => Self::Poll(poll),
            },
            options => Self::PollWith(poll, options),
        }
    }

    /// The group that is spoken of.
    pub(crate) fn group(&self) -> &str {
        match self {
            Self::Subscribe(subscribe) => &subscribe.group,
            Self::Poll(poll) | Self::PollAfter(poll, _) | Self::PollWith(poll, _) => &poll.group,
            Self::Commit(commit) => &commit.group,
            Self::Unsubscribe { group, .. }
            | Self::Describe { group }
            | Self::Reset { group, .. }
            | Self::Delete { group } => group,
        }
    }

    /// Whether it may make the group.
    pub(crate) const fn makes_group(&self) -> bool {
        match self {
            Self::Subscribe(_) | Self::Poll(_) | Self::PollAfter(..) | Self::PollWith(..) => true,
            // A member has made it before.
            Self::Commit(commit) => commit.consumer.is_none(),
            _ => false,
        }
    }

    /// Whether it ends something, so that a second try finds nothing more to do.
    pub(crate) const fn ends_something(&self) -> bool {
        matches!(self, Self::Unsubscribe { .. } | Self::Delete { .. })
    }

    /// The answer while there is no group at all.
    pub(crate) fn of_no_group(&self) -> GroupError {
        match self {
            Self::Unsubscribe { consumer, .. } => GroupError::NotMember {
                consumer: consumer.clone(),
            },
            Self::Commit(commit) if let Some(consumer) = &commit.consumer => {
                GroupError::NotMember {
                    consumer: consumer.clone(),
                }
            }
            _ => GroupError::Unknown {
                group: self.group().to_owned(),
            },
        }
    }

    /// How long the answer may take by its nature.
    pub(crate) fn wait(&self) -> Duration {
        match self {
            Self::Poll(poll) | Self::PollAfter(poll, _) | Self::PollWith(poll, _) => {
                poll.wait.min(POLL_TIMEOUT_MAX)
            }
            // The other members have as long to join again.
            Self::Subscribe(subscribe) => subscribe.session_timeout.min(SESSION_TIMEOUT_MAX),
            _ => Duration::ZERO,
        }
    }
}

impl GroupAnswer {
    pub(crate) fn done(self) -> Result<(), GroupError> {
        match self {
            Self::Done => Ok(()),
            _ => Err(wrong_answer()),
        }
    }

    pub(crate) fn assigned(self) -> Result<Assignment, GroupError> {
        match self {
            Self::Assigned(assignment) => Ok(assignment),
            _ => Err(wrong_answer()),
        }
    }

    pub(crate) fn polled(self) -> Result<GroupPolled, GroupError> {
        match self {
            Self::Polled(polled) => Ok(polled),
            _ => Err(wrong_answer()),
        }
    }

    pub(crate) fn described(self) -> Result<GroupDescription, GroupError> {
        match self {
            Self::Described(description) => Ok(description),
            _ => Err(wrong_answer()),
        }
    }
}

const fn wrong_answer() -> GroupError {
    GroupError::CoordinatorUnavailable(Outage::UnexpectedGroupResponse)
}

wire::coded! { Rpc:
    enum GroupAsk {
        1 => Subscribe(subscribe),
        2 => Unsubscribe { group, consumer },
        3 => Poll(poll),
        4 => Commit(commit),
        5 => Describe { group },
        6 => Reset { group, topic, start },
        7 => Delete { group },
        8 => PollAfter(poll, after),
        9 => PollWith(poll, options),
    }
    enum GroupAnswer {
        1 => Done,
        2 => Assigned(assignment),
        3 => Polled(polled),
        4 => Described(description),
    }
}
