//! The four kinds of poll behind a subscription: of one topic or several, with or without a group.

use std::time::Duration;

use broker::{
    GroupError, GroupPollRequest, KeyFilter, MemberOptions, MultiGroupPollRequest,
    MultiPollRequest, MultiReadStart, PollRequest, ReadStart, TopicSelection,
};
use model::TopicName;

use super::MemberSettings;
use super::page::{Page, Position};
use crate::{Door, ReadOptions};

/// The template for each poll, without the position, the record limit and the wait. The less common variants are boxed,
/// to keep idle streams small.
#[derive(Debug)]
pub(super) enum PollTemplate {
    Topic(PollRequest, ReadOptions),
    Topics(Box<MultiPollRequest>),
    GroupTopic(Box<GroupPollRequest>, MemberOptions),
    GroupTopics(Box<MultiGroupPollRequest>),
}

impl PollTemplate {
    pub(super) fn member(topics: TopicSelection, member: MemberSettings) -> Self {
        match topics {
            TopicSelection::One(topic) => {
                let poll = GroupPollRequest {
                    group: member.group,
                    consumer: member.consumer,
                    topic,
                    done: None,
                    start: member.start,
                    auto_commit: false,
                    max_records: 0,
                    wait: Duration::ZERO,
                    session_timeout: member.session_timeout,
                };
                Self::GroupTopic(Box::new(poll), member.options)
            }
            TopicSelection::Several(topics) => Self::GroupTopics(Box::new(MultiGroupPollRequest {
                group: member.group,
                consumer: member.consumer,
                topics,
                done: None,
                after: None,
                start: member.start,
                auto_commit: false,
                never_commits: member.options.never_commits,
                max_uncommitted: member.options.max_uncommitted,
                prefer: member.options.prefer,
                max_records: 0,
                wait: Duration::ZERO,
                session_timeout: member.session_timeout,
            })),
        }
    }

    pub(super) fn only_topic(&self) -> Option<&TopicName> {
        match self {
            Self::Topic(poll, _) => Some(&poll.topic),
            Self::GroupTopic(poll, _) => Some(&poll.topic),
            Self::Topics(_) | Self::GroupTopics(_) => None,
        }
    }

    /// Returns the group member's session timeout, or `None` without a group.
    pub(super) fn session_timeout(&self) -> Option<Duration> {
        match self {
            Self::Topic(..) | Self::Topics(_) => None,
            Self::GroupTopic(poll, _) => Some(poll.session_timeout),
            Self::GroupTopics(poll) => Some(poll.session_timeout),
        }
    }

    pub(super) async fn poll(
        &self,
        door: &Door,
        after: &Position,
        filter: Option<&KeyFilter>,
        max_records: usize,
        wait: Duration,
    ) -> Result<Page, GroupError> {
        let client = door.client();
        let polled = match self {
            Self::Topic(poll, options) => {
                let poll = PollRequest {
                    topic: poll.topic.clone(),
                    partitions: poll.partitions.clone(),
                    start: after
                        .of_topic()
                        .map_or(ReadStart::Earliest, ReadStart::Cursor),
                    max_records,
                    wait,
                };
                let polled = match filter {
                    Some(filter) => door.poll_filtered(poll, *options, filter),
                    None => client.poll(options.request(door, poll)),
                };
                return Ok(Page::of_topic(polled.await?, None));
            }
            Self::GroupTopic(poll, options) => {
                let poll = GroupPollRequest {
                    max_records,
                    wait,
                    ..GroupPollRequest::clone(poll)
                };
                let after = after.of_topic();
                let polled = client.group_poll(poll, MemberOptions { after, ..*options });
                let response = polled.await?;
                return Ok(Page::of_topic(response.polled, Some(response.assignment)));
            }
            Self::Topics(poll) => {
                let poll = MultiPollRequest {
                    start: (after.of_topics()).map_or(
                        MultiReadStart::At(ReadStart::Earliest),
                        MultiReadStart::After,
                    ),
                    max_records,
                    wait,
                    ..MultiPollRequest::clone(poll)
                };
                match filter {
                    Some(filter) => door.poll_topics_filtered(poll, filter),
                    None => client.poll_topics(poll),
                }
            }
            Self::GroupTopics(poll) => client.group_poll_topics(MultiGroupPollRequest {
                after: after.of_topics(),
                max_records,
                wait,
                ..MultiGroupPollRequest::clone(poll)
            }),
        };

        polled.await.map(Page::of_topics)
    }
}
