//! The messages between a group's coordinator and the nodes that its clients connect to.

pub mod classic;
pub mod multi_topic;
pub mod queues;
pub mod share;
pub mod staged;
pub mod survey;

use std::time::Duration;

use broker_api::error::{GroupError, Outage};
use broker_api::{
    Assignment, CursorCommit, GroupDescription, GroupJoinRequest, GroupPollRequest,
    GroupPollResponse, GroupReset, MemberOptions, PartitionOutage, ReadStart,
};
use broker_remote::codec::RpcFormat;
use model::limits::{POLL_TIMEOUT_MAX, SESSION_TIMEOUT_MAX};
use model::{Timestamp, TopicName};
use wire::cursor::Cursor;

use self::classic::{ClassicRequest, ClassicResponse};
use self::multi_topic::{Patterns, TopicsCommit, TopicsPollRequest, TopicsPollResponse};
use self::queues::{QueueRequest, QueueResponse};
use self::share::{ShareRequest, ShareResponse};
use self::staged::TransactionRequest;

/// The recent activity of one consumer on one node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ActivityReport {
    /// The consumer's name, or the member id of a Kafka client. Empty for commits by a client that has not joined the
    /// group.
    pub consumer: String,
    pub client: Option<String>,
    /// The time of the last request.
    pub heard: Timestamp,
    pub committed: Option<Timestamp>,
}

/// A group operation of the API, forwarded to the coordinator.
#[derive(Debug, Clone, PartialEq)]
pub enum GroupRequest {
    Subscribe(GroupJoinRequest),
    Unsubscribe {
        group: String,
        consumer: String,
    },
    Poll(GroupPollRequest),
    Commit(CursorCommit),
    Describe {
        group: String,
    },
    Reset {
        group: String,
        topic: TopicName,
        start: ReadStart,
    },
    Delete {
        group: String,
    },
    /// A poll that continues after the given cursor instead of after the group's commits. The cursor applies only to
    /// the partitions that the member still owns.
    PollAfter(GroupPollRequest, Cursor),
    /// A poll with options that the other two poll variants cannot carry. Supported from inter-node protocol version 10
    /// on.
    PollWith(GroupPollRequest, MemberOptions),
    /// This variant and the next are supported from inter-node protocol version 14 on.
    PollTopics(Box<TopicsPollRequest>),
    CommitTopics(TopicsCommit),
    /// Supported from inter-node protocol version 13 on.
    Classic(Box<ClassicRequest>),
    Transaction(Box<TransactionRequest>),
    /// Supported from inter-node protocol version 14 on.
    Queue(Box<QueueRequest>),
    /// A reset with options that `Reset` cannot carry. Supported from inter-node protocol version 17 on.
    ResetWith(Box<GroupReset>),
    /// Supported from inter-node protocol version 19 on.
    Share(Box<ShareRequest>),
    /// Like `Subscribe`, but also subscribes to these patterns. This variant and the next are supported from inter-node
    /// protocol version 21 on.
    SubscribeToPatterns(GroupJoinRequest, Box<Patterns>),
    PollPatterns(Box<TopicsPollRequest>, Box<Patterns>),
}

#[derive(Debug, Clone, PartialEq)]
pub enum GroupResponse {
    Done,
    Assigned(Assignment),
    /// The encoding of a poll response omits its unavailable partitions.
    Polled(GroupPollResponse),
    /// A poll response and its unavailable partitions. Known from protocol version 22 on.
    PolledInPart(Box<GroupPollResponse>, Vec<PartitionOutage>),
    TopicsPolled(Box<TopicsPollResponse>),
    Described(GroupDescription),
    Classic(Box<ClassicResponse>),
    Queue(Box<QueueResponse>),
    Share(Box<ShareResponse>),
}

impl GroupRequest {
    /// Converts the shorter variants that release 0.3.0 sends to their current equivalents.
    pub fn in_full(self) -> Self {
        match self {
            Self::Poll(poll) => Self::PollWith(poll, MemberOptions::default()),
            Self::PollAfter(poll, after) => Self::PollWith(poll, Some(after).into()),
            Self::Reset {
                group,
                topic,
                start,
            } => Self::ResetWith(Box::new(GroupReset::new(&group, &topic, start))),
            other => other,
        }
    }

    pub fn group(&self) -> &str {
        match self {
            Self::ResetWith(reset) => &reset.group,
            Self::Subscribe(subscribe) | Self::SubscribeToPatterns(subscribe, _) => {
                &subscribe.group
            }
            Self::Poll(poll) | Self::PollAfter(poll, _) | Self::PollWith(poll, _) => &poll.group,
            Self::Commit(commit) => &commit.group,
            Self::PollTopics(poll) | Self::PollPatterns(poll, _) => &poll.group,
            Self::CommitTopics(commit) => &commit.group,
            Self::Classic(request) => request.group().as_str(),
            Self::Queue(request) => request.group(),
            Self::Share(request) => request.group(),
            Self::Transaction(request) => request.group(),
            Self::Unsubscribe { group, .. }
            | Self::Describe { group }
            | Self::Reset { group, .. }
            | Self::Delete { group } => group,
        }
    }

    pub fn may_create_group(&self) -> bool {
        match self {
            Self::Subscribe(_) | Self::Poll(_) | Self::PollAfter(..) | Self::PollWith(..) => true,
            // These requests need a coordinator even if the group does not exist, because only a coordinator can return
            // their precise errors.
            Self::Classic(_) | Self::Transaction(_) => true,
            // `Answer` is included because a fallback coordinator may have issued its leases.
            Self::Queue(request) => matches!(
                **request,
                QueueRequest::Take(..) | QueueRequest::Create(_) | QueueRequest::Answer(_)
            ),
            Self::Share(request) => request.may_create_group(),
            // Only a commit by a non-member can create the group. If the group does not exist, it has no members.
            Self::Commit(commit) => commit.consumer.is_none(),
            Self::CommitTopics(commit) => commit.consumer.is_none(),
            Self::PollTopics(_) | Self::PollPatterns(..) | Self::SubscribeToPatterns(..) => true,
            _ => false,
        }
    }

    /// Returns true if the request removes a member or group, so that "not found" on a retry means success.
    pub const fn is_removal(&self) -> bool {
        matches!(self, Self::Unsubscribe { .. } | Self::Delete { .. })
    }

    /// Returns false if the request must not be retried transparently, because its sender has to learn that a response
    /// may have been lost.
    pub fn may_be_retried(&self) -> bool {
        // A reconciling member reports all its partitions after a failed heartbeat. If the heartbeat were retried
        // transparently, the member would not see the failure, and would never give up a partition whose assignment it
        // did not receive.
        !matches!(self, Self::Classic(request) if matches!(**request, ClassicRequest::Reconcile(_)))
    }

    /// Returns the error for this request in a cluster that has no groups yet.
    pub fn error_without_groups(&self) -> GroupError {
        match self {
            Self::Unsubscribe { consumer, .. }
            | Self::Commit(CursorCommit {
                consumer: Some(consumer),
                ..
            })
            | Self::CommitTopics(TopicsCommit {
                consumer: Some(consumer),
                ..
            }) => GroupError::NotMember {
                consumer: consumer.clone(),
            },
            _ => GroupError::Unknown {
                group: self.group().to_owned(),
            },
        }
    }

    /// Adjusts the request for a retry, after an attempt that took `waited`.
    pub fn prepare_retry(&mut self, waited: Duration) {
        match self {
            Self::Poll(poll) | Self::PollAfter(poll, _) | Self::PollWith(poll, _) => {
                poll.wait = poll.wait.saturating_sub(waited);
            }
            Self::PollTopics(poll) | Self::PollPatterns(poll, _) => {
                poll.wait = poll.wait.saturating_sub(waited);
            }
            Self::Share(request) => request.prepare_retry(waited),
            Self::Queue(request) => {
                if let QueueRequest::Take(take, id) = &mut **request {
                    take.wait = take.wait.saturating_sub(waited);
                    id.retries += 1;
                }
            }
            _ => {}
        }
    }

    /// Returns the time that the coordinator may legitimately hold the request.
    pub fn wait(&self) -> Duration {
        match self {
            Self::Poll(poll) | Self::PollAfter(poll, _) | Self::PollWith(poll, _) => {
                poll.wait.min(POLL_TIMEOUT_MAX)
            }
            Self::PollTopics(poll) | Self::PollPatterns(poll, _) => poll.wait.min(POLL_TIMEOUT_MAX),
            // The other members have this long to rejoin.
            Self::Subscribe(subscribe) | Self::SubscribeToPatterns(subscribe, _) => {
                subscribe.session_timeout.min(SESSION_TIMEOUT_MAX)
            }
            Self::Classic(request) => request.wait(),
            Self::Share(request) => request.wait(),
            Self::Queue(request) if let QueueRequest::Take(take, _) = &**request => {
                take.wait.min(POLL_TIMEOUT_MAX)
            }
            _ => Duration::ZERO,
        }
    }
}

impl GroupResponse {
    pub fn done(self) -> Result<(), GroupError> {
        match self {
            Self::Done => Ok(()),
            _ => Err(wrong_response()),
        }
    }

    pub fn assigned(self) -> Result<Assignment, GroupError> {
        match self {
            Self::Assigned(assignment) => Ok(assignment),
            _ => Err(wrong_response()),
        }
    }

    pub fn polled(self) -> Result<GroupPollResponse, GroupError> {
        match self {
            Self::Polled(polled) => Ok(polled),
            Self::PolledInPart(mut response, unavailable) => {
                response.polled.unavailable = unavailable;
                Ok(*response)
            }
            _ => Err(wrong_response()),
        }
    }

    pub fn topics_polled(self) -> Result<TopicsPollResponse, GroupError> {
        match self {
            Self::TopicsPolled(polled) => Ok(*polled),
            _ => Err(wrong_response()),
        }
    }

    pub fn described(self) -> Result<GroupDescription, GroupError> {
        match self {
            Self::Described(description) => Ok(description),
            _ => Err(wrong_response()),
        }
    }
}

pub const fn wrong_response() -> GroupError {
    GroupError::CoordinatorUnavailable(Outage::UnexpectedGroupResponse)
}

wire::coded! { RpcFormat:
    struct ActivityReport { consumer, client, heard, committed }
    enum GroupRequest {
        1 => Subscribe(subscribe),
        2 => Unsubscribe { group, consumer },
        3 => Poll(poll),
        4 => Commit(commit),
        5 => Describe { group },
        6 => Reset { group, topic, start },
        7 => Delete { group },
        8 => PollAfter(poll, after),
        9 => PollWith(poll, options),
        130 => PollTopics(poll),
        131 => CommitTopics(commit),
        98 => Classic(request),
        100 => Queue(request),
        160 => ResetWith(reset),
        180 => Transaction(request),
        200 => Share(request),
        210 => SubscribeToPatterns(subscribe, patterns),
        211 => PollPatterns(poll, patterns),
    }
    enum GroupResponse {
        1 => Done,
        2 => Assigned(assignment),
        3 => Polled(polled),
        130 => TopicsPolled(polled),
        4 => Described(description),
        98 => Classic(response),
        100 => Queue(response),
        200 => Share(response),
        220 => PolledInPart(polled, unavailable),
    }
}
