//! The state machine of a group member that reads one topic. It builds polls and applies their responses, without I/O.
//!
//! A poll also commits the finished records and serves as a heartbeat. While records are buffered, the member sends polls
//! for a single record and discards that record.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use http_api::{PollAnswer, RecordAnswer};
use model::{PartitionIndex, TopicName};
use wire::cursor::Cursor;

use super::{Membership, Progress, Revocations, keep_alive};
use crate::{CallError, ErrorCode, Request};

/// A group member's buffered records, positions and revoked partitions.
#[derive(Debug)]
pub struct GroupMember {
    /// The member's identity and settings.
    pub membership: Membership,
    /// The fetched, delivered and committed positions.
    pub progress: Progress,
    pub(super) topic: TopicName,
    buffered: VecDeque<RecordAnswer<'static>>,
    revocations: Revocations,
    /// Whether the server is of an earlier release that rejects `after` and always reads from the group's commits.
    reads_at_commits: bool,
}

/// The cursors that a poll has sent, which are needed to apply its response.
#[derive(Debug, Default)]
pub struct PollCursors {
    pub(super) commit: Option<Cursor>,
    after: Option<Cursor>,
}

impl GroupMember {
    /// Creates a member that joins the group with its first poll.
    pub fn new(topic: TopicName, membership: Membership) -> Self {
        Self {
            revocations: Revocations::new(membership.never_commits),
            membership,
            progress: Progress::new(),
            topic,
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
    pub fn pop(&mut self, up_to: &mut Cursor) -> Option<RecordAnswer<'static>> {
        let record = self.buffered.pop_front()?;
        self.progress
            .advance_past(up_to, record.partition, record.offset);
        if self.buffered.is_empty() {
            *up_to = self.progress.with_fetched(up_to.clone());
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
        let request = self
            .membership
            .identify(Request::poll(&self.topic, max, wait))
            .query_opt(
                "cursor",
                commit.clone().or_else(|| after.as_ref().map(keep_alive)),
            )
            .query_opt("after", after.as_ref());
        (request, PollCursors { commit, after })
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
        let fetched = self
            .revocations
            .owned(&self.topic, response, sent.after.as_ref())?;
        self.progress.keep(&self.partitions_of(&fetched));
        // Positions in a deleted topic do not apply to a new topic with the same name.
        let after = sent.after.filter(|after| after.topic() == fetched.topic());
        self.progress.fetch(fetched, after.as_ref());
        let has_records = !response.records.is_empty();
        self.buffered = std::mem::take(&mut response.records).into();
        if let Some(after) = after {
            // A coordinator of an earlier release ignores `after` and repeats records. Drop those already fetched.
            self.buffered.retain(|record| {
                let next = after.position(PartitionIndex(record.partition));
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
                    && let Ok(cursor) =
                        self.revocations
                            .owned(&self.topic, response, sent.after.as_ref())
                {
                    let owned = self.partitions_of(&cursor);
                    self.buffered
                        .retain(|record| owned.contains(&PartitionIndex(record.partition)));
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
        let rejects_after = sent.after.is_some() && error.code() == Some(ErrorCode::InvalidQuery);
        self.reads_at_commits |= rejects_after;
        rejects_after
    }

    /// Restarts from the group's commits. The buffered records may now belong to another member.
    pub(super) fn rewind(&mut self) {
        self.buffered.clear();
        self.progress.reset();
    }

    /// Returns the partitions in `cursor`, or none if it belongs to another topic id than the one being read.
    fn partitions_of(&self, cursor: &Cursor) -> BTreeSet<PartitionIndex> {
        let is_same = self.progress.fetched.as_ref().map(Cursor::topic) == Some(cursor.topic());
        let positions = cursor.positions().iter().filter(|_| is_same);
        positions.map(|(index, _)| *index).collect()
    }
}
