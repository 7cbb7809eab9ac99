//! Polls a topic as a member of a group.
//!
//! Each poll is a heartbeat, and a waiting poll sends another every few seconds. A rebalance or a partition handover
//! ends the wait: the member rejoins, and the poll returns at once with the new assignment.

mod multi_topic;
mod positions;
mod wait;

use std::borrow::Cow;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{FetchError, GroupError};
use broker_api::{
    Assignment, GroupPollRequest, GroupPollResponse, MemberOptions, PollResponse, ReadAllowance,
    ReadMode, ReadOrder, ReadStart, deadline,
};
use broker_partitions::node::budget::ResponseMemory;
use broker_partitions::topic::Topic;
use broker_read::{ActiveRead, Decoder, ReadPurpose, Scan};
use groups::{DeliveryAllowance, DeliveryRequest};
use model::{Offset, PartitionId, PartitionIndex, TopicId, TopicName};
use sorted::SortedSet;
use tokio::time::{Instant, timeout_at};
use wire::cursor::Cursor;

pub(super) use self::wait::heartbeat_interval;
use super::Groups;
use super::commit::positions_of;
use super::coordinator::Coordinator;
use super::member::check_session_timeout;
use super::slot::{ConsumerSlot, Membership};

const PREDECESSOR_WAIT_MAX: Duration = Duration::from_millis(500);
const RECORD_OVERHEAD_BYTES: usize = 64;
const JOIN_WAIT_MIN: Duration = Duration::from_millis(500);

struct PollAttempt<'a> {
    coordinator: &'a Coordinator,
    slot: &'a ConsumerSlot,
    membership: &'a Arc<Membership>,
    topic: &'a Arc<Topic>,
    poll: &'a GroupPollRequest,
    options: &'a MemberOptions,
    claim: DeliveryRequest<'a>,
    grant: DeliveryAllowance,
    /// The end of the wait for records; `None` to respond without waiting.
    deadline: Option<Instant>,
}

impl Coordinator {
    /// Joins the group if necessary. Returns `None` if the rebalance outlasts the deadline; the join then continues in
    /// the background for the next poll.
    pub(super) async fn join_before(
        self: &Arc<Self>,
        slot: &Arc<ConsumerSlot>,
        poll: &GroupPollRequest,
        topic: TopicName,
        deadline: Instant,
    ) -> Result<Option<Arc<Membership>>, GroupError> {
        let topics = SortedSet::from_iter([topic]);
        let join = self.join_group(slot, topics, poll.session_timeout, false);
        // Even a poll without a wait must allow time to persist a new member.
        let until = deadline.max(Instant::now() + JOIN_WAIT_MIN);
        timeout_at(until, Box::pin(join)).await.ok().transpose()
    }
}

impl Groups {
    pub(crate) async fn group_poll(
        &self,
        coordinator: &Arc<Coordinator>,
        poll: &mut GroupPollRequest,
        options: &MemberOptions,
        memory: &mut ResponseMemory,
    ) -> Result<GroupPollResponse, GroupError> {
        let requested_session = poll.session_timeout;
        check_session_timeout(requested_session)?;
        let deadline = deadline(poll.wait);
        let begun = self.begin_poll(coordinator, poll, deadline);
        if let Some(nothing) = Box::pin(begun).await? {
            return Ok(nothing);
        }
        // Create the slot only now, so that an invalid poll leaves no state behind.
        let slot = coordinator.slot(&poll.group, &poll.consumer)?;
        if slot.subscribed_early(&poll.topic) {
            poll.start = ReadStart::Earliest;
        }
        let mut options = Cow::Borrowed(options);
        loop {
            let (topic, start) = self
                .topic_of_member(coordinator, &slot.group, poll, &options)
                .await?;
            poll.start = start;
            let answer = self.poll_topic(
                coordinator,
                &slot,
                &topic,
                (poll, &options),
                requested_session,
                deadline,
                memory,
            );
            match answer.await? {
                ControlFlow::Continue(next) => options.to_mut().after = Some(Cursor::new(next, [])),
                ControlFlow::Break(answer) => return Ok(answer),
            }
        }
    }

    /// Joins the group, and reads the member's partitions of one topic. A member that never commits moves to the
    /// topic's successor on its own, because the group's commits will never reach the end.
    #[expect(clippy::too_many_arguments, reason = "the state of one poll")]
    async fn poll_topic(
        &self,
        coordinator: &Arc<Coordinator>,
        slot: &Arc<ConsumerSlot>,
        topic: &Arc<Topic>,
        (poll, options): (&GroupPollRequest, &MemberOptions),
        requested_session: Duration,
        mut deadline: Instant,
        memory: &mut ResponseMemory,
    ) -> Result<ControlFlow<GroupPollResponse, TopicId>, GroupError> {
        let after = options.after.as_ref().filter(|it| it.topic() == topic.id);
        coordinator.with_deliveries(slot, |it, _| it.give_up(&slot.consumer, topic.id, after));
        if topic.is_superseded() {
            // Wait only briefly: the group moves to the successor as soon as the other members finish.
            deadline = deadline.min(Instant::now() + PREDECESSOR_WAIT_MAX);
        }
        let name = topic.agreed().name.clone();
        let mut wait_until = Some(deadline);
        let epoch = slot.subscription_epoch();
        while slot.subscription_epoch() == epoch {
            let joined = coordinator.join_before(slot, poll, name.clone(), deadline);
            let Some(membership) = joined.await? else {
                break;
            };
            let all = membership.partitions.iter().copied();
            let assigned: Vec<PartitionId> = all.filter(|id| id.topic == topic.id).collect();
            let claim = DeliveryRequest {
                consumer: &slot.consumer,
                topic: topic.id,
                assigned: &assigned,
                after,
                max_records: poll.max_records,
                max_uncommitted: options.max_uncommitted,
                requested_session,
                session: poll.session_timeout,
            };
            let attempt = PollAttempt {
                coordinator,
                slot,
                membership: &membership,
                topic,
                poll,
                options,
                grant: coordinator.claim(slot, &claim),
                claim,
                deadline: wait_until.take(),
            };
            if let Some(polled) = self.read_as_member(&attempt, memory).await? {
                if options.never_commits
                    && let Some(next) = self.successor_after(topic, &assigned, &polled)
                {
                    return Ok(ControlFlow::Continue(next));
                }
                let assignment = self.assignment(&membership);
                return Ok(ControlFlow::Break(GroupPollResponse { polled, assignment }));
            }
        }
        Ok(ControlFlow::Break(empty_response(topic, options)))
    }

    /// Sets the session timeout, waits for the topic to exist, and commits the `done` cursor. Returns an empty response
    /// if the topic is not created in time.
    async fn begin_poll(
        &self,
        coordinator: &Arc<Coordinator>,
        poll: &mut GroupPollRequest,
        deadline: Instant,
    ) -> Result<Option<GroupPollResponse>, GroupError> {
        let slot = coordinator.known_slot(&poll.group, &poll.consumer)?;
        poll.session_timeout = coordinator.with_deliveries(&slot, |deliveries, now| {
            deliveries.begin_poll(now, &slot.consumer, poll.session_timeout)
        });
        if let Some(done) = &poll.done {
            let known = self.topics.refresh_if_unknown(done.topic()).await;
            known.map_err(FetchError::from)?;
        }
        if self.topics.by_name(&poll.topic).is_none()
            && let Some(nothing) = self.wait_for_topic(coordinator, poll, deadline).await?
        {
            return Ok(Some(nothing));
        }
        self.read
            .topic_to_read_from(&poll.topic, &poll.start, ReadMode::Subscribing)
            .await?;
        if let Some(done) = &poll.done {
            self.commit_done(coordinator, &slot, done).await?;
        }
        Ok(None)
    }

    /// Reads the partitions that the member may read now. Returns `None` if those or its assignment changed during the
    /// read.
    async fn read_as_member(
        &self,
        attempt: &PollAttempt<'_>,
        memory: &mut ResponseMemory,
    ) -> Result<Option<PollResponse>, GroupError> {
        let (coordinator, slot) = (attempt.coordinator, attempt.slot);
        let (topic, poll, grant) = (attempt.topic, attempt.poll, &attempt.grant);
        // Fetch the commits after claiming the partitions, so that they include the previous owner's last one.
        let positions = Box::pin(self.member_positions(attempt)).await?;
        let (positions, paused) = match grant.max_records {
            0 => (Vec::new(), positions),
            _ => (positions, Vec::new()),
        };
        let unread = self.topics.succession(topic).map(|_| positions.clone());
        let output = Decoder::new(grant.max_records, ReadOrder::Partition);
        let (purpose, max_bytes) = (ReadPurpose::Group, ReadAllowance::default());
        let scan = Scan::new(Arc::clone(topic), positions, purpose, max_bytes, output);
        let read = ActiveRead::new(scan, attempt.deadline.unwrap_or_else(Instant::now));
        let Some(mut read) = self.wait_as_member(attempt, read, memory).await? else {
            return Ok(None);
        };
        read.stop();
        read.scan.positions.extend(paused);
        Box::pin(self.drop_committed_records(coordinator, &slot.group, &mut read.scan)).await;
        let (records, bytes) = read.scan.output.size();
        let is_forwarded = read.is_forwarded;
        let mut polled = read.into_polled(None);

        let will_commit = !poll.auto_commit && !attempt.options.never_commits;
        if !coordinator.deliver(slot, (&attempt.claim, grant), &mut polled, will_commit) {
            return Ok(None);
        }
        memory.shrink_to(bytes + RECORD_OVERHEAD_BYTES * records);
        if poll.auto_commit {
            // If the commit fails, the records are not returned; the partitions' new owner reads them instead.
            let positions = positions_of(topic, &polled.cursor);
            Box::pin(self.commit_positions(coordinator, slot, attempt.membership, positions))
                .await?;
        } else if let Some(unread) = unread.filter(|_| will_commit && polled.records.is_empty()) {
            let positions = Box::pin(self.passed_without_messages(attempt, &unread, &polled)).await;
            Box::pin(self.commit_positions(coordinator, slot, attempt.membership, positions))
                .await?;
        }
        if !is_forwarded {
            self.read.count_delivery(
                self.topics.by_id(polled.cursor.topic()).as_deref(),
                (records, bytes),
            );
        }
        Ok(Some(polled))
    }

    /// Returns the positions of an empty response before which no message remains after the group's commits. A member need
    /// not commit an empty response, but the group reads a successor only once its commits are at the end.
    async fn passed_without_messages(
        &self,
        attempt: &PollAttempt<'_>,
        from: &[(PartitionIndex, Offset)],
        polled: &PollResponse,
    ) -> Vec<(PartitionId, Offset)> {
        let (topic, granted) = (attempt.topic, &attempt.grant.partitions);
        let commits = attempt
            .coordinator
            .commits(&attempt.slot.group, Some(granted.clone()));
        let mut passed = Vec::new();
        for (id, to) in positions_of(topic, &polled.cursor) {
            let commit = commits.get(&id).copied();
            // A member that reads ahead may have begun after messages that it has not finished.
            let has_read_all = commit.map_or_else(
                || attempt.claim.after.is_none(),
                |at| from.contains(&(id.index, at)),
            );
            if commit < Some(to)
                && granted.contains(&id)
                && (has_read_all || self.continues(topic, id, commit, to).await == Ok(true))
            {
                passed.push((id, to));
            }
        }
        passed
    }
}

impl PollAttempt<'_> {
    /// Returns whether records are withheld until a previous owner, or the member itself, commits.
    fn is_withheld(&self) -> bool {
        self.grant.partitions.len() < self.claim.assigned.len() || self.grant.max_records == 0
    }
}

/// Returns the empty response for a group that is still rebalancing. A member that reads ahead keeps its cursor.
fn empty_response(topic: &Topic, options: &MemberOptions) -> GroupPollResponse {
    let cursor = options.after.clone();
    GroupPollResponse {
        polled: PollResponse {
            cursor: cursor.unwrap_or_else(|| Cursor::new(topic.id, [])),
            ..PollResponse::before_topic()
        },
        assignment: Assignment::default(),
    }
}
