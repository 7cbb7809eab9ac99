//! `hark sub`: follow a topic, alone or as a member of a group.
//!
//! Alone it reads stored batches, and after a broken connection it continues after the last message shown. In a group it
//! polls, and commits what the program that reads its output has finished: at least once. With `--exec` it runs a command for
//! each message.

mod args;
mod batches;
mod ending;
mod ends;
mod exec;
mod follow;
mod heartbeat;
mod idle;
mod leave;
mod member;
mod membership;
mod missing_topic;
mod outlet;
mod pipe_reader;
mod progress;
mod show;

use std::io::{IsTerminal as _, stdin};
use std::time::Duration;

use client::{Backoff, CallError, Request};
use http_api::TopicsAnswer;
use model::{NodeId, Timestamp, TopicName};
use terminal::context::{Context, block_on};
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::{Format, note};
use terminal::prompt::{answered, prompt_topic};
use terminal::stop::end_in_any_case;
use terminal::time::now;
use terminal::units::Span;
use tokio::time::timeout;
use wire::cursor::Cursor;

pub use self::args::SubscribeArgs;
use self::args::{Order, Until, is_ago, place};
use self::ending::{End, Ending};
pub(crate) use self::ends::Ends;
pub use self::idle::Crowd;
use self::missing_topic::MissingTopic;
use self::outlet::{Outlet, is_reader_gone};
pub(crate) use self::show::Printer;
use crate::unavailable::Unavailable;

/// How long a server has to say what time it is.
const TIME_PATIENCE: Duration = Duration::from_secs(2);
/// How long the last lines may take when the command is ended.
const LAST_LINES_MAX: Duration = Duration::from_millis(500);
/// How long all last words may take.
const GOODBYE_MAX: Duration = Duration::from_secs(10);
/// About how many bytes of messages are written at once.
const CHUNK_BYTES: usize = 64 * 1024;

/// What both ways of reading work with.
#[derive(Debug)]
struct Reading {
    context: Context,
    topic: TopicName,
    /// Those that are read; all, if it names none.
    partitions: Vec<u32>,
    /// The node whose copies are read.
    prefer: Option<NodeId>,
    /// Whether messages come in the order of their times.
    is_by_time: bool,
    printer: Printer,
    outlet: Outlet,
    /// Where to end, and whether all before that was read.
    until: Option<Ends>,
    is_at_end: bool,
    retry: Retry,
    /// Partitions that cannot be read for now.
    unavailable: Unavailable,
    missing_topic: MissingTopic,
}

/// Tries again while the server is away: as long as asked; if nobody has asked, briefly until it was there once, and
/// then without end.
#[derive(Debug)]
struct Retry {
    patience: Backoff,
    lasting: Duration,
    is_asked_for: bool,
    was_there: bool,
    told: bool,
    /// Why nothing has come yet.
    last_error: Option<String>,
}

/// Follows until the end that was asked for.
pub fn run(args: SubscribeArgs, context: Context) -> Outcome {
    block_on(Box::pin(subscribe(args, context)))
}

async fn subscribe(mut args: SubscribeArgs, mut context: Context) -> Outcome {
    if let Some(from) = &args.from {
        let now = match is_ago(from) {
            true => time_of_cluster(&context).await,
            false => Timestamp::default(),
        };
        args.from = Some(place(from, now));
    }
    let topic = match &args.topic {
        Some(topic) => topic.clone(),
        None if stdin().is_terminal() => ask_topic(&context).await?,
        None => return Err(Failure::usage("name the topic: hark sub TOPIC")),
    };
    exec::check(&args, &topic)?;
    let json = args.json || context.out.format == Format::Json;
    let separator = args
        .key_separator
        .as_ref()
        .map(|text| text.replace("\\t", "\t"));
    let until = match args.until {
        Some(Until::End) => {
            let patience = first_patience(args.retry_for);
            Some(Ends::ask(&context.client, patience, &topic, &args.partition).await?)
        }
        None => None,
    };
    context.out.keep();
    let reading = Reading {
        topic,
        partitions: args.partition.clone(),
        prefer: args.prefer_replica,
        is_by_time: args.order == Some(Order::Hlc),
        printer: Printer::new(json, separator, args.count),
        outlet: Outlet::new()?,
        until,
        is_at_end: false,
        retry: Retry::new(args.retry_for),
        unavailable: Unavailable::default(),
        missing_topic: MissingTopic::default(),
        context,
    };
    let patience = match &args.exec {
        Some(_) => exec::PATIENCE + GOODBYE_MAX,
        None => GOODBYE_MAX,
    };
    end_in_any_case(patience)?;
    match (&args.exec, &args.group) {
        (Some(command), _) => exec::run(reading, &args, command).await,
        (None, Some(group)) => member::run(reading, group, &args).await,
        (None, None) => follow::run(reading, &args).await,
    }
}

/// The clock of this machine may be wrong. It counts if no server says what time it is.
async fn time_of_cluster(context: &Context) -> Timestamp {
    let told = timeout(TIME_PATIENCE, context.client.overview()).await;
    let told = told
        .ok()
        .and_then(Result::ok)
        .and_then(|overview| overview.time);
    Timestamp::from_millis(told.unwrap_or_else(now)).unwrap_or_default()
}

impl Reading {
    /// There is a server. Before anything is shown, it tells of the others: it may die at any time.
    async fn reached(&mut self) {
        if self.retry.reached() {
            self.context.client.learn().await;
            self.context.client.keep_learning();
        }
    }

    /// The partitions that are read, as a server wants them named.
    fn partition_list(&self) -> Option<String> {
        let numbers: Vec<String> = self.partitions.iter().map(u32::to_string).collect();
        (!numbers.is_empty()).then(|| numbers.join(","))
    }

    /// Whether everything that was asked for has been shown.
    fn is_done(&self) -> bool {
        self.is_at_end || self.printer.is_done()
    }

    /// The next messages are of the topic that this cursor names.
    fn enter(&mut self, cursor: &str) {
        if let (Some(ends), Ok(cursor)) = (&mut self.until, cursor.parse::<Cursor>()) {
            ends.enter(cursor.topic());
        }
    }

    /// Everything before this cursor was shown.
    fn came_to(&mut self, cursor: &str) {
        self.missing_topic.hear(cursor, &self.topic);
        if let (Some(ends), Ok(cursor)) = (&mut self.until, cursor.parse::<Cursor>()) {
            self.is_at_end = ends.is_reached(&cursor);
        }
    }

    /// Whether a message came too late to be shown.
    fn is_beyond_end(&self, partition: u32, offset: u64) -> bool {
        let ends = self.until.as_ref();
        ends.is_some_and(|ends| ends.is_beyond(partition, offset))
    }

    /// Hands on what was shown.
    async fn pass_on(&mut self) -> Outcome {
        self.outlet.pass_on(&mut self.context.out).await
    }

    /// What the command answers.
    async fn finish(mut self, end: End, ending: &mut Ending) -> Outcome {
        let last_lines = async {
            self.pass_on().await?;
            self.outlet.written().await
        };
        // A reader that takes nothing now is not waited for.
        if let Ok(Err(failure)) = timeout(LAST_LINES_MAX, last_lines).await
            && !is_reader_gone(&failure)
        {
            return Err(failure);
        }
        if ending.is_interrupt(end) {
            return Err(Failure::new(Exit::Interrupted, ""));
        }
        let missing = self.unavailable.missing().or_else(|| self.retry.trouble());
        let to_come = self.missing_topic.trouble(&self.topic);
        match (end, self.printer.left()) {
            (End::Timeout, _) if !self.retry.has_reached() => Err(Failure::new(
                Exit::Timeout,
                match self.retry.last_error {
                    Some(why) => format!("nothing could be read in time: {why}"),
                    None => "no answer came in time".to_owned(),
                },
            )),
            (End::Timeout, Some(left)) => Err(Failure::new(
                Exit::Timeout,
                match missing.or(to_come) {
                    Some(missing) => format!("{left} messages did not come in time; {missing}"),
                    None => format!("{left} messages did not come in time"),
                },
            )),
            (End::Timeout, None) if let Some(missing) = &missing => {
                Err(Failure::new(Exit::Busy, missing.as_str()))
            }
            (End::Complete, _) if let Some(missing) = &missing => {
                note(&format!("hark: {missing}"));
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

impl Retry {
    fn new(lasting: Option<Span>) -> Self {
        Self {
            patience: first_patience(lasting),
            is_asked_for: lasting.is_some(),
            lasting: lasting.map_or(Duration::MAX, |span| span.0),
            was_there: false,
            told: false,
            last_error: None,
        }
    }

    /// Whether a server has answered.
    const fn has_reached(&self) -> bool {
        self.was_there
    }

    /// Why nothing comes, while the server that was there is away.
    fn trouble(&self) -> Option<String> {
        self.last_error.clone().filter(|_| self.told)
    }

    /// There is a server: from now on it is waited for as long as asked. Whether it is the first.
    fn reached(&mut self) -> bool {
        if self.was_there {
            return false;
        }
        self.was_there = true;
        self.patience = Backoff::lasting(self.lasting);
        true
    }

    /// An answer came.
    fn succeeded(&mut self) {
        if std::mem::take(&mut self.told) {
            note("hark: connected again");
        }
        self.patience.renew();
    }

    /// Pauses before the next try, or gives the error back.
    async fn pause(&mut self, error: CallError) -> Outcome {
        if !error.is_passing() {
            return Err(error.into());
        }
        if matches!(error, CallError::Lost(_)) {
            // A server that went away before its first answer was there, too.
            self.reached();
        }
        self.last_error = Some(error.to_string());
        if (self.was_there || self.is_asked_for) && !std::mem::replace(&mut self.told, true) {
            note(&format!("hark: {error}\nhark: trying again"));
        }
        if self.patience.pause(&error).await {
            Ok(())
        } else {
            Err(error.into())
        }
    }
}

/// How long a server is waited for that was never there.
fn first_patience(asked_for: Option<Span>) -> Backoff {
    asked_for.map_or_else(Backoff::brief, |span| Backoff::lasting(span.0))
}

async fn ask_topic(context: &Context) -> Outcome<TopicName> {
    let answer: TopicsAnswer = context
        .client
        .call(&Request::get(&["admin", "topics"]))
        .await?;
    let names = answer.topics.iter().map(|topic| topic.name.parse());
    let names: Vec<TopicName> = names.filter_map(Result::ok).collect();
    match names.is_empty() {
        true => prompt_topic(),
        false => answered(inquire::Select::new("Topic:", names).prompt()),
    }
}
