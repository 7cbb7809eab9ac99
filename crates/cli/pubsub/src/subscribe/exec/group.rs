//! Fetches and commits the messages of `--exec` as a member of a group.

use std::time::Duration;

use hark_client::consumer::{
    GroupMember, MemberDriver, MemberEvent, OffsetTracker as _, POLL_WAIT, POLL_WAIT_BRIEF,
    PollPlan,
};
use terminal::exit::Outcome;

use super::queue::JobQueue;
use super::source::{Demand, RECORDS_MAX};
use crate::subscribe::idle::IdleMemberWarning;
use crate::subscribe::{SubscribeArgs, TopicReader};

#[derive(Debug)]
pub(super) struct GroupSource {
    pub(super) driver: MemberDriver<JobQueue>,
    idle: IdleMemberWarning,
    /// Whether a job, poll or commit has succeeded since the last commit request. A new commit request is sent only
    /// then, so that a failing commit is not retried in a tight loop.
    pub(super) may_commit: bool,
}

impl GroupSource {
    pub(super) fn new(reader: &TopicReader, group: &str, args: &SubscribeArgs) -> Self {
        let membership = reader.membership(group, args);
        let member =
            GroupMember::with_tracker(reader.topic.clone(), membership, JobQueue::default());
        Self {
            driver: MemberDriver::new(reader.context.client.clone(), member),
            idle: IdleMemberWarning::of(reader.origin),
            may_commit: false,
        }
    }

    /// Commits the finished jobs without waiting for the next poll.
    pub(super) fn start_commit(&mut self) {
        // The server rejects a commit request that names a revoked partition, so such a commit is left to a poll.
        if self.may_commit && !self.driver.member.progress.has_handover_commit() {
            self.may_commit = !self.driver.start_commit();
        }
    }

    /// Warns if the member stays idle, and stops reading the topics that the group has finished.
    pub(super) async fn review_topics(&mut self, reader: &mut TopicReader) {
        let member = &mut self.driver.member;
        let group = &member.membership.group;
        self.idle
            .warn_if_due(&reader.context.client, group, reader.topic.as_str())
            .await;

        let committed = || member.progress.commits();
        reader
            .drop_finished_topics(group, &mut member.topics, committed)
            .await;
    }

    pub(super) fn fetch(&mut self, reader: &TopicReader, demand: Demand) {
        let member = &self.driver.member;
        let Demand::AllExcept(paused) = demand else {
            // Fetch one message per heartbeat interval. That keeps the session alive, and may find work for a free slot.
            return self.driver.fetch(PollPlan {
                delay: member.membership.heartbeat_interval(),
                ..PollPlan::minimal()
            });
        };

        let queue = &member.progress;
        let is_brief = reader.needs_brief_polls() || !paused.is_empty() || queue.is_handing_over();
        let wait = if queue.has_handover_commit() && !self.driver.is_committing() {
            // This poll carries a commit for which another member is waiting.
            Duration::ZERO
        } else if is_brief {
            POLL_WAIT_BRIEF
        } else {
            self.idle.due_in().unwrap_or(POLL_WAIT)
        };
        self.driver.fetch(PollPlan {
            paused,
            ..PollPlan::new(RECORDS_MAX as u64, wait)
        });
    }

    pub(super) async fn handle(&mut self, reader: &mut TopicReader, event: MemberEvent) -> Outcome {
        self.may_commit |= matches!(
            event,
            MemberEvent::Fetched(_) | MemberEvent::Discarded | MemberEvent::Committed(Ok(()))
        );
        reader
            .on_member_event(&mut self.driver, &mut self.idle, event)
            .await
    }

    /// Returns whether the group has committed everything up to `--until end`.
    pub(super) async fn is_complete(&self, reader: &mut TopicReader) -> Outcome<bool> {
        let member = &self.driver.member;
        let Some(ends) = &mut reader.until else {
            return Ok(false);
        };
        let Some(fetched) = member.progress.fetched() else {
            return Ok(false);
        };

        let has_work_left = !ends.is_assignment_reached(&member.topics, fetched)
            || member.progress.to_commit().is_some()
            || self.driver.is_polling();
        if has_work_left {
            return Ok(false);
        }
        reader.is_group_finished(&member.membership).await
    }
}
