//! Prints topics as a member of a consumer group, at the pace of the program that reads the output.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use hark_client::consumer::{GroupMember, POLL_WAIT, POLL_WAIT_BRIEF, PollCursors};
use hark_client::{CallError, Request};
use http_api::PollAnswer;
use model::limits::{POLL_RECORDS_DEFAULT, POLL_RECORDS_MAX};
use terminal::exit::Outcome;
use terminal::stop::HURRY;
use tokio::time::{Instant, sleep, timeout};

use super::handover::HandoverDeadline;
use super::heartbeat::{Heartbeat, HeartbeatEvent};
use super::idle::IdleMemberWarning;
use super::leave::WORKER_GRACE_PERIOD;
use super::reader_probe::ReaderActivity;
use super::{StopEvents, StopReason, SubscribeArgs, TopicReader};

/// The poll duration with `--until end`, and while a revoked partition is still held.
const POLL_WAIT_AT_END: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub(super) struct Member {
    pub(super) reader: TopicReader,
    pub(super) group: GroupMember,
    /// Whether a poll was sent, so that the member may have joined.
    has_polled: bool,
    pub(super) heartbeat: Heartbeat,
    idle: IdleMemberWarning,
    pub(super) handover: Option<HandoverDeadline>,
    heartbeat_cursors: PollCursors,
}

/// Prints messages until stopped, then commits the finished ones and leaves the group.
pub(super) async fn run(
    reader: TopicReader,
    group: &str,
    args: &SubscribeArgs,
    mut stop_events: StopEvents,
) -> Outcome {
    let membership = reader.membership(group, args);
    let mut member = Member {
        idle: IdleMemberWarning::of(reader.origin),
        heartbeat: Heartbeat::new(membership.heartbeat_interval()),
        group: GroupMember::new(reader.topic.clone(), membership),
        reader,
        has_polled: false,
        handover: None,
        heartbeat_cursors: PollCursors::default(),
    };

    let end = stop_events.of(member.follow()).await;
    if member.has_polled {
        let is_over = tokio::select! {
            () = member.shut_down(end.as_ref().ok(), &stop_events.close_watcher) => true,
            () = stop_events.stop.again() => false,
        };
        if !is_over {
            // A second signal cut the shutdown short. Still leave, or the group would wait for the session timeout.
            let client = &member.reader.context.client;
            let _ = timeout(HURRY, member.group.membership.leave(client)).await;
        }
    }

    // Discard the unwritten output: its messages are not committed, so the group redelivers them.
    member.reader.context.out.kept().clear();
    member.reader.finish(end?, &mut stop_events).await
}

impl Member {
    async fn follow(&mut self) -> Outcome<StopReason> {
        while !self.reader.is_done() && !self.is_complete().await? {
            if let Some(answer) = self.heartbeat.answer().await {
                self.on_heartbeat(answer);
            }
            if self.group.reads_at_commits() {
                self.group.progress.finish();
            }
            self.end_overdue_handover().await;

            let client = &self.reader.context.client;
            let group = &self.group.membership.group;
            let topic = &self.reader.topic;
            self.idle.warn_if_due(client, group, topic.as_str()).await;
            let committed = || self.group.progress.committed.clone();
            self.reader
                .drop_finished_topics(group, &mut self.group.topics, committed)
                .await;

            let (request, sent) = self.poll();
            self.has_polled = true;
            let output = Rc::clone(&self.reader.printer.output);
            let Some(answer) = output.quota.unless_used_up(self.ask(&request)).await else {
                break;
            };
            match answer {
                Ok(answer) => {
                    self.reader.reached().await;
                    self.show(sent, answer).await?;
                }
                Err(error) => self.recover(&sent, error).await?,
            }
        }
        Ok(StopReason::Complete)
    }

    /// Sends a poll. If the worker finishes its messages during the poll, commits them at once.
    async fn ask(&mut self, request: &Request) -> Result<PollAnswer<'static>, CallError> {
        let client = self.reader.context.client.clone();
        let mut answer = pin!(client.ask(request));
        if let Some(since) = self.group.progress.processing_since() {
            tokio::select! {
                biased;
                answer = &mut answer => return answer,
                () = self.reader.stdout.until_reader_waits(since) => self.group.progress.finish(),
            }
            // If this fails, the next poll retries the commit or reports the error.
            let _ = self.commit().await;
        }
        answer.await
    }

    fn poll(&self) -> (Request, PollCursors) {
        let wait = if !self.reader.retry.is_connected() {
            POLL_WAIT_BRIEF
        } else if self.reader.until.is_some() || self.group.progress.has_revoked() {
            POLL_WAIT_AT_END
        } else {
            self.idle.due_in().unwrap_or(POLL_WAIT)
        };
        // Fetches a whole burst, so that a fast worker does not wait for a commit after every few records.
        let pace = if self.reader.stdout.is_pipe() {
            self.group.progress.burst()
        } else {
            POLL_RECORDS_MAX
        };
        let most = pace.clamp(POLL_RECORDS_DEFAULT, POLL_RECORDS_MAX) as u64;
        let left = self.reader.printer.quota().left().unwrap_or(u64::MAX);
        self.group
            .poll(left.min(most), self.reader.context.client.poll_wait(wait))
    }

    async fn show(&mut self, sent: PollCursors, mut answer: PollAnswer<'static>) -> Outcome {
        self.reader.retry.succeeded();
        self.heartbeat.renew();
        if answer.generation == Some(0) {
            self.group.on_records(sent, &mut answer)?;
            return Ok(());
        }
        self.reader.on_poll(&mut answer)?;
        let has_only_duplicates = self.group.on_records(sent, &mut answer)?;
        self.idle
            .update(&answer, self.reader.missing_topic.is_missing());
        if has_only_duplicates {
            sleep(POLL_WAIT_BRIEF).await;
        }
        while !self.group.buffered().is_empty() && !self.reader.printer.is_done() {
            self.show_burst().await?;
        }
        Ok(())
    }

    async fn show_burst(&mut self) -> Outcome {
        let burst = if self.reader.stdout.is_pipe() {
            self.group.progress.burst_of(self.group.buffered().len())
        } else {
            usize::MAX
        };
        let Some(mut up_to) = self.group.progress.last_offered() else {
            return Ok(());
        };
        let out = &mut self.reader.context.out;
        self.reader
            .printer
            .burst(out, &mut self.group, burst, &mut up_to)?;
        self.group.progress.offer(up_to, Instant::now());
        loop {
            tokio::select! {
                biased;
                // Waits while the lines of other topics fill the pipe.
                passed = self.reader.queue_output() => break passed?,
                beat = self.heartbeat.next() => self.beat(beat),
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
                beat = self.heartbeat.next() => self.beat(beat),
            }
        }
    }

    /// Sends a heartbeat that is due, or applies the response to one.
    pub(super) fn beat(&mut self, beat: HeartbeatEvent) {
        match beat {
            HeartbeatEvent::Due => {
                let (request, sent) = self.group.poll(1, Duration::ZERO);
                self.heartbeat_cursors = sent;
                self.heartbeat.send(&self.reader.context.client, request);
            }
            HeartbeatEvent::Answered(answer) => self.on_heartbeat(answer),
        }
    }

    pub(super) fn note_taken(&mut self) {
        self.group.progress.taken(Instant::now());
        if !self.reader.stdout.is_pipe() {
            self.group.progress.finish();
        }
    }

    fn on_heartbeat(&mut self, answer: Result<PollAnswer<'static>, CallError>) {
        let sent = std::mem::take(&mut self.heartbeat_cursors);
        self.group.on_heartbeat(sent, &answer);
    }

    async fn recover(&mut self, sent: &PollCursors, error: CallError) -> Outcome {
        if !self.group.recover(sent, &error) {
            self.reader.recover(error).await?;
            self.group.topics.selection.clone_from(&self.reader.topic);
        }
        Ok(())
    }

    /// Returns whether the group has committed everything up to `--until end`.
    async fn is_complete(&mut self) -> Outcome<bool> {
        let Some(ends) = &mut self.reader.until else {
            return Ok(false);
        };
        let Some(fetched) = &self.group.progress.fetched else {
            return Ok(false);
        };
        if !ends.is_assignment_reached(&self.group.topics, fetched) {
            if ends.is_in_predecessor() {
                self.finish_captured().await;
            }
            return Ok(false);
        }

        if let Some(since) = self.group.progress.processing_since() {
            match self.reader.stdout.reader_activity().await {
                ReaderActivity::Waiting | ReaderActivity::Capturing => self.group.progress.finish(),
                ReaderActivity::Unknown if since.elapsed() >= WORKER_GRACE_PERIOD => {
                    return Ok(true);
                }
                ReaderActivity::Busy | ReaderActivity::Unknown => return Ok(false),
            }
        }

        if let Err(error) = self.commit().await {
            // After a lost membership or permission, the next poll commits what it can, or reports the error.
            if !error.is_membership_lost() && !error.is_about_login() {
                self.recover(&PollCursors::default(), error).await?;
            }
            return Ok(false);
        }
        self.reader.is_group_finished(&self.group.membership).await
    }

    /// Counts the printed messages as finished if the parent process captures the output and a poll has returned
    /// nothing new. Such a process is never seen to ask for more input. Without this step the group would stall,
    /// because it reads a successor topic only after the predecessor is committed.
    async fn finish_captured(&mut self) {
        let since = self.group.progress.processing_since();
        if since.is_some_and(|it| it.elapsed() >= POLL_WAIT_AT_END)
            && self.reader.stdout.reader_activity().await == ReaderActivity::Capturing
        {
            self.group.progress.finish();
        }
    }
}
