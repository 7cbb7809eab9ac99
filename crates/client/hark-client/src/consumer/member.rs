//! The state machine of a group member. It builds polls and applies their responses, without I/O.
//!
//! A poll fetches records, and also commits the processed ones. It carries two cursors: `cursor` has the offsets to
//! commit, and `after` the offsets to read from. A heartbeat is a poll for a single record, which the member discards.
//!
//! A rebalance may revoke a partition in which the member has uncommitted records. The member then *holds* the
//! partition, which delays the handover: the new owner waits until those records are committed.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::time::Duration;

use http_api::{PollAnswer, RecordAnswer};
use tokio::time::Instant;

use super::{
    FetchedRecords, Membership, OffsetTracker, PausedTopics, Positions, Progress, Revocations,
    RewindCause, Selection, Topics,
};
use crate::{CallError, ErrorCode, Request};

/// The generation that a response carries while the group is rebalancing, and waits for other members to rejoin.
const GENERATION_REBALANCING: Option<u32> = Some(0);

/// A group member's topics, positions and revoked partitions.
#[derive(Debug)]
pub struct GroupMember<T = Progress> {
    /// The member's identity and settings.
    pub membership: Membership,
    /// The fetched records, and the positions up to which they are processed and committed.
    pub progress: T,
    /// The topics of the last fetch. A heartbeat does not update them, because the buffered records are resolved
    /// against them.
    pub topics: Topics,
    revocations: Revocations,
    last_full_poll: Option<FullPoll>,
    /// Whether the server is of an earlier release that rejects the poll parameter `after`, and always reads from the
    /// group's committed offsets.
    reads_at_commits: bool,
}

/// The time and group generation of the response to a *full poll*: one that includes all topics, with none paused.
#[derive(Debug, Clone, Copy)]
struct FullPoll {
    at: Instant,
    generation: Option<u32>,
}

/// The size and timing of a poll.
#[derive(Debug, Clone, Default)]
pub struct PollPlan {
    /// The maximum number of records in the response.
    pub max: u64,
    /// The longest time for which the server waits for records.
    pub wait: Duration,
    /// The minimum delay between the previous response and this poll.
    pub delay: Duration,
    /// The topics that this poll does not read.
    pub paused: PausedTopics,
}

/// The cursors that a poll has sent, which are needed to apply its response.
#[derive(Debug, Default)]
pub struct PollCursors {
    pub(super) commit: Option<Positions>,
    after: Option<Positions>,
    paused: PausedTopics,
}

impl PollPlan {
    /// Creates a plan that polls all topics, with no delay before the request.
    pub fn new(max: u64, wait: Duration) -> Self {
        Self {
            max,
            wait,
            ..Self::default()
        }
    }

    /// Creates the plan of the smallest poll: one record, without waiting.
    pub fn minimal() -> Self {
        Self::new(1, Duration::ZERO)
    }
}

impl GroupMember {
    /// Creates a member whose records are processed in order. It joins the group with its first poll.
    pub fn new(selection: Selection, membership: Membership) -> Self {
        Self::with_tracker(selection, membership, Progress::new())
    }

    /// Returns the records that are fetched and not delivered yet.
    pub const fn buffered(&self) -> &VecDeque<RecordAnswer<'static>> {
        &self.progress.buffered
    }

    /// Removes the next buffered record, and advances the delivery position `up_to` past it.
    pub fn pop(&mut self, up_to: &mut Positions) -> Option<RecordAnswer<'static>> {
        let record = self.progress.buffered.pop_front()?;
        if let Some(partition) = self.topics.partition_of(&record) {
            self.progress.advance_past(up_to, partition, record.offset);
        }
        if self.buffered().is_empty() {
            *up_to = self.progress.with_fetched(up_to);
        }
        Some(record)
    }
}

impl<T: OffsetTracker> GroupMember<T> {
    /// Creates a member that passes its records to `tracker`. It joins the group with its first poll.
    pub fn with_tracker(selection: Selection, membership: Membership, tracker: T) -> Self {
        Self {
            revocations: Revocations::new(membership.never_commits),
            membership,
            progress: tracker,
            topics: Topics::new(selection),
            last_full_poll: None,
            reads_at_commits: false,
        }
    }

    /// Returns whether the server redelivers uncommitted records on every poll, as earlier releases do.
    pub const fn reads_at_commits(&self) -> bool {
        self.reads_at_commits
    }

    /// Builds a poll that commits the processed records, and fetches the records that follow those already fetched.
    pub fn poll(&self, max: u64, wait: Duration) -> (Request, PollCursors) {
        self.build_poll(PollPlan::new(max, wait), self.progress.to_commit())
    }

    /// Builds a poll that follows `plan`, and commits `commit`.
    pub(super) fn planned_poll(
        &self,
        now: Instant,
        plan: PollPlan,
        commit: Option<Positions>,
    ) -> (Request, PollCursors) {
        // The revoked partitions of a paused topic are handed over to their new owners only by a poll that includes the
        // topic. So send a minimal poll of all topics once per heartbeat interval.
        let interval = self.membership.heartbeat_interval();
        let is_full_poll_due = self.last_full_poll.is_none_or(|it| now >= it.at + interval);
        if is_full_poll_due && !plan.paused.is_empty() {
            self.build_poll(PollPlan::minimal(), commit)
        } else {
            self.build_poll(plan, commit)
        }
    }

    fn build_poll(&self, plan: PollPlan, commit: Option<Positions>) -> (Request, PollCursors) {
        let after = self.after();
        // With nothing to commit, send an empty commit as a keep-alive. It shows that the member is still processing
        // records, so the new owners of its revoked partitions keep waiting.
        let keep_alive = (after.is_some() && self.progress.may_be_busy()).then(Positions::default);
        let done = commit.as_ref().or(keep_alive.as_ref());

        let mut topics = Cow::Borrowed(&self.topics);
        if let Some(narrowed) = plan.paused.narrow(&self.topics.selection) {
            topics.to_mut().selection = narrowed;
        }
        let request = topics.member_poll((plan.max, plan.wait), done, after.as_ref());

        let sent = PollCursors {
            commit,
            after,
            paused: plan.paused,
        };
        (self.membership.identify(request), sent)
    }

    /// Returns the positions from which the next poll reads, or `None` to read from the group's commits.
    fn after(&self) -> Option<Positions> {
        if self.reads_at_commits {
            return None;
        }
        match self.progress.read_from() {
            None if self.membership.never_commits => self.progress.fetched().cloned(),
            after => after,
        }
    }

    /// Records the commit that a successful poll carried, and adds the positions of the paused topics to its response.
    ///
    /// Returns false if a rebalance has made the response unusable. The next poll then fetches the same records again.
    pub(super) fn admit(
        &mut self,
        now: Instant,
        sent: &mut PollCursors,
        response: &mut PollAnswer<'static>,
    ) -> Result<bool, CallError> {
        self.record_commit(sent);
        let generation = response.generation;
        if generation == GENERATION_REBALANCING {
            return Ok(false);
        }

        if sent.paused.is_empty() {
            self.last_full_poll = Some(FullPoll {
                at: now,
                generation,
            });
            return Ok(true);
        }

        // A new generation may have revoked partitions of the paused topics, and this response omits those topics. So
        // discard responses until a full poll has returned the new assignment.
        self.last_full_poll
            .take_if(|it| it.generation != generation);
        if self.last_full_poll.is_none() {
            return Ok(false);
        }
        sent.paused.complete(response)?;
        Ok(true)
    }

    /// Moves the records of a poll response to the tracker. Returns true if there were records and all had been fetched
    /// before. The caller should then delay its next poll.
    pub fn on_records(
        &mut self,
        mut sent: PollCursors,
        response: &mut PollAnswer<'static>,
    ) -> Result<bool, CallError> {
        self.record_commit(&mut sent);
        if response.generation == GENERATION_REBALANCING {
            return Ok(false);
        }

        let topics = Topics::parse(&self.topics.selection, response)?;
        let after = sent.after.as_ref();
        let up_to = self.revocations.owned(&topics, response.generation, after);
        let obsolete = self.topics.update(topics).into_iter().collect();

        let has_records = !response.records.is_empty();
        let new_records = self.progress.on_fetch(FetchedRecords {
            records: std::mem::take(&mut response.records),
            topics: &self.topics,
            after,
            up_to,
            obsolete,
        });
        Ok(has_records && new_records == 0)
    }

    /// Applies the response to a heartbeat, and drops the buffered records of revoked partitions.
    pub fn on_heartbeat(
        &mut self,
        mut sent: PollCursors,
        response: &Result<PollAnswer<'_>, CallError>,
    ) {
        let response = match response {
            Ok(response) => response,
            Err(error) if error.is_membership_lost() => {
                return self.progress.on_rewind(RewindCause::MembershipLost);
            }
            // If the error persists, the next fetch reports it.
            Err(_) => return,
        };

        self.record_commit(&mut sent);
        if response.generation != GENERATION_REBALANCING
            && let Ok(topics) = Topics::parse(&self.topics.selection, response)
        {
            let after = sent.after.as_ref();
            let owned = self.revocations.owned(&topics, response.generation, after);
            self.progress
                .on_assignment(&owned.partitions(), &self.topics);
        }
    }

    /// Handles a failed poll. Returns true if the member has recovered and can poll again at once.
    pub fn recover(&mut self, sent: &PollCursors, error: &CallError) -> bool {
        let has_positions = self.progress.fetched().is_some();
        if has_positions && error.is_membership_lost() {
            self.progress.on_rewind(RewindCause::MembershipLost);
            return true;
        }
        if has_positions && error.is_stale_cursor() {
            self.progress.on_rewind(RewindCause::PositionsVoid);
            return true;
        }

        let rejects_after = sent.after.is_some()
            && !self.topics.selection.is_several()
            && error.code() == Some(ErrorCode::InvalidQuery);
        self.reads_at_commits |= rejects_after;
        rejects_after
    }

    fn record_commit(&mut self, sent: &mut PollCursors) {
        if let Some(positions) = sent.commit.take() {
            self.progress.on_commit(positions);
        }
    }
}
