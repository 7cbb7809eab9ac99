//! Polls one topic or several as a member of a group, on the group's coordinator.
//!
//! ```text
//! commit `done` ─► join ─► plan: claim and position each topic ─► read, while sending heartbeats ─► deliver
//!                   ▲──────────────────── a rebalance or a handover ──────────┘
//! ```
//!
//! After a rebalance or a handover, the poll stops waiting for records, and returns at once with the new assignment.

mod join;
mod missed_end;
mod plan;
mod read;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{FetchError, GroupError};
use broker_api::{
    Assignment, GroupPollRequest, GroupPollResponse, MemberOptions, Origin, PollResponse, ReadMode,
    ReadStart, deadline,
};
use broker_partitions::node::budget::ResponseMemory;
use broker_remote::version::VERSION_OF_CONDITIONS;
use model::TopicName;
use model::limits::HEARTBEAT_INTERVAL_MAX;
use tokio::time::Instant;
use wire::cursor::Cursor;

use self::join::JoinOutcome;
use super::Groups;
use super::commit::positions_of;
use super::coordinator::Coordinator;
use super::member::check_session_timeout;
use super::order::RequestOrder;
use super::slot::ConsumerSlot;
use crate::message::GroupResponse;
use crate::message::multi_topic::{Patterns, TopicsPage, TopicsPollRequest, TopicsPollResponse};

/// The parts of a poll that stay the same when the member rejoins.
struct MemberPoll<'a> {
    coordinator: &'a Arc<Coordinator>,
    slot: Arc<ConsumerSlot>,
    names: &'a [TopicName],
    after: &'a [Cursor],
    start: &'a ReadStart,
    /// The options that apply to every topic. Their `after` field is unused.
    options: &'a MemberOptions,
    max_records: usize,
    requested_session: Duration,
    /// The session timeout in effect. It exceeds `requested_session` if it was extended for a slow consumer.
    session: Duration,
    auto_commit: bool,
    deadline: Instant,
    /// The extra state of a poll of several topics; `None` in a poll of one topic. A poll of one topic fails if reading
    /// that topic fails, whereas a poll of several topics reports the failed ones as unavailable.
    several: Option<MultiTopicPoll<'a>>,
}

#[derive(Clone, Copy)]
struct MultiTopicPoll<'a> {
    request: &'a TopicsPollRequest,
    patterns: Option<&'a Patterns>,
    /// The earliest moment at which one of the group's members subscribed or polled. Topics that appeared later are
    /// read from their first record.
    origin: Origin,
}

enum PollOutcome {
    Read(MemberRead),
    /// The rebalance has outlasted the poll.
    Rebalancing,
    /// The member must join, but its patterns were matched against a catalog older than this revision.
    Outdated(u64),
}

struct MemberRead {
    page: TopicsPage,
    /// True if the member has finished a topic's logs from before a change of mode or partitions, and its cursor has
    /// moved on to the successor. Set only for a member that never commits.
    has_advanced: bool,
}

impl Groups {
    /// Answers a poll of one topic. Borrows the request, because the future would store an owned request twice while it
    /// waits.
    pub(crate) async fn answer_poll(
        &self,
        coordinator: &Arc<Coordinator>,
        request: &mut GroupPollRequest,
        options: &mut MemberOptions,
        order: Option<RequestOrder>,
        memory: &mut ResponseMemory,
    ) -> Result<GroupPollResponse, GroupError> {
        let until = deadline(request.wait);
        loop {
            let catalog = self.node.catalog();
            let topic = self.topics.by_name(&request.topic);
            let is_gone = || topic.as_ref().is_none_or(|topic| topic.is_deleted());
            let answer = {
                let answer =
                    pin!(self.poll_topic(coordinator, request, options, order, until, memory));
                let group = request.group.as_str();
                let consumer = request.consumer.as_str();
                coordinator
                    .watch_poll(group, consumer, &request.topic, answer)
                    .await
            };

            match answer {
                Err(GroupError::Fetch(FetchError::UnknownTopic(_)))
                    if self.topics.would_create(&request.topic) && is_gone() =>
                {
                    // The topic was deleted, so discard the request's cursors.
                    request.done = None;
                    options.after = None;
                    request.start = ReadStart::Earliest;
                }
                Err(GroupError::Fetch(error)) => {
                    let confirmed = self.read.confirm_range(&catalog, &request.topic, error);
                    return Err(Box::pin(confirmed).await.into());
                }
                // A member that never commits has finished the closed logs of a predecessor. Poll again, in the
                // successor's logs.
                Ok((GroupPollResponse { polled, .. }, true)) => {
                    request.done = None;
                    options.after = Some(polled.cursor);
                }
                answer => return answer.map(|(response, _)| response),
            }
        }
    }

    /// Chooses the response that also carries the unavailable partitions, if there are any and all nodes can decode it.
    pub(crate) fn poll_response(&self, mut response: GroupPollResponse) -> GroupResponse {
        if response.polled.unavailable.is_empty()
            || self
                .node
                .catalog()
                .has_node_older_than(VERSION_OF_CONDITIONS)
        {
            return GroupResponse::Polled(response);
        }

        let unavailable = std::mem::take(&mut response.polled.unavailable);
        GroupResponse::PolledInPart(Box::new(response), unavailable)
    }

    pub(crate) async fn answer_topics_poll(
        &self,
        coordinator: &Arc<Coordinator>,
        request: &TopicsPollRequest,
        patterns: Option<&Patterns>,
        order: Option<RequestOrder>,
        memory: &mut ResponseMemory,
    ) -> Result<GroupResponse, GroupError> {
        let answer = pin!(self.poll_topics(coordinator, request, patterns, order, memory));
        let answer = match request.names.first() {
            Some(name) => {
                coordinator
                    .watch_poll(
                        request.group.as_str(),
                        request.consumer.as_str(),
                        name,
                        answer,
                    )
                    .await
            }
            None => answer.await,
        };
        Ok(GroupResponse::TopicsPolled(Box::new(answer?)))
    }

    /// Returns the response, and whether its cursor has moved on from a finished predecessor of the topic to the
    /// successor.
    async fn poll_topic(
        &self,
        coordinator: &Arc<Coordinator>,
        request: &GroupPollRequest,
        options: &MemberOptions,
        order: Option<RequestOrder>,
        deadline: Instant,
        memory: &mut ResponseMemory,
    ) -> Result<(GroupPollResponse, bool), GroupError> {
        let (slot, session) = coordinator.begin_poll(
            &request.group,
            &request.consumer,
            order,
            request.session_timeout,
        )?;
        let prepared = self.prepare_poll(coordinator, &slot, request, session, deadline);
        if let Some(nothing) = Box::pin(prepared).await? {
            return Ok((nothing, false));
        }

        let poll = MemberPoll {
            // Store the slot only now, so that an invalid poll leaves no state behind.
            slot: coordinator.stored_slot(&slot)?,
            names: std::slice::from_ref(&request.topic),
            after: options.after.as_slice(),
            start: &request.start,
            max_records: request.max_records,
            requested_session: request.session_timeout,
            auto_commit: request.auto_commit,
            several: None,
            coordinator,
            options,
            session,
            deadline,
        };

        let PollOutcome::Read(MemberRead {
            mut page,
            has_advanced,
        }) = self.poll_as_member(&poll, memory).await?
        else {
            // The group is still rebalancing, so return no records. A member that sent a cursor in `after` gets the
            // same cursor back.
            let (topic, _) =
                Box::pin(self.topic_of_member(&poll, &request.topic, None, request.start.clone()))
                    .await?;
            let cursor = options
                .after
                .clone()
                .unwrap_or_else(|| Cursor::new(topic.id, []));
            let polled = PollResponse {
                cursor,
                ..PollResponse::before_topic()
            };
            return Ok((
                GroupPollResponse {
                    polled,
                    assignment: Assignment::default(),
                },
                false,
            ));
        };

        let (records, gaps) = page
            .topics
            .pop()
            .map(|it| (it.records, it.gaps))
            .unwrap_or_default();
        let polled = PollResponse {
            records,
            gaps,
            unavailable: page.unavailable.into_iter().map(|(_, it)| it).collect(),
            cursor: page
                .cursors
                .pop()
                .map_or_else(Cursor::awaiting, |(_, it)| it),
        };
        Ok((
            GroupPollResponse {
                polled,
                assignment: page.assignment,
            },
            has_advanced,
        ))
    }

    /// Waits for the topic to exist, and commits the `done` cursor. Returns an empty response if the topic is not
    /// created in time.
    async fn prepare_poll(
        &self,
        coordinator: &Arc<Coordinator>,
        slot: &Arc<ConsumerSlot>,
        request: &GroupPollRequest,
        session: Duration,
        deadline: Instant,
    ) -> Result<Option<GroupPollResponse>, GroupError> {
        if let Some(done) = &request.done {
            let known = self.topics.refresh_if_unknown(done.topic()).await;
            known.map_err(FetchError::from)?;
        }
        if self.topics.by_name(&request.topic).is_none()
            && let Some(nothing) = self
                .wait_for_topic(coordinator, slot, request, session, deadline)
                .await?
        {
            return Ok(Some(nothing));
        }
        self.read
            .link_to_read(&request.topic, &request.start, None, ReadMode::Subscribing)
            .await?;
        if let Some(done) = &request.done {
            let positions = positions_of(&*self.topic_of(done).await?, done);
            self.commit_done(coordinator, slot, positions).await?;
        }
        Ok(None)
    }

    async fn poll_topics(
        &self,
        coordinator: &Arc<Coordinator>,
        request: &TopicsPollRequest,
        patterns: Option<&Patterns>,
        order: Option<RequestOrder>,
        memory: &mut ResponseMemory,
    ) -> Result<TopicsPollResponse, GroupError> {
        let deadline = deadline(request.wait);
        let (initial_slot, session) = coordinator.begin_poll(
            &request.group,
            &request.consumer,
            order,
            request.session_timeout,
        )?;

        let done = self.positions_in(&request.done).await?;
        // A cursor without positions commits nothing, but still shows that the member is working.
        if !request.done.is_empty() {
            Box::pin(self.commit_done(coordinator, &initial_slot, done)).await?;
        }

        let slot = coordinator.stored_slot(&initial_slot)?;
        let origin = request.origin.unwrap_or_else(|| self.topics.origin());
        let origin = coordinator.slots.earliest_origin(&slot.group, origin);
        let poll = MemberPoll {
            names: &request.names,
            after: &request.after,
            start: &request.start,
            options: &request.options,
            max_records: request.max_records,
            requested_session: request.session_timeout,
            auto_commit: false,
            several: Some(MultiTopicPoll {
                request,
                patterns,
                origin,
            }),
            coordinator,
            slot,
            session,
            deadline,
        };

        let page = match self.poll_as_member(&poll, memory).await? {
            PollOutcome::Read(read) => read.page,
            PollOutcome::Rebalancing => TopicsPage::default(),
            PollOutcome::Outdated(revision) => return Ok(TopicsPollResponse::Outdated(revision)),
        };

        let revision = self.node.catalog().revision();
        Ok(TopicsPollResponse::Read(TopicsPage {
            origin,
            revision,
            ..page
        }))
    }

    /// Joins and reads, and starts again whenever the member's partitions change.
    async fn poll_as_member(
        &self,
        poll: &MemberPoll<'_>,
        memory: &mut ResponseMemory,
    ) -> Result<PollOutcome, GroupError> {
        let mut is_current = poll.several.is_some_and(|it| it.request.is_repeated);
        let mut may_wait = !is_current;
        let epoch = poll.slot.subscription_epoch();
        while poll.slot.subscription_epoch() == epoch {
            let joined = self.join_and_plan(poll, std::mem::take(&mut is_current));
            let plan = match Box::pin(joined).await? {
                JoinOutcome::Member(plan) => plan,
                JoinOutcome::Outdated(revision) => return Ok(PollOutcome::Outdated(revision)),
                JoinOutcome::Pending => break,
                JoinOutcome::Changed => continue,
            };
            let read = self.read_as_member(poll, plan, std::mem::take(&mut may_wait), memory);
            if let Some(read) = read.await? {
                return Ok(PollOutcome::Read(read));
            }
        }
        Ok(PollOutcome::Rebalancing)
    }
}

impl Coordinator {
    /// Marks the consumer's previous batch as finished. Returns the consumer's slot, which may be temporary, and the
    /// session timeout to join with.
    fn begin_poll(
        &self,
        group: &str,
        consumer: &str,
        order: Option<RequestOrder>,
        requested: Duration,
    ) -> Result<(Arc<ConsumerSlot>, Duration), GroupError> {
        check_session_timeout(requested)?;
        let slot = self.known_slot(group, consumer, order)?;
        let session = self.with_deliveries(&slot, |it, now| {
            it.begin_poll(now, &slot.consumer, requested)
        });
        Ok((slot, session))
    }
}

pub(crate) fn heartbeat_interval(session_timeout: Duration) -> Duration {
    (session_timeout / 3).min(HEARTBEAT_INTERVAL_MAX)
}
