//! `--exec`: runs a command for each message. Exit code 0 marks the message as done.
//!
//! In a group, the member fetches ahead and commits up to the first message that is not done. It keeps polling while
//! commands run, which keeps the session alive. It also makes the new owner of a revoked partition wait, however long a
//! command takes.

mod command;
mod failed_topic;
mod group;
mod process;
mod queue;
mod slots;
mod source;
mod standalone;
mod watchdog;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hark_client::consumer::{OffsetTracker as _, PausedTopics};
use pubsub_records::sealing::OpenResult;
use terminal::exit::{FailureContext as _, Outcome};
use terminal::output::note;
use terminal::stop::HURRY;
use terminal::text::counted;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use self::command::CommandHandler;
pub(super) use self::command::{Invocation, Phase, check_started, during, place};
use self::failed_topic::FailedTopic;
pub(super) use self::process::{KILL_AFTER, SIGNAL_BASE};
use self::queue::{Job, JobEnd};
pub(super) use self::slots::JobSlots;
use self::source::{Demand, MessageSource, RECORDS_MAX};
use super::{DRAIN_TIMEOUT, StopEvents, StopReason, SubscribeArgs, TopicReader};

const RETRIES_DEFAULT: u32 = 3;

/// The event loop of `--exec` for one reader.
#[derive(Debug)]
struct Runner {
    reader: TopicReader,
    source: MessageSource,
    work: Arc<CommandHandler>,
    phase: watch::Sender<Phase>,
    jobs: usize,
    /// Whether polls may leave out a topic whose messages all wait for slow commands with the same keys, so that idle
    /// job slots get work from other topics. True with several topics and several jobs.
    can_pause_topics: bool,
    running: JoinSet<(Job, Outcome<JobEnd>)>,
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
    runner.running.shutdown().await;
    if !is_over && let Some(group) = runner.source.group() {
        let _ = timeout(HURRY, group.driver.leave_at_once()).await;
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

        let jobs = args.jobs.map_or(1, usize::from);
        let can_pause_topics = jobs > 1 && reader.topic.is_several();
        Self {
            source: MessageSource::new(&reader, args, can_pause_topics),
            work: Arc::new(work),
            phase,
            jobs,
            can_pause_topics,
            running: JoinSet::new(),
            reader,
        }
    }

    async fn follow(&mut self) -> Outcome<StopReason> {
        loop {
            self.start_jobs()?;
            // Cancel the jobs that wait for a slot, unless a message that cannot be decrypted has stopped the reader.
            // The jobs before that message must still run.
            if self.reader.printer.is_done() && self.reader.printer.refusal().is_ok() {
                self.work.slots.close();
            }

            self.start_commit();
            if self.is_complete().await? {
                return Ok(StopReason::Complete);
            }

            if let Some(group) = self.source.group() {
                group.review_topics(&mut self.reader).await;
            }
            if !self.source.is_polling() {
                self.source.fetch(&self.reader, self.demand());
            }
            self.handle_next_event().await?;
        }
    }

    /// Waits until a job or a request ends and handles that, or until another topic has used up the `--count`.
    async fn handle_next_event(&mut self) -> Outcome {
        let output = Rc::clone(&self.reader.printer.output);
        let quota = &output.quota;
        tokio::select! {
            Some(ended) = self.running.join_next() => {
                let (job, outcome) = ended.while_doing("run a command")?;
                self.on_job_ended(job, outcome)
            }
            event = self.source.next() => self.source.handle(&mut self.reader, event).await,
            () = quota.until_used_up(), if !quota.is_used_up() => Ok(()),
        }
    }

    fn is_stopping(&self) -> bool {
        *self.phase.borrow() != Phase::Running
    }

    fn start_jobs(&mut self) -> Outcome {
        while self.running.len() < self.jobs
            && !self.reader.printer.is_done()
            && let Some(job) = self.next_job()
        {
            let opened = match self.reader.printer.open(&job.message)? {
                Some(OpenResult::Skipped) => {
                    self.end_job(job, JobEnd::Done);
                    continue;
                }
                None => {
                    self.end_job(job, JobEnd::Unfinished);
                    continue;
                }
                Some(opened) => opened,
            };

            let work = Arc::clone(&self.work);
            let started_in = *self.phase.borrow();
            self.running.spawn(async move {
                let outcome = work.handle(&job.message, opened, started_in).await;
                (job, outcome)
            });
        }
        Ok(())
    }

    fn next_job(&mut self) -> Option<Job> {
        if self.is_stopping() {
            return self.source.queue_mut().start_overtaken();
        }
        // Start only messages within `--count`. A later one would be processed, but its offset never committed.
        let wanted = self.reader.printer.quota().left().unwrap_or(u64::MAX);
        let wanted = usize::try_from(wanted).unwrap_or(usize::MAX);
        let window = wanted.saturating_sub(self.running.len());
        self.source.queue_mut().start(window)
    }

    fn on_job_ended(&mut self, job: Job, outcome: Outcome<JobEnd>) -> Outcome {
        let end = *outcome.as_ref().unwrap_or(&JobEnd::Unfinished);
        self.end_job(job, end);
        if end == JobEnd::Done {
            self.reader.printer.quota().count_one();
        }

        if outcome.is_err() && !self.is_stopping() {
            // Abort the readers of all topics. Otherwise a permission error from `--failed-topic` would be mistaken for
            // a denial of this topic, and the other topics would continue.
            self.reader.printer.quota().give_up();
        }
        outcome.map(drop)
    }

    fn end_job(&mut self, job: Job, end: JobEnd) {
        self.source.queue_mut().end(job, end);
        if let Some(group) = self.source.group() {
            group.may_commit |= end == JobEnd::Done;
        }
    }

    fn start_commit(&mut self) {
        if let Some(group) = self.source.group() {
            group.start_commit();
        }
    }

    fn demand(&self) -> Demand {
        let ahead_max = RECORDS_MAX.max(self.jobs);
        if self.source.queue().waiting() < ahead_max {
            return Demand::AllExcept(PausedTopics::default());
        }

        let has_idle_slot = self.running.len() < self.jobs;
        if self.can_pause_topics
            && has_idle_slot
            && let Some(paused) = self.topics_to_pause(ahead_max)
        {
            return Demand::AllExcept(paused);
        }
        Demand::None
    }

    /// Returns the topics with at least `min` blocked messages. A message is blocked while a command runs for an
    /// earlier message with its key. Each such topic occupies a job, so `--jobs` limits their number and their memory.
    fn topics_to_pause(&self, min: usize) -> Option<PausedTopics> {
        let queue = self.source.queue();
        let after = queue.read_from();
        let position = |name: &str| {
            let cursor = self.source.topics().cursor(name)?;
            let own = after.as_ref().map(|it| it.of_topic(cursor.topic()));
            Some((name.to_owned(), own.unwrap_or_else(|| cursor.clone())))
        };

        let blocked = queue.blocked_topics(min)?;
        let paused: PausedTopics = blocked.into_iter().filter_map(position).collect();
        let is_possible = paused.is_empty() || paused.narrow(&self.reader.topic).is_some();
        is_possible.then_some(paused)
    }

    async fn is_complete(&mut self) -> Outcome<bool> {
        if !self.running.is_empty() {
            return Ok(false);
        }
        if self.reader.printer.is_done() || self.reader.is_gone() {
            return Ok(true);
        }
        if self.source.queue().waiting() > 0 {
            return Ok(false);
        }
        self.source.is_complete(&mut self.reader).await
    }

    /// Waits for the running commands, commits, and leaves the group. An orderly shutdown also runs each waiting
    /// message that a later message of its partition has overtaken, so that the commit covers every finished message.
    async fn shut_down(&mut self, is_orderly: bool) {
        self.phase.send_replace(Phase::Draining);
        self.source.cancel_fetch();

        if !self.drain(is_orderly, DRAIN_TIMEOUT).await && !self.running.is_empty() {
            let commands = counted(self.running.len() as u64, "command");
            note(&format!(
                "hark: {commands} did not finish in time, and will run again for the same messages"
            ));
            // Kill the commands before leaving, or the partition's next owner could run a message that still runs here.
            self.phase.send_replace(Phase::Terminating);
            self.drain(false, KILL_AFTER + HURRY).await;
        }

        self.running.shutdown().await;
        if let Some(group) = self.source.group() {
            self.reader.commit_and_leave(&mut group.driver).await;
        }
    }

    /// Waits until no command runs and no commit request is in flight. Returns false after `time`.
    async fn drain(&mut self, mut runs_overtaken: bool, time: Duration) -> bool {
        let deadline = Instant::now() + time;
        loop {
            runs_overtaken = runs_overtaken && self.start_jobs().is_ok();
            let is_committing = self
                .source
                .group()
                .is_some_and(|it| it.driver.is_committing());
            if self.running.is_empty() && !is_committing {
                return true;
            }

            self.start_commit();
            // The error of a job is not reported now. Its message is redelivered, and the next consumer reports the error.
            if timeout_at(deadline, self.handle_next_event())
                .await
                .is_err()
            {
                return false;
            }
        }
    }
}
