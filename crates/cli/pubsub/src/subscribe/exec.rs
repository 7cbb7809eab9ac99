//! `--exec`: a command runs for each message, and its exit code says whether the message is done.
//!
//! In a group the member reads ahead, and commits everything before the first message that is not done. A poll is always in
//! flight, which keeps the session and the hold on revoked partitions however long a command takes.

mod command;
mod failed_topic;
mod polling;
mod process;
mod queue;
mod turns;

use std::sync::Arc;
use std::time::Duration;

use hark_client::consumer::{Membership, Revocations};
use hark_client::{CallError, Request};
use http_api::{GroupAnswer, PollAnswer};
use terminal::exit::{Failure, Outcome, While as _};
use terminal::output::note;
use terminal::stop::HURRY;
use terminal::text::counted;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};
use wire::cursor::Cursor;

use self::command::{Phase, Work};
use self::failed_topic::FailedTopic;
use self::polling::Committing;
use self::queue::{Job, JobEnd, Queue};
pub(super) use self::turns::Turns;
use super::idle::Idle;
use super::{DRAIN_TIMEOUT, End, Ending, Reading, SubscribeArgs};
use crate::group_request;
use crate::sealing::Opened;

const RETRIES_DEFAULT: u32 = 3;

/// Reads a topic and runs the command.
#[derive(Debug)]
struct Runner {
    reading: Reading,
    /// `None` without a group.
    member: Option<Arc<Membership>>,
    work: Arc<Work>,
    phase: watch::Sender<Phase>,
    jobs: usize,
    queue: Queue,
    /// The cursor of the last answer.
    fetched: Option<Cursor>,
    /// The `after` of the poll in flight.
    after: Option<Cursor>,
    revocations: Revocations,
    /// The server is of a release that always reads from the group's commits.
    reads_at_commits: bool,
    idle: Idle,
    tasks: JoinSet<Event>,
    running: usize,
    is_polling: bool,
    committing: Committing,
    /// Whether something has happened since the last commit began.
    may_commit: bool,
    /// The pause before the next poll.
    pause: Duration,
    /// The refusal that ends a reading without a group, once its fetched messages are done.
    denied: Option<Failure>,
}

/// The result of a task.
#[derive(Debug)]
enum Event {
    Polled(Box<Result<PollAnswer<'static>, CallError>>),
    Committed(Cursor, Result<(), CallError>),
    Ran(Box<Job>, Outcome<JobEnd>),
}

/// Runs the command for each message until the end; then commits what is done, and leaves the group.
pub(super) async fn run(
    reading: Reading,
    args: &SubscribeArgs,
    command: &str,
    turns: &Arc<Turns>,
    mut ending: Ending,
) -> Outcome {
    let mut runner = Runner::new(reading, args, command, Arc::clone(turns));
    let end = ending.of(runner.follow()).await;
    let is_orderly = end.as_ref().is_ok_and(|end| *end != End::ReaderGone);
    let is_over = tokio::select! {
        () = runner.shut_down(is_orderly) => true,
        () = ending.stop.again() => false,
    };
    // Terminates the commands that still run.
    runner.tasks.shutdown().await;
    if !is_over && let Some(member) = &runner.member {
        let _ = timeout(HURRY, member.leave(&runner.reading.context.client)).await;
    }
    runner.reading.finish(end?, &mut ending).await
}

impl Runner {
    fn new(reading: Reading, args: &SubscribeArgs, command: &str, turns: Arc<Turns>) -> Self {
        let phase = watch::Sender::new(Phase::Running);
        let failed_topic = args.failed_topic.clone().map(|name| FailedTopic {
            name,
            source: reading.topic.clone(),
            group: args.group.clone(),
            client: reading.context.client.clone(),
            phase: phase.subscribe(),
        });
        let work = Work {
            command: command.to_owned(),
            topic: reading.topic.clone(),
            retries: args.retries.unwrap_or(RETRIES_DEFAULT),
            failed_topic,
            turns,
            phase: phase.subscribe(),
        };
        Self {
            member: args
                .group
                .as_deref()
                .map(|group| Arc::new(reading.membership(group, args))),
            work: Arc::new(work),
            phase,
            jobs: args.jobs.map_or(1, usize::from),
            queue: Queue::default(),
            fetched: reading.bookmark.get().and_then(|it| it.parse().ok()),
            after: None,
            revocations: Revocations::new(args.no_commit),
            reads_at_commits: false,
            idle: Idle::of(reading.origin),
            tasks: JoinSet::new(),
            running: 0,
            is_polling: false,
            committing: Committing::Idle,
            may_commit: false,
            pause: Duration::ZERO,
            denied: None,
            reading,
        }
    }

    async fn follow(&mut self) -> Outcome<End> {
        loop {
            self.start_jobs()?;
            // Commands that were started before a message that cannot be opened still run.
            if self.reading.printer.is_done() && self.reading.printer.refusal().is_ok() {
                self.work.turns.close();
            }
            self.start_commit();
            if self.has_come_to_end().await? {
                return Ok(End::Complete);
            }
            if let Some(member) = &self.member {
                let client = &self.reading.context.client;
                self.idle
                    .tell(client, &member.group, &self.reading.topic)
                    .await;
            }
            self.start_poll();
            let quota = self.reading.printer.quota();
            let event = match quota.is_used_up() {
                true => self.tasks.join_next().await,
                false => quota.unless_used_up(self.tasks.join_next()).await.flatten(),
            };
            if let Some(event) = event {
                self.handle(event.while_doing("run a command")?).await?;
            }
        }
    }

    fn is_stopping(&self) -> bool {
        *self.phase.borrow() != Phase::Running
    }

    /// Starts as many commands as may run at once.
    fn start_jobs(&mut self) -> Outcome {
        while self.running < self.jobs
            && !self.reading.printer.is_done()
            && let Some(job) = self.next_job()
        {
            let opened = match self.reading.printer.open(&job.message)? {
                Some(Opened::Nothing) => {
                    self.queue.end(job, JobEnd::Done);
                    self.may_commit = true;
                    continue;
                }
                None => {
                    self.queue.end(job, JobEnd::Unfinished);
                    continue;
                }
                Some(opened) => opened,
            };
            self.running += 1;
            let (work, started_in) = (Arc::clone(&self.work), *self.phase.borrow());
            self.tasks.spawn(async move {
                let outcome = work.handle(&job.message, opened, started_in).await;
                Event::Ran(Box::new(job), outcome)
            });
        }
        Ok(())
    }

    fn next_job(&mut self) -> Option<Job> {
        if self.is_stopping() {
            return self.queue.start_overtaken();
        }
        // With `--count`, a message beyond the count must not overtake: it would be done, but not committed.
        let wanted = self.reading.printer.quota().left().unwrap_or(u64::MAX);
        let wanted = usize::try_from(wanted).unwrap_or(usize::MAX);
        self.queue.start(wanted.saturating_sub(self.running))
    }

    async fn handle(&mut self, event: Event) -> Outcome {
        match event {
            Event::Polled(answer) => return self.on_polled(*answer).await,
            Event::Committed(place, result) => self.on_committed(&place, result),
            Event::Ran(job, outcome) => {
                self.running -= 1;
                let end = *outcome.as_ref().unwrap_or(&JobEnd::Unfinished);
                self.queue.end(*job, end);
                if end == JobEnd::Done {
                    self.may_commit = true;
                    self.reading.printer.quota().count_one();
                }
                if outcome.is_err() && !self.is_stopping() {
                    // Ends the other topics too: a refusal by the failed topic is not a reason to leave this one out.
                    self.reading.printer.quota().give_up();
                }
                outcome?;
            }
        }
        Ok(())
    }

    /// Returns whether everything that was asked for is done.
    async fn has_come_to_end(&mut self) -> Outcome<bool> {
        if self.running > 0 {
            return Ok(false);
        }
        if self.reading.printer.is_done() || self.reading.is_gone() {
            return Ok(true);
        }
        if self.queue.waiting() > 0 {
            return Ok(false);
        }
        self.denied.take().map_or(Ok(()), Err)?;
        let (Some(ends), Some(fetched)) = (&mut self.reading.until, &self.fetched) else {
            return Ok(false);
        };
        let Some(member) = &self.member else {
            return Ok(ends.is_reached(fetched));
        };
        if !ends.is_share_reached(fetched) || self.queue.uncommitted().is_some() || self.is_polling
        {
            return Ok(false);
        }
        if member.never_commits {
            return Ok(true);
        }
        let request = group_request(&member.group, Request::get, &[])?;
        let group: GroupAnswer = self.reading.context.client.call(&request).await?;
        let ends = self.reading.until.as_ref();
        Ok(ends.is_some_and(|ends| ends.is_finished(&self.reading.topic, &group)))
    }

    /// Lets the running commands finish, commits what is done, and leaves the group. An orderly end also runs the messages
    /// that were overtaken, so that the commit covers every finished one.
    async fn shut_down(&mut self, is_orderly: bool) {
        self.phase.send_replace(Phase::Draining);
        if !self.drain(is_orderly, DRAIN_TIMEOUT).await && self.running > 0 {
            let commands = counted(self.running as u64, "command");
            note(&format!(
                "hark: {commands} did not finish in time, and will run again for the same messages"
            ));
            // The next owner must not start a message while its command still runs here.
            self.phase.send_replace(Phase::Terminating);
            self.drain(false, process::KILL_AFTER + HURRY).await;
        }
        // A poll that arrives after the leave would join again.
        self.tasks.shutdown().await;
        let (Some(member), true) = (&self.member, self.reading.retry.has_reached()) else {
            return;
        };
        let (client, topic) = (&self.reading.context.client, &self.reading.topic);
        if let Some(place) = self.queue.uncommitted()
            && let Err(error) = member.commit_last(client, topic, &place).await
        {
            note(&format!(
                "hark: the last messages were not committed, and will be delivered again: {error}"
            ));
        }
        if let Err(error) = member.leave(client).await {
            note(&format!("hark: the group was not left: {error}"));
        }
    }

    /// Waits until no command runs and no commit request is in flight. Returns false after `time`.
    async fn drain(&mut self, mut runs_overtaken: bool, time: Duration) -> bool {
        let deadline = Instant::now() + time;
        loop {
            runs_overtaken = runs_overtaken && self.start_jobs().is_ok();
            // An abandoned commit could arrive after the last one, and move the group back.
            if self.running == 0 && self.committing != Committing::ByRequest {
                return true;
            }
            self.start_commit();
            self.start_poll();
            match timeout_at(deadline, self.tasks.join_next()).await {
                // A message that fails now is delivered again, and its next reader reports the error.
                Ok(Some(Ok(event))) => drop(self.handle(event).await),
                Ok(Some(Err(_)) | None) => return true,
                Err(_) => return false,
            }
        }
    }
}
