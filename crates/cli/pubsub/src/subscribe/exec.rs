//! `--exec`: runs a command for each message. Exit code 0 marks the message as done.
//!
//! In a group, the member fetches ahead and commits up to the first message that is not done. A poll is always in
//! flight, which keeps the session alive and holds revoked partitions however long a command takes.

mod command;
mod failed_topic;
mod paused;
mod polling;
mod process;
mod queue;
mod slots;
mod watchdog;

use std::sync::Arc;
use std::time::Duration;

use hark_client::CallError;
use hark_client::consumer::{Membership, Positions, Revocations, Topics};
use http_api::PollAnswer;
use pubsub_records::sealing::OpenResult;
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::output::note;
use terminal::stop::HURRY;
use terminal::text::counted;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use self::command::CommandHandler;
pub(super) use self::command::{Invocation, Phase, check_started, during, place};
use self::failed_topic::FailedTopic;
use self::paused::PausedTopics;
use self::polling::CommitState;
pub(super) use self::process::{KILL_AFTER, SIGNAL_BASE};
use self::queue::{Job, JobEnd, Queue};
pub(super) use self::slots::JobSlots;
use super::idle::IdleMemberWarning;
use super::leave::leave_during_first_poll;
use super::{DRAIN_TIMEOUT, StopEvents, StopReason, SubscribeArgs, TopicReader};

const RETRIES_DEFAULT: u32 = 3;

/// The event loop of `--exec` for one reader.
#[derive(Debug)]
struct Runner {
    reader: TopicReader,
    /// `None` without a group.
    member: Option<Arc<Membership>>,
    work: Arc<CommandHandler>,
    phase: watch::Sender<Phase>,
    jobs: usize,
    queue: Queue,
    /// Without a group: the cursor of the last poll response.
    cursor: Option<String>,
    /// The topics of the last poll response. Without a group, they are known only if topics can be paused.
    topics: Topics,
    /// In a group: the positions of the last poll response in the member's partitions.
    fetched: Option<Positions>,
    /// The `after` cursor that the poll in flight has sent: the position from which it reads.
    after: Option<Positions>,
    /// The topics that the poll in flight leaves out.
    paused: PausedTopics,
    /// In a group: the time and the generation of the last response for all topics.
    last_full_poll: Option<(Instant, Option<u32>)>,
    revocations: Revocations,
    /// Whether the server is of an earlier release that always reads from the group's commits.
    reads_at_commits: bool,
    idle: IdleMemberWarning,
    tasks: JoinSet<Event>,
    running: usize,
    is_polling: bool,
    committing: CommitState,
    /// Whether a job, poll or commit has succeeded since the last commit started.
    may_commit: bool,
    pause: Duration,
    /// The authorization error that stops a standalone reader once its fetched messages are done.
    denied: Option<Failure>,
}

#[derive(Debug)]
enum Event {
    Polled(Box<Result<PollAnswer<'static>, CallError>>),
    Committed(Positions, Result<(), CallError>),
    Ran(Box<Job>, Outcome<JobEnd>),
}

/// Runs the command for each message. At the end, commits the finished messages and leaves the group.
pub(super) async fn run(
    reader: TopicReader,
    args: &SubscribeArgs,
    command: &str,
    slots: &Arc<JobSlots>,
    mut stop_events: StopEvents,
) -> Outcome {
    let mut runner = Runner::new(reader, args, command, Arc::clone(slots));
    let end = stop_events.of(runner.follow()).await;
    let is_orderly = end.as_ref().is_ok_and(|end| *end != StopReason::ReaderGone);
    let is_over = tokio::select! {
        () = runner.shut_down(is_orderly) => true,
        () = stop_events.stop.again() => false,
    };
    // Terminates the commands that still run.
    runner.tasks.shutdown().await;
    if !is_over && let Some(member) = &runner.member {
        let _ = timeout(HURRY, member.leave(&runner.reader.context.client)).await;
    }
    runner.reader.finish(end?, &mut stop_events).await
}

impl Runner {
    fn new(reader: TopicReader, args: &SubscribeArgs, command: &str, slots: Arc<JobSlots>) -> Self {
        let phase = watch::Sender::new(Phase::Running);
        let failed_topic = args.failed_topic.clone().map(|name| FailedTopic {
            name,
            source: reader.topic.clone(),
            group: args.group.clone(),
            client: reader.context.client.clone(),
            phase: phase.subscribe(),
        });
        let work = CommandHandler {
            command: command.to_owned(),
            topic: reader.topic.clone(),
            retries: args.retries.unwrap_or(RETRIES_DEFAULT),
            failed_topic,
            slots,
            phase: phase.subscribe(),
        };

        let member = args.group.as_deref().map(|it| reader.membership(it, args));
        Self {
            member: member.map(Arc::new),
            work: Arc::new(work),
            phase,
            jobs: args.jobs.map_or(1, usize::from),
            queue: Queue::default(),
            cursor: reader.bookmark.get(),
            topics: Topics::new(reader.topic.clone()),
            fetched: None,
            after: None,
            paused: PausedTopics::default(),
            last_full_poll: None,
            revocations: Revocations::new(args.no_commit),
            reads_at_commits: false,
            idle: IdleMemberWarning::of(reader.origin),
            tasks: JoinSet::new(),
            running: 0,
            is_polling: false,
            committing: CommitState::Idle,
            may_commit: false,
            pause: Duration::ZERO,
            denied: None,
            reader,
        }
    }

    async fn follow(&mut self) -> Outcome<StopReason> {
        loop {
            self.start_jobs()?;
            // After a message that cannot be decrypted, the jobs queued before it still run.
            if self.reader.printer.is_done() && self.reader.printer.refusal().is_ok() {
                self.work.slots.close();
            }

            self.start_commit();
            if self.is_complete().await? {
                return Ok(StopReason::Complete);
            }

            if let Some(member) = &self.member {
                let client = &self.reader.context.client;
                self.idle
                    .warn_if_due(client, &member.group, self.reader.topic.as_str())
                    .await;
                let committed = || self.queue.commits();
                self.reader
                    .drop_finished_topics(&member.group, &mut self.topics, committed)
                    .await;
            }

            self.start_poll();
            let quota = self.reader.printer.quota();
            let event = if quota.is_used_up() {
                self.tasks.join_next().await
            } else {
                quota.unless_used_up(self.tasks.join_next()).await.flatten()
            };
            if let Some(event) = event {
                self.handle(event.while_doing("run a command")?).await?;
            }
        }
    }

    fn is_stopping(&self) -> bool {
        *self.phase.borrow() != Phase::Running
    }

    fn start_jobs(&mut self) -> Outcome {
        while self.running < self.jobs
            && !self.reader.printer.is_done()
            && let Some(job) = self.next_job()
        {
            let opened = match self.reader.printer.open(&job.message)? {
                Some(OpenResult::Skipped) => {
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
            let work = Arc::clone(&self.work);
            let started_in = *self.phase.borrow();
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
        // Start only messages within `--count`. A later one would be processed, but its offset never committed.
        let wanted = self.reader.printer.quota().left().unwrap_or(u64::MAX);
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
                    self.reader.printer.quota().count_one();
                }
                if outcome.is_err() && !self.is_stopping() {
                    // Abort all topics. Otherwise a permission error from `--failed-topic` would only stop this topic.
                    self.reader.printer.quota().give_up();
                }
                outcome?;
            }
        }
        Ok(())
    }

    async fn is_complete(&mut self) -> Outcome<bool> {
        if self.running > 0 {
            return Ok(false);
        }
        if self.reader.printer.is_done() || self.reader.is_gone() {
            return Ok(true);
        }
        if self.queue.waiting() > 0 {
            return Ok(false);
        }

        self.denied.take().map_or(Ok(()), Err)?;
        let Some(member) = &self.member else {
            return Ok(self.reader.is_at_end);
        };
        let Some(ends) = &mut self.reader.until else {
            return Ok(false);
        };
        let Some(fetched) = &self.fetched else {
            return Ok(false);
        };

        let has_work_left = !ends.is_assignment_reached(&self.topics, fetched)
            || self.queue.uncommitted().is_some()
            || self.is_polling;
        if has_work_left {
            return Ok(false);
        }
        self.reader.is_group_finished(member).await
    }

    /// Waits for the running commands, commits, and leaves the group. An orderly shutdown also runs each waiting
    /// message that a later message of its partition has overtaken, so that the commit covers every finished message.
    async fn shut_down(&mut self, is_orderly: bool) {
        self.phase.send_replace(Phase::Draining);
        if !self.drain(is_orderly, DRAIN_TIMEOUT).await && self.running > 0 {
            let commands = counted(self.running as u64, "command");
            note(&format!(
                "hark: {commands} did not finish in time, and will run again for the same messages"
            ));
            // Kill the commands before leaving, or the partition's next owner could run a message that still runs here.
            self.phase.send_replace(Phase::Terminating);
            self.drain(false, KILL_AFTER + HURRY).await;
        }

        // Cancel the poll in flight: if it reached the coordinator after the leave request, the member would rejoin.
        self.tasks.shutdown().await;
        let Some(member) = &self.member else {
            return;
        };

        let client = &self.reader.context.client;
        if !self.reader.retry.has_reached() {
            if self.is_polling {
                leave_during_first_poll(client, member, &self.poll(1, Duration::ZERO, None)).await;
            }
            return;
        }

        if let Some(place) = self.queue.uncommitted()
            && let Err(error) = member.commit_last(client, &self.topics, &place).await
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
            // Also wait for the commit request: it could otherwise arrive after the final commit and rewind the
            // offsets.
            if self.running == 0 && self.committing != CommitState::ByRequest {
                return true;
            }
            self.start_commit();
            self.start_poll();
            match timeout_at(deadline, self.tasks.join_next()).await {
                // A message that fails now is redelivered, and its next consumer reports the error.
                Ok(Some(Ok(event))) => drop(self.handle(event).await),
                Ok(Some(Err(_)) | None) => return true,
                Err(_) => return false,
            }
        }
    }
}
