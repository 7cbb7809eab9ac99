//! Polls several topics as a member of a group, on the group's coordinator.
//!
//! The member joins once for all its topics. Partitions are then claimed, positioned and delivered topic by topic, as
//! in a poll of one topic.

mod plan;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{FetchError, GroupError};
use broker_api::{Origin, PollResponse, ReadAllowance, ReadOrder, deadline};
use broker_partitions::node::budget::ResponseMemory;
use broker_read::multi_topic::{ReadRound, TopicBackoff, TopicPositions, UnavailablePartitions};
use broker_read::{ActiveRead, Decoder, ReadPurpose, Scan};
use futures_util::future::ready;
use groups::Delivery;
use model::limits::FETCH_BYTES_MAX;
use sorted::SortedMap;
use tokio::time::{Instant, timeout, timeout_at};
use wire::cursor::Cursor;

use self::plan::{Joined, MemberTopic};
use super::{PREDECESSOR_WAIT_MAX, RECORD_OVERHEAD_BYTES, heartbeat_interval};
use crate::Groups;
use crate::coordinator::Coordinator;
use crate::member::check_session_timeout;
use crate::message::multi_topic::{TopicsPage, TopicsPollRequest, TopicsPollResponse};
use crate::slot::{ConsumerSlot, Membership};

/// The longest wait while the start of a topic is unknown. The next poll asks its leaders again.
const UNSTARTED_WAIT_MAX: Duration = Duration::from_secs(2);

/// The parts of a poll that stay the same when the member rejoins.
struct MemberPoll<'a> {
    coordinator: &'a Arc<Coordinator>,
    slot: Arc<ConsumerSlot>,
    request: &'a TopicsPollRequest,
    /// The session timeout in effect, which pacing may have extended.
    session: Duration,
    origin: Origin,
    deadline: Instant,
}

/// A member's topics under one assignment. `lanes` has the positions in `topics`, in the same order.
struct Reading {
    membership: Arc<Membership>,
    topics: Vec<MemberTopic>,
    lanes: Vec<TopicPositions>,
    /// The partitions whose start is unknown.
    outages: UnavailablePartitions,
}

impl Groups {
    pub(crate) async fn answer_topics_poll(
        &self,
        coordinator: &Arc<Coordinator>,
        request: &TopicsPollRequest,
        memory: &mut ResponseMemory,
    ) -> Result<TopicsPollResponse, GroupError> {
        let answer = pin!(self.poll_topics(coordinator, request, memory));
        match request.names.first() {
            Some(name) => {
                let reader = (request.group.as_str(), request.consumer.as_str(), name);
                coordinator.watch_poll(reader, answer).await
            }
            None => answer.await,
        }
    }

    async fn poll_topics(
        &self,
        coordinator: &Arc<Coordinator>,
        request: &TopicsPollRequest,
        memory: &mut ResponseMemory,
    ) -> Result<TopicsPollResponse, GroupError> {
        check_session_timeout(request.session_timeout)?;
        let deadline = deadline(request.wait);
        let known = coordinator.known_slot(&request.group, &request.consumer)?;
        let session = coordinator.with_deliveries(&known, |deliveries, now| {
            deliveries.begin_poll(now, &known.consumer, request.session_timeout)
        });
        let done = self.positions_in(&request.done).await?;
        // A topic without positions commits nothing, but shows that the member is still working.
        if !request.done.is_empty() {
            Box::pin(self.commit_done_at(coordinator, &known, done)).await?;
        }
        let slot = coordinator.slot(&request.group, &request.consumer)?;
        let origin = request.origin.unwrap_or_else(|| self.topics.origin());
        let poll = MemberPoll {
            origin: coordinator.slots.earliest_origin(&slot.group, origin),
            coordinator,
            slot,
            request,
            session,
            deadline,
        };
        // After a rebalance, the poll returns at once with the new assignment.
        let (mut may_wait, mut is_current) = (!request.is_repeated, request.is_repeated);
        let epoch = poll.slot.subscription_epoch();
        while poll.slot.subscription_epoch() == epoch {
            let is_current = std::mem::take(&mut is_current);
            let reading = match Box::pin(self.join_and_plan(&poll, is_current)).await? {
                Joined::Member(reading) => reading,
                Joined::Outdated(revision) => return Ok(TopicsPollResponse::Outdated(revision)),
                Joined::Pending => break,
                Joined::Changed => continue,
            };
            let read = self.read_topics(&poll, reading, std::mem::take(&mut may_wait), memory);
            if let Some(read) = read.await? {
                return Ok(TopicsPollResponse::Read(read));
            }
        }
        Ok(TopicsPollResponse::Read(self.nothing_read(&poll)))
    }

    /// Waits for records. Returns `None` if the member's readable partitions have changed or it must rejoin.
    async fn read_topics(
        &self,
        poll: &MemberPoll<'_>,
        mut reading: Reading,
        may_wait: bool,
        memory: &mut ResponseMemory,
    ) -> Result<Option<TopicsPage>, GroupError> {
        let is_superseded = reading.lanes.iter().any(|it| it.topic.is_superseded());
        let wait_max = match () {
            () if !may_wait => Some(Duration::ZERO),
            // The group moves to a successor as soon as the other members finish.
            () if is_superseded => Some(PREDECESSOR_WAIT_MAX),
            () => (!reading.outages.is_empty()).then_some(UNSTARTED_WAIT_MAX),
        };
        let until = wait_max.map_or(poll.deadline, |it| poll.deadline.min(Instant::now() + it));
        // A limit on uncommitted records applies to each topic, and pacing to the whole response.
        let paced = reading.topics.iter().map(|it| it.grant.max_records);
        let paced = paced.filter(|_| poll.request.options.max_uncommitted.is_none());
        let limits = (
            paced.fold(poll.request.max_records.max(1), usize::min),
            FETCH_BYTES_MAX,
        );
        let (prefer, mut backoff) = (poll.request.options.prefer, TopicBackoff::default());
        loop {
            let mut changed = None;
            let interrupt = async { changed = Some(poll.until_changed(&reading).await) };
            let found =
                self.read
                    .until_ready(&reading.lanes, prefer, &mut backoff, until, interrupt);
            let found = found.await;
            if let Some(changed) = changed {
                return changed.map(|()| None);
            }
            let mut round = ReadRound::new(&reading.lanes, &found.ready, limits);
            if !found.ready.is_empty() {
                let reserve = memory.take(&self.node.budget, FETCH_BYTES_MAX);
                let reserved = timeout(heartbeat_interval(poll.session), reserve);
                if reserved.await.is_ok() {
                    Box::pin(self.read_ready(poll, &mut reading, &mut round, &mut backoff)).await;
                }
            }
            if round.found.is_empty() && Instant::now() < until && !self.node.is_closed() {
                memory.release();
                continue;
            }
            memory.shrink_to(round.size.1 + RECORD_OVERHEAD_BYTES * round.size.0);
            let outages = found.outages.merged(backoff.outages);
            return Ok(Some(self.finish_reading(poll, reading, round, outages)));
        }
    }

    async fn read_ready(
        &self,
        poll: &MemberPoll<'_>,
        reading: &mut Reading,
        round: &mut ReadRound,
        backoff: &mut TopicBackoff,
    ) {
        while let Some((at, max_records, max_bytes)) = round.next_share()
            && let Some((lane, topic)) = reading.lanes.get_mut(at).zip(reading.topics.get(at))
        {
            let max_records = max_records.min(topic.grant.max_records);
            let read = match self.read_lane(poll, lane, max_records, max_bytes).await {
                Ok(read) => read,
                Err(error) => {
                    backoff.fail(lane, error);
                    continue;
                }
            };
            let (positions, size) = (read.scan.positions.clone(), read.scan.output.size());
            let is_forwarded = read.is_forwarded;
            let mut polled = read.into_polled(None);
            backoff
                .outages
                .extend(&lane.topic.name, polled.unavailable.drain(..));
            let has_moved = positions != lane.positions;
            if !has_moved || !poll.deliver(topic, &mut polled) {
                backoff.pause(lane.topic.id);
                continue;
            }
            lane.positions = positions;
            if round.take(&lane.topic.name, &mut polled) && !is_forwarded {
                self.read.count_delivery(Some(&lane.topic), size);
            }
        }
    }

    /// Reads one topic without waiting for records.
    async fn read_lane(
        &self,
        poll: &MemberPoll<'_>,
        lane: &TopicPositions,
        max_records: usize,
        max_bytes: ReadAllowance,
    ) -> Result<Box<ActiveRead<Decoder>>, FetchError> {
        let (topic, positions) = (Arc::clone(&lane.topic), lane.positions.clone());
        let output = Decoder::new(max_records, ReadOrder::Partition);
        let scan = Scan::new(topic, positions, ReadPurpose::Group, max_bytes, output);
        let mut read = ActiveRead::new(scan, Instant::now());
        let interval = heartbeat_interval(poll.session);
        read.first_response_wait = read.first_response_wait.min(interval);
        let is_answered = match poll.request.options.prefer {
            Some(node) => self.read.read_at(node, &mut read).await?,
            None => false,
        };
        if !is_answered {
            let reserved = &mut ResponseMemory::default();
            let interrupt = pin!(ready(()));
            read = self
                .read
                .wait_for_records(read, reserved, interrupt)
                .await?;
        }
        self.drop_committed_records(poll.coordinator, &poll.slot.group, &mut read.scan)
            .await;
        Ok(read)
    }

    fn finish_reading(
        &self,
        poll: &MemberPoll<'_>,
        reading: Reading,
        round: ReadRound,
        outages: UnavailablePartitions,
    ) -> TopicsPage {
        let (mut cursors, mut assignment) = (Vec::new(), self.assignment(&reading.membership));
        for (lane, topic) in reading.lanes.iter().zip(&reading.topics) {
            let mut polled = PollResponse {
                cursor: topic.paused.clone().unwrap_or_else(|| lane.cursor()),
                ..PollResponse::before_topic()
            };
            // Adds the reassigned partitions that the member has yet to finish.
            poll.deliver(topic, &mut polled);
            let has_records = || round.found.iter().any(|it| it.id == lane.topic.id);
            if poll.request.options.never_commits
                && let Some(next) = self.successor_after(&lane.topic, &topic.assigned, &polled)
                && !has_records()
            {
                polled.cursor = Cursor::new(next, []);
            } else if lane.topic.is_superseded() {
                // As in a poll of one topic, the successor's partitions are not listed beside a predecessor's cursor.
                assignment
                    .partitions
                    .retain(|(name, _)| *name != lane.topic.name);
            }
            cursors.push((lane.topic.name.clone(), polled.cursor));
        }
        poll.record_batch(&reading, &round);
        TopicsPage {
            topics: round.found,
            cursors,
            unavailable: outages.merged(reading.outages).into_list(),
            assignment,
            ..self.nothing_read(poll)
        }
    }

    fn nothing_read(&self, poll: &MemberPoll<'_>) -> TopicsPage {
        TopicsPage {
            origin: poll.origin,
            revision: self.node.catalog().revision(),
            ..TopicsPage::default()
        }
    }
}

impl MemberPoll<'_> {
    /// Sends heartbeats until the member's assignment or its readable partitions change.
    async fn until_changed(&self, reading: &Reading) -> Result<(), GroupError> {
        let (coordinator, slot) = (self.coordinator, &self.slot);
        loop {
            let changed = slot.changed.notified();
            let membership = coordinator.heartbeat(slot, &reading.membership).await?;
            let mut withheld = reading.topics.iter().filter(|it| it.is_withheld());
            if membership.as_ref() != Some(&reading.membership)
                || withheld.any(|it| coordinator.claim(slot, &self.claim(it)) != it.grant)
            {
                return Ok(());
            }
            let _ = timeout_at(Instant::now() + heartbeat_interval(self.session), changed).await;
        }
    }

    /// Records the delivery of one topic's records. Returns false if they must not be sent.
    fn deliver(&self, topic: &MemberTopic, polled: &mut PollResponse) -> bool {
        let will_commit = !self.request.options.never_commits;
        let granted = (&self.claim(topic), &topic.grant);
        self.coordinator
            .deliver(&self.slot, granted, polled, will_commit)
    }

    /// Records the size of the whole response, by which the member's pace is measured. Any commit ends that batch.
    fn record_batch(&self, reading: &Reading, round: &ReadRound) {
        let last = round.found.last().map(|found| found.id);
        let Some(topic) = reading.topics.iter().find(|it| Some(it.topic.id) == last) else {
            return;
        };
        let delivery = Delivery {
            records: round.size.0,
            offsets: SortedMap::new(),
            cursor: &Cursor::awaiting(),
        };
        self.coordinator
            .with_deliveries(&self.slot, |deliveries, now| {
                deliveries.deliver(now, &self.claim(topic), &topic.grant, delivery)
            });
    }
}
