//! Prints topics as a member of a consumer group, at the pace of the *worker*: the program that reads the output.

use std::rc::Rc;
use std::time::Duration;

use hark_client::consumer::{
    GroupMember, MemberDriver, MemberEvent, POLL_WAIT, POLL_WAIT_BRIEF, PollCursors, PollPlan,
    Progress,
};
use model::limits::{POLL_RECORDS_DEFAULT, POLL_RECORDS_MAX};
use terminal::exit::Outcome;
use terminal::stop::HURRY;
use tokio::time::{Instant, timeout};

use super::handover::HandoverDeadline;
use super::idle::IdleMemberWarning;
use super::leave::WORKER_GRACE_PERIOD;
use super::reader_probe::ReaderActivity;
use super::{StopEvents, StopReason, SubscribeArgs, TopicReader};

/// The poll duration with `--until end`, and while a revoked partition still has uncommitted messages.
const POLL_WAIT_AT_END: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub(super) struct Member {
    pub(super) reader: TopicReader,
    pub(super) driver: MemberDriver,
    idle: IdleMemberWarning,
    pub(super) handover: Option<HandoverDeadline>,
}

/// Prints messages until stopped, then commits the finished ones and leaves the group.
pub(super) async fn run(
    reader: TopicReader,
    group: &str,
    args: &SubscribeArgs,
    mut stop_events: StopEvents,
) -> Outcome {
    let member = GroupMember::new(reader.topic.clone(), reader.membership(group, args));
    let mut member = Member {
        driver: MemberDriver::new(reader.context.client.clone(), member),
        idle: IdleMemberWarning::of(reader.origin),
        reader,
        handover: None,
    };

    let end = stop_events.of(member.follow()).await;
    if member.driver.may_have_joined() {
        let is_over = tokio::select! {
            () = member.shut_down(end.as_ref().ok(), &stop_events.close_watcher) => true,
            () = stop_events.stop.again() => false,
        };
        if !is_over {
            // A second signal cut the shutdown short. Still leave, or the group would wait for the session timeout.
            let _ = timeout(HURRY, member.driver.leave_at_once()).await;
        }
    }

    // Discard the unwritten output: its messages are not committed, so the group redelivers them.
    member.reader.context.out.kept().clear();
    member.reader.finish(end?, &mut stop_events).await
}

impl Member {
    pub(super) const fn progress(&self) -> &Progress {
        &self.driver.member.progress
    }

    pub(super) const fn progress_mut(&mut self) -> &mut Progress {
        &mut self.driver.member.progress
    }

    async fn follow(&mut self) -> Outcome<StopReason> {
        while !self.reader.is_done() && !self.is_complete().await? {
            if self.driver.member.reads_at_commits() {
                self.progress_mut().finish();
            }
            self.end_overdue_handover().await;

            let member = &mut self.driver.member;
            let client = &self.reader.context.client;
            let group = &member.membership.group;
            let topic = &self.reader.topic;
            self.idle.warn_if_due(client, group, topic.as_str()).await;
            let committed = || member.progress.committed.clone();
            self.reader
                .drop_finished_topics(group, &mut member.topics, committed)
                .await;

            let output = Rc::clone(&self.reader.printer.output);
            let Some(event) = output.quota.unless_used_up(self.fetch()).await else {
                break;
            };
            self.reader
                .on_member_event(&mut self.driver, &mut self.idle, event)
                .await?;

            while !self.driver.member.buffered().is_empty() && !self.reader.printer.is_done() {
                self.show_burst().await?;
            }
        }
        Ok(StopReason::Complete)
    }

    /// Asks for messages, and waits until a poll ends. If the worker finishes its messages meanwhile, commits them at once.
    async fn fetch(&mut self) -> MemberEvent {
        self.driver.fetch(self.plan_poll());
        if let Some(since) = self.progress().processing_since() {
            tokio::select! {
                biased;
                event = self.driver.next() => return event,
                () = self.reader.stdout.until_reader_waits(since) => self.progress_mut().finish(),
            }
            // If this fails, the next poll retries the commit or reports the error.
            let _ = self.driver.commit().await;
        }
        self.driver.next().await
    }

    fn plan_poll(&self) -> PollPlan {
        let wait = if !self.reader.retry.is_connected() {
            POLL_WAIT_BRIEF
        } else if self.reader.until.is_some() || self.progress().has_revoked() {
            POLL_WAIT_AT_END
        } else {
            self.idle.due_in().unwrap_or(POLL_WAIT)
        };
        // Fetch at least as many records as are written to the pipe at once (a burst), so that a fast worker does not
        // wait for a commit after every few records.
        let pace = if self.reader.stdout.is_pipe() {
            self.progress().burst()
        } else {
            POLL_RECORDS_MAX
        };
        let most = pace.clamp(POLL_RECORDS_DEFAULT, POLL_RECORDS_MAX) as u64;
        let left = self.reader.printer.quota().left().unwrap_or(u64::MAX);
        PollPlan::new(left.min(most), wait)
    }

    async fn show_burst(&mut self) -> Outcome {
        let burst = if self.reader.stdout.is_pipe() {
            self.progress()
                .burst_of(self.driver.member.buffered().len())
        } else {
            usize::MAX
        };
        let Some(mut up_to) = self.progress().last_offered() else {
            return Ok(());
        };
        let out = &mut self.reader.context.out;
        self.reader
            .printer
            .burst(out, &mut self.driver.member, burst, &mut up_to)?;
        self.progress_mut().offer(up_to, Instant::now());
        loop {
            tokio::select! {
                biased;
                // Waits while the lines of other topics fill the pipe.
                passed = self.reader.queue_output() => break passed?,
                _heartbeat = self.driver.next() => {}
            }
        }
        self.until_taken().await
    }

    /// Sends heartbeats until the worker has read the output.
    async fn until_taken(&mut self) -> Outcome {
        loop {
            tokio::select! {
                biased;
                taken = self.reader.stdout.taken() => {
                    taken?;
                    self.note_taken();
                    return Ok(());
                }
                _heartbeat = self.driver.next() => {}
            }
        }
    }

    pub(super) fn note_taken(&mut self) {
        self.progress_mut().taken(Instant::now());
        if !self.reader.stdout.is_pipe() {
            self.progress_mut().finish();
        }
    }

    /// Returns whether the group has committed everything up to `--until end`.
    async fn is_complete(&mut self) -> Outcome<bool> {
        let Some(ends) = &mut self.reader.until else {
            return Ok(false);
        };
        let Some(fetched) = &self.driver.member.progress.fetched else {
            return Ok(false);
        };
        if !ends.is_assignment_reached(&self.driver.member.topics, fetched) {
            if ends.is_in_predecessor() {
                self.finish_captured().await;
            }
            return Ok(false);
        }

        if let Some(since) = self.progress().processing_since() {
            match self.reader.stdout.reader_activity().await {
                ReaderActivity::Waiting | ReaderActivity::Capturing => {
                    self.progress_mut().finish();
                }
                ReaderActivity::Unknown if since.elapsed() >= WORKER_GRACE_PERIOD => {
                    return Ok(true);
                }
                ReaderActivity::Busy | ReaderActivity::Unknown => return Ok(false),
            }
        }

        if let Err(error) = self.driver.commit().await {
            // After a lost membership or permission, the next poll commits what it can, or reports the error.
            let is_left_to_poll = error.is_membership_lost() || error.is_about_login();
            if !is_left_to_poll && !self.driver.member.recover(&PollCursors::default(), &error) {
                self.reader.recover_member(&mut self.driver, error).await?;
            }
            return Ok(false);
        }
        self.reader
            .is_group_finished(&self.driver.member.membership)
            .await
    }

    /// Counts the printed messages as finished if the parent process captures the output and read them at least
    /// [`POLL_WAIT_AT_END`] ago.
    ///
    /// Such a process is never seen to ask for more input. Without this step the group would stall after a change of
    /// the topic's mode or partition count, because it reads the new topic id only after the old one is committed.
    async fn finish_captured(&mut self) {
        let since = self.progress().processing_since();
        if since.is_some_and(|it| it.elapsed() >= POLL_WAIT_AT_END)
            && self.reader.stdout.reader_activity().await == ReaderActivity::Capturing
        {
            self.progress_mut().finish();
        }
    }
}
