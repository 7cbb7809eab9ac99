//! Reads a member's topics while sending its heartbeats, and tracks the records that are delivered to it.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{FetchError, GroupError};
use broker_api::{PollResponse, ReadAllowance, ReadOrder, TopicRecords};
use broker_partitions::node::budget::ResponseMemory;
use broker_read::multi_topic::{ReadRound, TopicBackoff, TopicPositions, UnavailablePartitions};
use broker_read::{ActiveRead, ReadPurpose, RecordDecoder, Scan};
use model::limits::FETCH_BYTES_MAX;
use model::{Delivered, Offset, PartitionId};
use tokio::time::{Instant, timeout};
use wire::cursor::Cursor;

use super::plan::{MemberTopic, ReadPlan};
use super::{MemberPoll, MemberRead, heartbeat_interval};
use crate::Groups;
use crate::commit::positions_of;
use crate::handover::MemberBatch;
use crate::message::multi_topic::TopicsPage;
use crate::slot::Membership;

/// The longest wait for records in a closed topic (one that a successor has replaced).
///
/// It is short because the group moves on to the successor as soon as the other members have finished their partitions.
const CLOSED_WAIT_MAX: Duration = Duration::from_millis(500);
/// The longest wait while the start of a partition is unknown. The next poll asks its leader again.
const UNSTARTED_WAIT_MAX: Duration = Duration::from_secs(2);
const RECORD_OVERHEAD_BYTES: usize = 64;

type ReadResult = (Vec<TopicRecords>, UnavailablePartitions);

impl Groups {
    /// Waits for records. Returns `None` if the member's readable partitions have changed or it must rejoin.
    pub(super) async fn read_as_member(
        &self,
        poll: &MemberPoll<'_>,
        mut plan: ReadPlan,
        may_wait: bool,
        memory: &mut ResponseMemory,
    ) -> Result<Option<MemberRead>, GroupError> {
        let wait_max = if !may_wait {
            Some(Duration::ZERO)
        } else if plan.lanes.iter().any(|it| it.topic.is_closed()) {
            Some(CLOSED_WAIT_MAX)
        } else {
            (!plan.outages.is_empty()).then_some(UNSTARTED_WAIT_MAX)
        };
        let until = wait_max.map_or(poll.deadline, |it| poll.deadline.min(Instant::now() + it));

        let read = async {
            let sources = (poll.several, &mut *plan.lanes, &*plan.topics);
            let (None, [lane], [topic]) = sources else {
                let found = self.read_ready(poll, &mut plan.lanes, &plan.topics, until, memory);
                return Ok(Box::pin(found).await);
            };

            // A poll of one topic waits inside the read itself, which saves a round trip to the leaders.
            let max_records = topic.grant.max_records;
            let max_bytes = ReadAllowance::default();
            let mut polled = self
                .read_lane(poll, lane, max_records, max_bytes, until, memory)
                .await?;
            let mut outages = UnavailablePartitions::default();
            outages.extend(&lane.topic.name, polled.unavailable.drain(..));
            let taken = TopicRecords::take(&lane.topic.name, &mut polled);
            Ok::<ReadResult, FetchError>((Vec::from_iter(taken), outages))
        };

        let (found, outages) = tokio::select! {
            biased;
            found = read => found?,
            changed = poll.until_changed(&plan.membership, &plan.topics) => return changed.map(|()| None),
        };

        // Another request of the same consumer may have learned of a newer assignment.
        let is_outdated = may_wait
            && found.is_empty()
            && poll.slot.membership().as_ref() != Some(&plan.membership);
        if is_outdated {
            return Ok(None);
        }

        let records = found.iter().flat_map(|it| &it.records);
        let sizes = records.map(|it| it.record.size() + RECORD_OVERHEAD_BYTES);
        memory.shrink_to(sizes.sum());

        let outages = outages.merged(self.read.missing_in(&plan.lanes, &found));
        Box::pin(self.deliver(poll, plan, found, outages)).await
    }

    /// Waits until some topics have records, and reads those.
    async fn read_ready(
        &self,
        poll: &MemberPoll<'_>,
        lanes: &mut [TopicPositions],
        topics: &[MemberTopic],
        until: Instant,
        memory: &mut ResponseMemory,
    ) -> ReadResult {
        // `grant.max_records` has two sources. The limit on uncommitted records applies to each topic separately. The
        // batch limit for a slow consumer applies to the whole response, so take its minimum over all topics.
        let paced = topics
            .iter()
            .map(|it| it.grant.max_records)
            .filter(|_| poll.options.max_uncommitted.is_none());
        let limits = (
            paced.fold(poll.max_records.max(1), usize::min),
            FETCH_BYTES_MAX,
        );
        let prefer = poll.options.prefer;

        let mut backoff = TopicBackoff::default();
        loop {
            let found = self
                .read
                .until_ready(lanes, prefer, &mut backoff, until, pending())
                .await;

            let mut round = ReadRound::new(lanes, &found.ready, limits);
            let limit = heartbeat_interval(poll.session);
            let may_read = !found.ready.is_empty()
                && timeout(limit, memory.take(&self.node.budget, FETCH_BYTES_MAX))
                    .await
                    .is_ok();

            while let Some((at, max_records, max_bytes)) = round.next_share().filter(|_| may_read)
                && let Some((lane, topic)) = lanes.get_mut(at).zip(topics.get(at))
            {
                let before = lane.positions.clone();
                let max_records = max_records.min(topic.grant.max_records);
                let reserved = &mut ResponseMemory::default();
                match Box::pin(self.read_lane(
                    poll,
                    lane,
                    max_records,
                    max_bytes,
                    Instant::now(),
                    reserved,
                ))
                .await
                {
                    Ok(mut polled) => {
                        backoff
                            .outages
                            .extend(&lane.topic.name, polled.unavailable.drain(..));
                        if !round.take(&lane.topic.name, &mut polled) && lane.positions == before {
                            backoff.pause(lane.topic.id);
                        }
                    }
                    Err(error) => backoff.fail(lane, error),
                }
            }

            if !round.found.is_empty() || Instant::now() >= until || self.node.is_closed() {
                return (round.found, found.outages.merged(backoff.outages));
            }
            memory.release();
        }
    }

    /// Reads one topic from the positions in `lane`, and advances those positions.
    async fn read_lane(
        &self,
        poll: &MemberPoll<'_>,
        lane: &mut TopicPositions,
        max_records: usize,
        max_bytes: ReadAllowance,
        until: Instant,
        memory: &mut ResponseMemory,
    ) -> Result<PollResponse, FetchError> {
        let output = RecordDecoder::new(max_records, ReadOrder::Partition);
        let scan = Scan::new(
            Arc::clone(&lane.topic),
            lane.positions.clone(),
            ReadPurpose::Group,
            max_bytes,
            output,
        );
        let mut read = ActiveRead::new(scan, until);

        let is_forwarded = match poll.options.prefer {
            Some(node) => Box::pin(self.read.read_at(node, &mut read)).await?,
            None => false,
        };
        if !is_forwarded {
            read = self.read.wait_for_records(read, memory).await?;
        }

        Box::pin(self.drop_committed_records(poll.coordinator, &poll.slot.group, &mut read.scan))
            .await;
        if !is_forwarded {
            self.read
                .count_delivery(Some(&lane.topic), read.scan.output.size());
        }

        lane.positions.clone_from(&read.scan.positions);
        Ok(read.into_polled(None))
    }

    /// Marks the records that were found as held by the member, and builds the response. Returns `None` if another
    /// member has claimed their partitions since.
    async fn deliver(
        &self,
        poll: &MemberPoll<'_>,
        plan: ReadPlan,
        found: Vec<TopicRecords>,
        outages: UnavailablePartitions,
    ) -> Result<Option<MemberRead>, GroupError> {
        let will_commit = !poll.auto_commit && !poll.options.never_commits;
        let mut page = TopicsPage {
            unavailable: outages.merged(plan.outages).into_list(),
            assignment: self.assignment(&plan.membership),
            ..TopicsPage::default()
        };

        let count = found.iter().map(|it| it.records.len()).sum();
        let mut commits = Vec::new();
        let mut has_advanced = false;
        for (lane, topic) in plan.lanes.iter().zip(&plan.topics) {
            let own = found.iter().find(|it| it.id == lane.topic.id);
            let records: &[Delivered] = own.map_or(&[], |it| &it.records);
            let mut cursor = topic.paused.clone().unwrap_or_else(|| lane.cursor());
            debug_assert!(
                records.iter().all(|it| self.is_passed_in_span(&cursor, it)),
                "a member's commit would lie outside its log's span, or before a delivered record"
            );

            let batch = MemberBatch {
                records,
                count,
                will_commit,
                ends_with_any_commit: poll.several.is_some(),
            };
            let claim = poll.claim(&topic.source, &topic.assigned);
            if !poll
                .coordinator
                .deliver(&poll.slot, &claim, &topic.grant, &mut cursor, &batch)
            {
                return Ok(None);
            }

            if poll.auto_commit {
                commits.extend(positions_of(&lane.topic, &cursor));
            } else if will_commit && records.is_empty() {
                commits.extend(self.passed_without_messages(poll, topic, &cursor).await);
            }

            let position =
                |id: &PartitionId| (id.index, cursor.position(id.index).unwrap_or_default());
            let positions = || Vec::from_iter(topic.assigned.iter().map(position));
            if poll.options.never_commits
                && own.is_none()
                && let Some(next) = self.read.advance(lane.topic.id, &positions())
            {
                cursor = next;
                has_advanced = true;
            } else if lane.topic.is_closed() {
                // Omit the partitions that are assigned under this name. They belong to the successor, and not to the
                // closed logs that were read.
                page.assignment
                    .partitions
                    .retain(|(name, _)| *name != lane.topic.name);
            }
            page.cursors.push((lane.topic.name.clone(), cursor));
        }

        // If the commit fails, the records are not returned; the partitions' new owner reads them instead.
        self.commit_positions(poll.coordinator, &poll.slot, &plan.membership, commits)
            .await?;
        page.topics = found;
        Ok(Some(MemberRead { page, has_advanced }))
    }

    /// Returns true if a record lies before the cursor, and within the offset range that the catalog has for its log.
    ///
    /// For a gossip topic the end of that range is not checked, because the log may have been closed at an offset below
    /// the record since the read.
    fn is_passed_in_span(&self, cursor: &Cursor, record: &Delivered) -> bool {
        let log = PartitionId {
            topic: cursor.topic(),
            index: record.partition,
        };
        let catalog = self.node.catalog();
        let span = catalog.span(log);
        let may_be_late = catalog.partition(log).is_none();

        let is_in_span = span.first() <= Some(record.offset)
            && (may_be_late || span.continues_at(record.offset));
        is_in_span && cursor.position(log.index) > Some(record.offset)
    }

    /// Returns the positions of an empty response that can be committed on the member's behalf, because no message lies
    /// between the group's commit and the position.
    ///
    /// A member does not have to commit an empty response. But the group moves on from a closed topic to its successor
    /// only once its commits have reached the end, so it could otherwise stay in the closed topic forever.
    async fn passed_without_messages(
        &self,
        poll: &MemberPoll<'_>,
        topic: &MemberTopic,
        cursor: &Cursor,
    ) -> Vec<(PartitionId, Offset)> {
        let Some(from) = &topic.closed_from else {
            return Vec::new();
        };
        let granted = &topic.grant.partitions;
        let commits = poll
            .coordinator
            .commits(&poll.slot.group, Some(granted.clone()));
        let mut passed = Vec::new();
        for (id, to) in positions_of(&topic.source.topic, cursor) {
            let commit = commits.get(&id).copied();
            // If the member sent an `after` cursor, the read may have started beyond messages that it has not finished.
            // An empty read proves that no message is left only if it started at the commit.
            let has_read_all = commit.map_or_else(
                || topic.source.after.is_none(),
                |at| from.contains(&(id.index, at)),
            );
            if commit < Some(to)
                && granted.contains(&id)
                && (has_read_all
                    || self.continues(&topic.source.topic, id, commit, to).await == Ok(true))
            {
                passed.push((id, to));
            }
        }
        passed
    }
}

impl MemberPoll<'_> {
    /// Sends heartbeats until the member's assignment or its readable partitions change.
    async fn until_changed(
        &self,
        membership: &Arc<Membership>,
        topics: &[MemberTopic],
    ) -> Result<(), GroupError> {
        let coordinator = self.coordinator;
        let slot = &self.slot;
        // The member gets no records from a partition until its previous owner commits, and none at all while it is at
        // its own limit of uncommitted records.
        let is_withheld = |it: &MemberTopic| {
            it.grant.partitions.len() < it.assigned.len() || it.grant.max_records == 0
        };
        let is_released = |it: &MemberTopic| {
            is_withheld(it)
                && coordinator.claim(slot, &self.claim(&it.source, &it.assigned)) != it.grant
        };
        loop {
            // Register for notifications before sending the heartbeat, so that no rebalance is missed.
            let changed = slot.changed.notified();
            let current = Box::pin(coordinator.heartbeat(slot, membership)).await?;
            if current.as_ref() != Some(membership) || topics.iter().any(is_released) {
                return Ok(());
            }
            let _ = timeout(heartbeat_interval(self.session), changed).await;
        }
    }
}
