//! The state machine of a group member. It builds polls and applies their responses, without I/O.
//!
//! A poll also commits the finished records and serves as a heartbeat. While records are buffered, the member sends polls
//! for a single record and discards that record.

use std::collections::VecDeque;
use std::time::Duration;

use http_api::{PollAnswer, RecordAnswer};

use super::{Membership, Positions, Progress, Revocations, Selection, Topics};
use crate::{CallError, ErrorCode, Request};

/// A group member's buffered records, positions and revoked partitions.
#[derive(Debug)]
pub struct GroupMember {
    /// The member's identity and settings.
    pub membership: Membership,
    /// The fetched, delivered and committed positions.
    pub progress: Progress,
    /// The topics of the last fetch. A heartbeat does not update them, because the buffered records belong to them.
    pub topics: Topics,
    buffered: VecDeque<RecordAnswer<'static>>,
    revocations: Revocations,
    /// Whether the server is of an earlier release that rejects `after` and always reads from the group's commits.
    reads_at_commits: bool,
}

/// The cursors that a poll has sent, which are needed to apply its response.
#[derive(Debug, Default)]
pub struct PollCursors {
    pub(super) commit: Option<Positions>,
    after: Option<Positions>,
}

impl GroupMember {
    /// Creates a member that joins the group with its first poll.
    pub fn new(selection: Selection, membership: Membership) -> Self {
        Self {
            revocations: Revocations::new(membership.never_commits),
            membership,
            progress: Progress::new(),
            topics: Topics::new(selection),
            buffered: VecDeque::new(),
            reads_at_commits: false,
        }
    }

    /// Returns the records that are fetched and not delivered yet.
    pub const fn buffered(&self) -> &VecDeque<RecordAnswer<'static>> {
        &self.buffered
    }

    /// Returns whether the server redelivers uncommitted records on every poll, as earlier releases do.
    pub const fn reads_at_commits(&self) -> bool {
        self.reads_at_commits
    }

    /// Removes the next buffered record, and advances the delivery position `up_to` past it.
    pub fn pop(&mut self, up_to: &mut Positions) -> Option<RecordAnswer<'static>> {
        let record = self.buffered.pop_front()?;
        if let Some(partition) = self.topics.partition_of(&record) {
            self.progress.advance_past(up_to, partition, record.offset);
        }
        if self.buffered.is_empty() {
            *up_to = self.progress.with_fetched(up_to);
        }
        Some(record)
    }

    /// Builds a poll that commits the finished records and reads on after the fetched ones.
    pub fn poll(&self, max: u64, wait: Duration) -> (Request, PollCursors) {
        let fetched = || {
            self.progress
                .fetched
                .clone()
                .filter(|_| self.membership.never_commits)
        };
        let after = self
            .progress
            .after()
            .or_else(fetched)
            .filter(|_| !self.reads_at_commits);
        let commit = self.progress.uncommitted().cloned();
        let keep_alive = after.as_ref().map(|_| Positions::default());
        let done = commit.as_ref().or(keep_alive.as_ref());
        let request = self.topics.member_poll((max, wait), done, after.as_ref());
        (
            self.membership.identify(request),
            PollCursors { commit, after },
        )
    }

    /// Buffers the records of a poll response. Returns true if all were duplicates: the caller should then pause.
    pub fn on_records(
        &mut self,
        sent: PollCursors,
        response: &mut PollAnswer<'static>,
    ) -> Result<bool, CallError> {
        self.progress.committed(sent.commit);
        if response.generation == Some(0) {
            // Generation 0 means that the group's rebalance is still waiting for other members.
            return Ok(false);
        }

        let topics = Topics::parse(&self.topics.selection, response)?;
        let after = sent.after.as_ref();
        let fetched = self.revocations.owned(&topics, response.generation, after);
        let obsolete = self.topics.update(topics).into_iter().collect();
        self.progress.fetch(fetched, after, &obsolete);

        let has_records = !response.records.is_empty();
        self.buffered = std::mem::take(&mut response.records).into();
        if let Some(after) = after {
            // A coordinator of an earlier release ignores `after` and repeats records. Drop those already fetched.
            self.buffered.retain(|record| {
                let next = self
                    .topics
                    .partition_of(record)
                    .and_then(|id| after.get(id));
                next.is_none_or(|next| record.offset >= next.get())
            });
        }

        if self.buffered.is_empty() {
            self.progress.skip_fetched();
        }
        Ok(has_records && self.buffered.is_empty())
    }

    /// Applies the response to a heartbeat, and drops the buffered records of revoked partitions.
    pub fn on_heartbeat(
        &mut self,
        sent: PollCursors,
        response: &Result<PollAnswer<'_>, CallError>,
    ) {
        match response {
            Ok(response) => {
                self.progress.committed(sent.commit);
                if response.generation != Some(0)
                    && let Ok(topics) = Topics::parse(&self.topics.selection, response)
                {
                    let after = sent.after.as_ref();
                    let owned = self.revocations.owned(&topics, response.generation, after);
                    let owned = owned.partitions();
                    self.buffered.retain(|record| {
                        let partition = self.topics.partition_of(record);
                        partition.is_some_and(|id| owned.contains(&id))
                    });
                    self.progress.keep(&owned);
                }
            }
            Err(error) if error.is_membership_lost() => self.rewind(),
            // If the error persists, the next fetch reports it.
            Err(_) => {}
        }
    }

    /// Handles a failed poll. Returns true if the member has recovered and can poll again at once.
    pub fn recover(&mut self, sent: &PollCursors, error: &CallError) -> bool {
        if (error.is_membership_lost() || error.is_stale_cursor())
            && self.progress.fetched.is_some()
        {
            self.rewind();
            return true;
        }
        let rejects_after = sent.after.is_some()
            && !self.topics.selection.is_several()
            && error.code() == Some(ErrorCode::InvalidQuery);
        self.reads_at_commits |= rejects_after;
        rejects_after
    }

    /// Restarts from the group's commits. The buffered records may now belong to another member.
    pub(super) fn rewind(&mut self) {
        self.buffered.clear();
        self.progress.reset();
    }
}
