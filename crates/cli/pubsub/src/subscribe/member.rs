//! Following as a member of a group, by long polls.

use std::collections::{BTreeSet, VecDeque};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use hark_client::{CallError, Request};
use http_api::{GroupAnswer, PollAnswer, RecordAnswer};
use model::PartitionIndex;
use model::limits::{POLL_RECORDS_DEFAULT, POLL_RECORDS_MAX};
use terminal::exit::Outcome;
use terminal::stop::HURRY;
use tokio::time::{Instant, sleep, timeout};
use wire::cursor::Cursor;

use super::handover::HandoverDeadline;
use super::heartbeat::{Beat, Heartbeat};
use super::idle::Idle;
use super::leave::READER_PATIENCE;
use super::membership::{Membership, is_of_deleted_topic, is_out, keep_alive};
use super::pipe_reader::Doing;
use super::progress::Progress;
use super::revocations::Revocations;
use super::{End, Ending, Reading, SubscribeArgs};
use crate::group_request;

/// How long one poll waits. Short enough that a dead connection is noticed, long enough to be rare.
const POLL_WAIT: Duration = Duration::from_secs(20);
/// The same of the first one: its answer tells that there is a server, which is waited for from then on.
const POLL_WAIT_FIRST: Duration = Duration::from_millis(300);
/// The same before the end that was asked for, and while a revoked partition is not released.
const POLL_WAIT_AT_END: Duration = Duration::from_millis(200);
const ZERO: Duration = Duration::ZERO;

/// One member.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) reading: Reading,
    pub(super) membership: Membership,
    /// Whether the group may know of this member.
    has_asked: bool,
    /// Fetched and not yet shown.
    ahead: VecDeque<RecordAnswer<'static>>,
    pub(super) progress: Progress,
    pub(super) heartbeat: Heartbeat,
    idle: Idle,
    revocations: Revocations,
    pub(super) handover: Option<HandoverDeadline>,
    /// The `cursor` and the `after` of the heartbeat in flight.
    heartbeat_cursors: (Option<Cursor>, Option<Cursor>),
    /// The server is of a release that always reads on at the commits.
    reads_at_commits: bool,
}

/// Shows messages until the end; then commits what was finished, and leaves.
pub(super) async fn run(
    reading: Reading,
    group: &str,
    args: &SubscribeArgs,
    mut ending: Ending,
) -> Outcome {
    let membership = Membership::of(&reading, group, args);
    let mut member = Member {
        idle: Idle::of(reading.origin),
        reading,
        has_asked: false,
        ahead: VecDeque::new(),
        progress: Progress::new(),
        heartbeat: Heartbeat::new(membership.session()),
        revocations: Revocations::new(args.no_commit),
        handover: None,
        heartbeat_cursors: (None, None),
        membership,
        reads_at_commits: false,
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
            let _ = timeout(HURRY, member.membership.leave(client)).await;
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
                self.hear(answer);
            }
            if self.reads_at_commits {
                self.progress.finish();
            }
            self.end_overdue_handover().await;
            let client = &self.reading.context.client;
            let (group, topic) = (&self.membership.group, &self.reading.topic);
            self.idle.tell(client, group, topic).await;
            let after = self.after();
            let news = self.progress.news().cloned();
            let request = self.poll();
            self.has_asked = true;
            let output = Rc::clone(&self.reading.printer.output);
            let Some(answer) = output.quota.unless_used_up(self.ask(&request)).await else {
                break;
            };
            match answer {
                Ok(answer) => {
                    self.progress.committed(news);
                    self.reading.reached().await;
                    self.show(answer, after.as_ref()).await?;
                }
                Err(error) => self.recover(error, after.is_some()).await?,
            }
        }
        Ok(End::Complete)
    }

    /// Polls. What the reader finishes meanwhile is committed at once.
    async fn ask(&mut self, request: &Request) -> Result<PollAnswer<'static>, CallError> {
        let client = self.reading.context.client.clone();
        let mut answer = pin!(client.ask(request));
        if let Some(since) = self.progress.in_hand_since() {
            tokio::select! {
                biased;
                answer = &mut answer => return answer,
                () = self.reading.outlet.asked_for_more(since) => self.progress.finish(),
            }
            // If this fails, the next poll commits it, or tells what is wrong.
            let _ = self.commit().await;
        }
        answer.await
    }

    fn after(&self) -> Option<Cursor> {
        let fetched = || {
            self.progress
                .fetched
                .clone()
                .filter(|_| self.membership.never_commits)
        };
        self.progress
            .after()
            .or_else(fetched)
            .filter(|_| !self.reads_at_commits)
    }

    fn poll(&self) -> Request {
        let wait = match self.reading.retry.is_connected() {
            false => POLL_WAIT_FIRST,
            true if self.reading.until.is_some() || self.progress.has_revoked() => POLL_WAIT_AT_END,
            true => self.idle.due_in().unwrap_or(POLL_WAIT),
        };
        // As many as a quick reader takes, so that it does not wait for a commit after every few.
        let pace = match self.reading.outlet.is_pipe() {
            true => self.progress.burst(),
            false => POLL_RECORDS_MAX,
        };
        let most = pace.clamp(POLL_RECORDS_DEFAULT, POLL_RECORDS_MAX) as u64;
        let left = self.reading.printer.quota().left().unwrap_or(u64::MAX);
        self.request(left.min(most), self.reading.context.client.poll_wait(wait))
    }

    /// A poll that commits what is finished.
    pub(super) fn request(&self, most: u64, wait: Duration) -> Request {
        let (news, after) = (self.progress.news().cloned(), self.after());
        let request = Request::get(&["poll"])
            .or_post(&["poll"])
            .query("topic", &self.reading.topic);
        self.membership
            .introduce(request)
            .query("max", most)
            .query("timeout_ms", wait.as_millis())
            .query_opt("cursor", news.or_else(|| after.as_ref().map(keep_alive)))
            .query_opt("after", after)
            .waits(wait)
    }

    /// Shows an answer as fast as the reader takes it, and stays a member meanwhile.
    async fn show(&mut self, answer: PollAnswer<'static>, after: Option<&Cursor>) -> Outcome {
        self.reading.retry.succeeded();
        self.heartbeat.renew();
        if answer.generation == Some(0) {
            // The group still waits for others.
            return Ok(());
        }
        let gaps = answer.gaps.iter();
        gaps.for_each(|gap| self.reading.printer.gap(gap));
        self.reading.hear_of_topic(&answer.cursor);
        self.idle
            .hear(&answer, self.reading.missing_topic.is_awaited());
        let fetched = self
            .revocations
            .owned(&self.reading.topic, &answer, after)?;
        self.progress.keep(&self.owned(&fetched));
        // Places in a topic that was deleted say nothing of a new one with its name.
        let after = after.filter(|after| after.topic() == fetched.topic());
        self.progress.fetch(fetched, after);
        let came = answer.records.len();
        self.ahead = answer.records.into();
        self.reading.unavailable.hear(answer.unavailable);
        if let Some(after) = after {
            // A coordinator of an earlier release reads on at the commits.
            self.ahead.retain(|record| {
                let next = after.position(PartitionIndex(record.partition));
                next.is_none_or(|next| record.offset >= next.get())
            });
            if self.ahead.is_empty() && came > 0 {
                sleep(POLL_WAIT_FIRST).await;
            }
        }
        if self.ahead.is_empty() {
            self.progress.pass_over();
        }
        while !self.ahead.is_empty() && !self.reading.printer.is_done() {
            self.show_burst().await?;
        }
        Ok(())
    }

    async fn show_burst(&mut self) -> Outcome {
        let burst = match self.reading.outlet.is_pipe() {
            true => self.progress.burst_of(self.ahead.len()),
            false => usize::MAX,
        };
        let Some(mut up_to) = self.progress.last_offered() else {
            return Ok(());
        };
        let (printer, out) = (&mut self.reading.printer, &mut self.reading.context.out);
        for _ in 0..burst {
            let Some(record) = self.ahead.front().filter(|_| !printer.is_done()) else {
                break;
            };
            printer.record(out, record)?;
            if printer.refusal().is_ok() {
                self.progress
                    .pass(&mut up_to, record.partition, record.offset);
                self.ahead.pop_front();
            }
        }
        if self.ahead.is_empty() {
            up_to = self.progress.with_fetched(up_to);
        }
        self.progress.offer(up_to, Instant::now());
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
                let request = self.request(1, ZERO);
                self.heartbeat_cursors = (self.progress.news().cloned(), self.after());
                self.heartbeat.send(&self.reading.context.client, request);
            }
            Beat::Answered(answer) => self.hear(answer),
        }
    }

    pub(super) fn note_taken(&mut self) {
        self.progress.taken(Instant::now());
        if !self.reading.outlet.is_pipe() {
            self.progress.finish();
        }
    }

    /// What a node says to a sign of life.
    fn hear(&mut self, answer: Result<PollAnswer<'static>, CallError>) {
        let (commit, after) = std::mem::take(&mut self.heartbeat_cursors);
        let topic = &self.reading.topic;
        match answer {
            Ok(answer) => {
                self.progress.committed(commit);
                if answer.generation != Some(0)
                    && let Ok(places) = self.revocations.owned(topic, &answer, after.as_ref())
                {
                    let owned = self.owned(&places);
                    self.ahead
                        .retain(|record| owned.contains(&PartitionIndex(record.partition)));
                    self.progress.keep(&owned);
                }
            }
            Err(error) if is_out(&error) => self.forget(),
            // The next poll tells what is wrong, if it still is.
            _ => {}
        }
    }

    /// Returns the partitions of the topic being read that a cursor names.
    fn owned(&self, places: &Cursor) -> BTreeSet<PartitionIndex> {
        let is_same = self.progress.fetched.as_ref().map(Cursor::topic) == Some(places.topic());
        let positions = places.positions().iter().filter(|_| is_same);
        positions.map(|(index, _)| *index).collect()
    }

    /// After a rebalance what was fetched may belong to another member, who will show it.
    async fn recover(&mut self, error: CallError, was_ahead: bool) -> Outcome {
        if (is_out(&error) || is_of_deleted_topic(&error)) && self.progress.fetched.is_some() {
            self.forget();
            return Ok(());
        }
        if was_ahead && error.code() == Some("invalid_query") {
            self.reads_at_commits = true;
            return Ok(());
        }
        self.reading.retry.pause(error).await
    }

    fn forget(&mut self) {
        self.ahead.clear();
        self.progress.forget();
    }

    /// Whether the group has finished everything before the end that was asked for.
    async fn has_come_to_end(&mut self) -> Outcome<bool> {
        let (Some(ends), Some(fetched)) = (&mut self.reading.until, &self.progress.fetched) else {
            return Ok(false);
        };
        if !ends.is_share_reached(fetched) {
            return Ok(false);
        }
        if let Some(since) = self.progress.in_hand_since() {
            match self.reading.outlet.doing().await {
                Doing::Asks | Doing::Collects => self.progress.finish(),
                Doing::Unknown if since.elapsed() >= READER_PATIENCE => return Ok(true),
                Doing::Works | Doing::Unknown => return Ok(false),
            }
        }
        if let Err(error) = self.commit().await {
            // The next poll commits what it can, or reports the lost membership.
            if !is_out(&error) {
                self.recover(error, false).await?;
            }
            return Ok(false);
        }
        if self.membership.never_commits {
            return Ok(true);
        }
        let request = group_request(&self.membership.group, Request::get, &[])?;
        let group: GroupAnswer = self.reading.context.client.call(&request).await?;
        let ends = self.reading.until.as_ref();
        Ok(ends.is_some_and(|ends| ends.is_finished(&self.reading.topic, &group)))
    }
}
