//! `--exec`: a command runs for each message, and its exit code says whether the message is done.
//!
//! In a group the member reads ahead, and commits everything before the first message that is not done. A poll is always on
//! its way, so the group knows that the member lives, however long a command takes.

mod command;
mod queue;
mod turns;

use std::sync::Arc;
use std::time::Duration;

use client::{CallError, Request};
use http_api::{GroupAnswer, PollAnswer, RecordAnswer};
use terminal::exit::{Outcome, While as _};
use terminal::output::note;
use terminal::stop::HURRY;
use terminal::text::counted;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use wire::cursor::Cursor;

use self::command::Work;
use self::queue::Queue;
pub(super) use self::turns::Turns;
use super::idle::Idle;
use super::membership::{Membership, cursor, go_on, is_out};
use super::{End, Ending, Reading, SubscribeArgs};
use crate::group_request;
use crate::sealing::Opened;

/// How long commands may run on when `hark sub` is stopped. Most systems kill it after 30 seconds.
pub(super) const PATIENCE: Duration = Duration::from_secs(25);
const RETRIES_DEFAULT: u32 = 3;
/// How long a poll waits.
const POLL_WAIT: Duration = Duration::from_secs(20);
/// The same of the first one, whose answer tells where "latest" is, and before the end that was asked for.
const POLL_WAIT_BRIEF: Duration = Duration::from_millis(300);
/// Messages in an answer.
const RECORDS_MAX: usize = 100;
/// Between two signs of life, while there is enough to do.
const PULSE_MAX: Duration = Duration::from_secs(1);

/// Reads a topic and runs the command.
#[derive(Debug)]
struct Runner {
    reading: Reading,
    /// If it reads for a group.
    member: Option<Arc<Membership>>,
    work: Arc<Work>,
    stop: watch::Sender<bool>,
    jobs: usize,
    queue: Queue,
    /// Behind everything that was fetched.
    fetched: Option<Cursor>,
    /// The server is of a release that always reads on at the group's commits.
    reads_at_commits: bool,
    idle: Idle,
    tasks: JoinSet<Event>,
    running: usize,
    is_polling: bool,
    is_committing: bool,
    /// Whether something has happened since the last commit began.
    may_commit: bool,
    /// The last answer brought nothing new, although it was full.
    pause: Duration,
}

/// What ends a task.
#[derive(Debug)]
enum Event {
    Polled(Box<Result<PollAnswer<'static>, CallError>>),
    Committed(Cursor, Result<(), CallError>),
    /// Whether the message is done.
    Ran(Box<RecordAnswer<'static>>, Outcome<bool>),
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
    let is_over = tokio::select! {
        () = runner.say_goodbye() => true,
        () = ending.stop.again() => false,
    };
    // Ends the commands that still run.
    runner.tasks.shutdown().await;
    if !is_over && let Some(member) = &runner.member {
        let _ = timeout(HURRY, member.leave(&runner.reading.context.client)).await;
    }
    runner.reading.finish(end?, &mut ending).await
}

impl Runner {
    fn new(reading: Reading, args: &SubscribeArgs, command: &str, turns: Arc<Turns>) -> Self {
        let (stop, stopping) = watch::channel(false);
        let work = Work {
            command: command.to_owned(),
            topic: reading.topic.clone(),
            group: args.group.clone(),
            retries: args.retries.unwrap_or(RETRIES_DEFAULT),
            failed_topic: args.failed_topic.clone(),
            client: reading.context.client.clone(),
            turns,
            stopping,
        };
        Self {
            member: args
                .group
                .as_deref()
                .map(|group| Arc::new(Membership::of(&reading, group, args))),
            work: Arc::new(work),
            stop,
            jobs: args.jobs.map_or(1, usize::from),
            queue: Queue::default(),
            fetched: None,
            reads_at_commits: false,
            idle: Idle::of(reading.origin),
            tasks: JoinSet::new(),
            running: 0,
            is_polling: false,
            is_committing: false,
            may_commit: false,
            pause: Duration::ZERO,
            reading,
        }
    }

    async fn follow(&mut self) -> Outcome<End> {
        loop {
            self.begin_work()?;
            // Commands that were begun before a message that cannot be opened still run.
            if self.reading.printer.is_done() && self.reading.printer.refusal().is_ok() {
                self.work.turns.close();
            }
            self.begin_commit();
            if self.has_come_to_end().await? {
                return Ok(End::Complete);
            }
            if let Some(member) = &self.member {
                let client = &self.reading.context.client;
                self.idle
                    .tell(client, &member.group, &self.reading.topic)
                    .await;
            }
            self.begin_poll();
            let quota = self.reading.printer.quota();
            let event = match quota.is_used_up() {
                true => self.tasks.join_next().await,
                false => quota.unless_used_up(self.tasks.join_next()).await.flatten(),
            };
            if let Some(event) = event {
                self.hear(event.while_doing("run a command")?).await?;
            }
        }
    }

    /// Starts as many commands as may run at once.
    fn begin_work(&mut self) -> Outcome {
        while self.running < self.jobs
            && !self.reading.printer.is_done()
            && let Some(message) = self.queue.begin()
        {
            let opened = match self.reading.printer.open(&message)? {
                Some(Opened::Message(opened)) => Some(opened),
                Some(Opened::AsItIs) => None,
                left_out @ (Some(Opened::Nothing) | None) => {
                    self.queue.end(&message, left_out.is_some());
                    self.may_commit = true;
                    continue;
                }
            };
            self.running += 1;
            let work = Arc::clone(&self.work);
            self.tasks.spawn(async move {
                let outcome = work.handle(&message, opened).await;
                Event::Ran(Box::new(message), outcome)
            });
        }
        Ok(())
    }

    fn begin_commit(&mut self) {
        let (Some(member), Some(news)) = (&self.member, self.queue.news()) else {
            return;
        };
        if self.is_committing || !std::mem::take(&mut self.may_commit) {
            return;
        }
        self.is_committing = true;
        let (client, member) = (self.reading.context.client.clone(), Arc::clone(member));
        self.tasks.spawn(async move {
            let committed = member.commit(&client, &news).await;
            Event::Committed(news, committed)
        });
    }

    fn begin_poll(&mut self) {
        if self.is_polling {
            return;
        }
        let is_full = *self.stop.borrow() || self.queue.waiting() >= RECORDS_MAX.max(self.jobs);
        if is_full && self.member.is_none() {
            return;
        }
        let wait = match self.reading.retry.has_reached() {
            false => POLL_WAIT_BRIEF,
            true if self.reading.until.is_some() => POLL_WAIT_BRIEF,
            true => self.idle.due_in().unwrap_or(POLL_WAIT),
        };
        // One that only says that the member lives asks for almost nothing.
        let (pause, most, wait) = match (is_full, &self.member) {
            (true, Some(member)) => (PULSE_MAX.min(member.session() / 4), 1, Duration::ZERO),
            _ => (self.pause, RECORDS_MAX, wait),
        };
        let (client, request) = (self.reading.context.client.clone(), self.poll(most, wait));
        self.is_polling = true;
        self.tasks.spawn(async move {
            sleep(pause).await;
            Event::Polled(Box::new(client.ask(&request).await))
        });
    }

    fn poll(&self, most: usize, wait: Duration) -> Request {
        let request = Request::get(&["poll"])
            .or_post(&["poll"])
            .query("topic", &self.reading.topic)
            .query("max", most)
            .query("timeout_ms", wait.as_millis())
            .waits(wait);
        let fetched = self.fetched.as_ref();
        match &self.member {
            Some(member) => {
                let after =
                    fetched.filter(|it| !self.reads_at_commits && !it.positions().is_empty());
                member.introduce(request).query_opt("after", after)
            }
            None => {
                let request = request
                    .query_opt("partition", self.reading.partition_list())
                    .query_opt("prefer", self.reading.prefer.as_ref())
                    .query_opt("order", self.reading.is_by_time.then_some("hlc"));
                match fetched {
                    Some(fetched) => request.query("cursor", fetched),
                    None => request.query_opt("from", self.reading.from.as_ref()),
                }
            }
        }
    }

    async fn hear(&mut self, event: Event) -> Outcome {
        match event {
            Event::Polled(answer) => {
                self.is_polling = false;
                match *answer {
                    Ok(answer) => self.take(answer).await,
                    Err(error) => self.recover(error).await,
                }
            }
            Event::Committed(place, committed) => {
                self.is_committing = false;
                match committed {
                    Ok(()) => {
                        self.queue.committed(&place);
                        self.may_commit = true;
                    }
                    Err(error) if is_out(&error) => self.forget(),
                    // It is tried again once something goes well.
                    Err(_) => {}
                }
                Ok(())
            }
            Event::Ran(message, outcome) => {
                self.running -= 1;
                let is_done = *outcome.as_ref().unwrap_or(&false);
                self.queue.end(&message, is_done);
                if is_done {
                    self.may_commit = true;
                    self.reading.printer.quota().count_one();
                }
                outcome.map(drop)
            }
        }
    }

    async fn take(&mut self, mut answer: PollAnswer<'static>) -> Outcome {
        self.reading.reached().await;
        self.reading.retry.succeeded();
        self.may_commit = true;
        if answer.generation == Some(0) || *self.stop.borrow() {
            // The group still waits for others, or nothing more is begun.
            return Ok(());
        }
        let mut up_to = cursor(&answer.cursor)?;
        self.reading.enter(&answer.cursor);
        self.reading.hear_of_topic(&answer.cursor);
        self.idle
            .hear(&answer, self.reading.missing_topic.is_awaited());
        self.reading.unavailable.hear(answer.unavailable);
        answer
            .gaps
            .iter()
            .for_each(|gap| self.reading.printer.gap(gap));
        if self.member.is_none() {
            let reading = &self.reading;
            let is_asked = |it: &RecordAnswer<'_>| !reading.is_beyond_end(it.partition, it.offset);
            answer.records.retain(is_asked);
        }
        let came = answer.records.len();
        let new = self.queue.fetch(answer.records, &up_to);
        self.pause = match came > new {
            // A server of an earlier release has begun at the commits.
            true => POLL_WAIT_BRIEF,
            false => Duration::ZERO,
        };
        go_on(&mut up_to, self.fetched.as_ref());
        self.fetched = Some(up_to);
        Ok(())
    }

    async fn recover(&mut self, error: CallError) -> Outcome {
        if is_out(&error) && self.fetched.is_some() {
            self.forget();
            return Ok(());
        }
        if self.member.is_some() && self.fetched.is_some() && error.code() == Some("invalid_query")
        {
            self.reads_at_commits = true;
            return Ok(());
        }
        self.reading.retry.pause(error).await
    }

    /// The group goes on from its commits.
    fn forget(&mut self) {
        self.queue.forget();
        self.fetched = None;
    }

    /// Whether everything that was asked for is done.
    async fn has_come_to_end(&mut self) -> Outcome<bool> {
        if self.running > 0 {
            return Ok(false);
        }
        if self.reading.printer.is_done() || self.reading.is_gone() {
            return Ok(true);
        }
        let (Some(ends), Some(fetched)) = (&mut self.reading.until, &self.fetched) else {
            return Ok(false);
        };
        if self.queue.waiting() > 0 {
            return Ok(false);
        }
        let Some(member) = &self.member else {
            return Ok(ends.is_reached(fetched));
        };
        if !ends.is_share_reached(fetched) || self.queue.news().is_some() || self.is_polling {
            return Ok(false);
        }
        let request = group_request(&member.group, Request::get, &[])?;
        let group: GroupAnswer = self.reading.context.client.call(&request).await?;
        let ends = self.reading.until.as_ref();
        Ok(ends.is_some_and(|ends| ends.is_finished(&self.reading.topic, &group)))
    }

    /// Lets the commands that run finish, commits what is done, and leaves the group.
    async fn say_goodbye(&mut self) {
        self.stop.send_replace(true);
        let until = Instant::now() + PATIENCE;
        while self.running > 0 {
            self.begin_commit();
            self.begin_poll();
            match timeout_at(until, self.tasks.join_next()).await {
                Ok(Some(Ok(Event::Polled(_)))) => self.is_polling = false,
                // What goes wrong now, the next reader finds out.
                Ok(Some(Ok(event))) => drop(self.hear(event).await),
                Ok(Some(Err(_)) | None) => break,
                Err(_) => {
                    let commands = counted(self.running as u64, "command");
                    note(&format!(
                        "hark: {commands} did not finish in time, and will run again for the same messages"
                    ));
                    break;
                }
            }
        }
        // A commit or a poll that arrives after the farewell would join again.
        self.tasks.shutdown().await;
        let (Some(member), true) = (&self.member, self.reading.retry.has_reached()) else {
            return;
        };
        let client = &self.reading.context.client;
        if let Some(news) = self.queue.news()
            && let Err(error) = member.commit(client, &news).await
        {
            note(&format!(
                "hark: the last messages were not committed, and will be delivered again: {error}"
            ));
        }
        if let Err(error) = member.leave(client).await {
            note(&format!("hark: the group was not left: {error}"));
        }
    }
}
