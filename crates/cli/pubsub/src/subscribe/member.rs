//! Following as a member of a group, by long polls.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use hark_client::consumer::{GroupMember, POLL_WAIT, PollCursors};
use hark_client::{CallError, Request};
use http_api::{GroupAnswer, PollAnswer};
use model::limits::{POLL_RECORDS_DEFAULT, POLL_RECORDS_MAX};
use terminal::exit::Outcome;
use terminal::stop::HURRY;
use tokio::time::{Instant, sleep, timeout};

use super::handover::HandoverDeadline;
use super::heartbeat::{Beat, Heartbeat};
use super::idle::Idle;
use super::leave::READER_PATIENCE;
use super::pipe_reader::Doing;
use super::{End, Ending, Reading, SubscribeArgs};
use crate::group_request;

/// The same of the first one: its answer tells that there is a server, which is waited for from then on.
const POLL_WAIT_FIRST: Duration = Duration::from_millis(300);
/// The same before the end that was asked for, and while a revoked partition is not released.
const POLL_WAIT_AT_END: Duration = Duration::from_millis(200);

/// One member.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) reading: Reading,
    pub(super) group: GroupMember,
    /// Whether the group may know of this member.
    has_asked: bool,
    pub(super) heartbeat: Heartbeat,
    idle: Idle,
    pub(super) handover: Option<HandoverDeadline>,
    heartbeat_cursors: PollCursors,
}

/// Shows messages until the end; then commits what was finished, and leaves.
pub(super) async fn run(
    reading: Reading,
    group: &str,
    args: &SubscribeArgs,
    mut ending: Ending,
) -> Outcome {
    let membership = reading.membership(group, args);
    let mut member = Member {
        idle: Idle::of(reading.origin),
        heartbeat: Heartbeat::new(membership.heartbeat_interval()),
        group: GroupMember::new(reading.topic.clone(), membership),
        reading,
        has_asked: false,
        handover: None,
        heartbeat_cursors: PollCursors::default(),
    };
    let end = ending.of(member.follow()).await;
    if member.has_asked {
        let is_over = tokio::select! {
            () = member.say_goodbye(end.as_ref().ok(), &ending.reader) => true,
            () = ending.stop.again() => false,
        };
        if !is_over {
            // Else the others would have to wait for the end of the session.
            let client = &member.reading.context.client;
            let _ = timeout(HURRY, member.group.membership.leave(client)).await;
        }
    }
    // What the reader was not given comes again.
    member.reading.context.out.kept().clear();
    member.reading.finish(end?, &mut ending).await
}

impl Member {
    async fn follow(&mut self) -> Outcome<End> {
        while !self.reading.is_done() && !self.has_come_to_end().await? {
            if let Some(answer) = self.heartbeat.answer().await {
                self.on_heartbeat(answer);
            }
            if self.group.reads_at_commits() {
                self.group.progress.finish();
            }
            self.end_overdue_handover().await;
            let client = &self.reading.context.client;
            let (group, topic) = (&self.group.membership.group, &self.reading.topic);
            self.idle.tell(client, group, topic).await;
            let (request, sent) = self.poll();
            self.has_asked = true;
            let output = Rc::clone(&self.reading.printer.output);
            let Some(answer) = output.quota.unless_used_up(self.ask(&request)).await else {
                break;
            };
            match answer {
                Ok(answer) => {
                    self.reading.reached().await;
                    self.show(sent, answer).await?;
                }
                Err(error) => self.recover(&sent, error).await?,
            }
        }
        Ok(End::Complete)
    }

    /// Polls. What the reader finishes meanwhile is committed at once.
    async fn ask(&mut self, request: &Request) -> Result<PollAnswer<'static>, CallError> {
        let client = self.reading.context.client.clone();
        let mut answer = pin!(client.ask(request));
        if let Some(since) = self.group.progress.in_hand_since() {
            tokio::select! {
                biased;
                answer = &mut answer => return answer,
                () = self.reading.outlet.asked_for_more(since) => self.group.progress.finish(),
            }
            // If this fails, the next poll commits it, or tells what is wrong.
            let _ = self.commit().await;
        }
        answer.await
    }

    fn poll(&self) -> (Request, PollCursors) {
        let wait = match self.reading.retry.is_connected() {
            false => POLL_WAIT_FIRST,
            true if self.reading.until.is_some() || self.group.progress.has_revoked() => {
                POLL_WAIT_AT_END
            }
            true => self.idle.due_in().unwrap_or(POLL_WAIT),
        };
        // As many as a quick reader takes, so that it does not wait for a commit after every few.
        let pace = match self.reading.outlet.is_pipe() {
            true => self.group.progress.burst(),
            false => POLL_RECORDS_MAX,
        };
        let most = pace.clamp(POLL_RECORDS_DEFAULT, POLL_RECORDS_MAX) as u64;
        let left = self.reading.printer.quota().left().unwrap_or(u64::MAX);
        self.group
            .poll(left.min(most), self.reading.context.client.poll_wait(wait))
    }

    /// Shows an answer as fast as the reader takes it, and stays a member meanwhile.
    async fn show(&mut self, sent: PollCursors, mut answer: PollAnswer<'static>) -> Outcome {
        self.reading.retry.succeeded();
        self.heartbeat.renew();
        let has_only_duplicates = self.group.on_records(sent, &mut answer)?;
        if answer.generation == Some(0) {
            return Ok(());
        }
        answer
            .gaps
            .iter()
            .for_each(|gap| self.reading.printer.gap(gap));
        self.reading.hear_of_topic(&answer.cursor);
        self.idle
            .hear(&answer, self.reading.missing_topic.is_awaited());
        self.reading.unavailable.hear(answer.unavailable);
        if has_only_duplicates {
            sleep(POLL_WAIT_FIRST).await;
        }
        while !self.group.buffered().is_empty() && !self.reading.printer.is_done() {
            self.show_burst().await?;
        }
        Ok(())
    }

    async fn show_burst(&mut self) -> Outcome {
        let burst = match self.reading.outlet.is_pipe() {
            true => self.group.progress.burst_of(self.group.buffered().len()),
            false => usize::MAX,
        };
        let Some(mut up_to) = self.group.progress.last_offered() else {
            return Ok(());
        };
        let (printer, out) = (&mut self.reading.printer, &mut self.reading.context.out);
        for _ in 0..burst {
            let Some(record) = self.group.buffered().front().filter(|_| !printer.is_done()) else {
                break;
            };
            printer.record(out, record)?;
            if printer.refusal().is_ok() {
                self.group.pop(&mut up_to);
            }
        }
        self.group.progress.offer(up_to, Instant::now());
        loop {
            tokio::select! {
                biased;
                // Waits while the lines of other topics fill the pipe.
                passed = self.reading.pass_on() => break passed?,
                beat = self.heartbeat.next() => self.beat(beat),
            }
        }
        self.until_taken().await
    }

    /// Waits for the reader, and tells the group meanwhile that this member lives.
    async fn until_taken(&mut self) -> Outcome {
        loop {
            tokio::select! {
                biased;
                taken = self.reading.outlet.taken() => {
                    taken?;
                    self.note_taken();
                    return Ok(());
                }
                beat = self.heartbeat.next() => self.beat(beat),
            }
        }
    }

    /// Tells the group that this member lives, and hears what it says.
    pub(super) fn beat(&mut self, beat: Beat) {
        match beat {
            Beat::Due => {
                let (request, sent) = self.group.poll(1, Duration::ZERO);
                self.heartbeat_cursors = sent;
                self.heartbeat.send(&self.reading.context.client, request);
            }
            Beat::Answered(answer) => self.on_heartbeat(answer),
        }
    }

    pub(super) fn note_taken(&mut self) {
        self.group.progress.taken(Instant::now());
        if !self.reading.outlet.is_pipe() {
            self.group.progress.finish();
        }
    }

    fn on_heartbeat(&mut self, answer: Result<PollAnswer<'static>, CallError>) {
        let sent = std::mem::take(&mut self.heartbeat_cursors);
        self.group.on_heartbeat(sent, &answer);
    }

    async fn recover(&mut self, sent: &PollCursors, error: CallError) -> Outcome {
        match self.group.recover(sent, &error) {
            true => Ok(()),
            false => self.reading.retry.pause(error).await,
        }
    }

    /// Whether the group has finished everything before the end that was asked for.
    async fn has_come_to_end(&mut self) -> Outcome<bool> {
        let (Some(ends), Some(fetched)) = (&mut self.reading.until, &self.group.progress.fetched)
        else {
            return Ok(false);
        };
        if !ends.is_share_reached(fetched) {
            return Ok(false);
        }
        if let Some(since) = self.group.progress.in_hand_since() {
            match self.reading.outlet.doing().await {
                Doing::Asks | Doing::Collects => self.group.progress.finish(),
                Doing::Unknown if since.elapsed() >= READER_PATIENCE => return Ok(true),
                Doing::Works | Doing::Unknown => return Ok(false),
            }
        }
        if let Err(error) = self.commit().await {
            // The next poll commits what it can, or reports the lost membership.
            if !error.is_membership_lost() {
                self.recover(&PollCursors::default(), error).await?;
            }
            return Ok(false);
        }
        if self.group.membership.never_commits {
            return Ok(true);
        }
        let request = group_request(&self.group.membership.group, Request::get, &[])?;
        let group: GroupAnswer = self.reading.context.client.call(&request).await?;
        let ends = self.reading.until.as_ref();
        Ok(ends.is_some_and(|ends| ends.is_finished(&self.reading.topic, &group)))
    }
}
