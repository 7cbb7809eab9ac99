//! `hark sub`: follow topics, alone or as a member of a group.
//!
//! Alone it reads stored batches, and after a broken connection it continues after the last message shown. In a group it
//! polls, and commits what the program that reads its output has finished: at least once. With `--exec` it runs a command for
//! each message. Each topic has a [`Reading`] of its own.

mod args;
mod batches;
mod denied;
mod ending;
mod ends;
mod exec;
mod follow;
mod handover;
mod heartbeat;
mod idle;
mod leave;
mod member;
mod missing_topic;
mod outlet;
mod pattern;
mod pipe_reader;
mod quota;
mod reading;
mod retry;
mod several;
mod show;

use std::cell::Cell;
use std::io::{IsTerminal as _, stdin};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hark_client::consumer::Membership;
use hark_client::{Backoff, Client};
use model::{Timestamp, TopicName};
use terminal::context::{Context, block_on};
use terminal::exit::{Failure, Outcome};
use terminal::output::{Format, Out};
use terminal::prompt::{answered, prompt_topic};
use terminal::stop::end_in_any_case;
use terminal::time::now;
use tokio::sync::Semaphore;
use tokio::time::timeout;

pub use self::args::SubscribeArgs;
use self::args::{Order, Until, is_ago, place};
use self::denied::Bookmark;
use self::ending::{End, Ending};
pub(crate) use self::ends::Ends;
use self::exec::Turns;
pub use self::idle::Crowd;
use self::missing_topic::MissingTopic;
use self::outlet::Outlet;
use self::pattern::Selector;
use self::reading::{Origin, Reading};
use self::retry::{Retry, first_patience};
pub(crate) use self::show::{Output, Printer, Style};
use crate::sealing::Opening;
use crate::unavailable::Unavailable;

/// How long a server has to say what time it is.
const TIME_PATIENCE: Duration = Duration::from_secs(2);
/// How long commands and workers may continue after a signal. Most init systems kill a service after 30 seconds.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(25);
/// How long all last words may take.
const GOODBYE_MAX: Duration = Duration::from_secs(10);
/// Large answers in memory at once.
const BACKLOGS_MAX: usize = 8;

/// What the readings of all topics share.
#[derive(Debug)]
struct Following {
    args: SubscribeArgs,
    client: Client,
    program: String,
    output: Rc<Output>,
    outlet: Outlet,
    troubled: Rc<Cell<usize>>,
    backlogs: Arc<Semaphore>,
    turns: Arc<Turns>,
}

/// Follows until the end that was asked for.
pub fn run(args: SubscribeArgs, context: Context) -> Outcome {
    block_on(Box::pin(subscribe(args, context)))
}

async fn subscribe(mut args: SubscribeArgs, context: Context) -> Outcome {
    if args.failed_topic.is_some() {
        args.open.set_aside_by_default();
    }
    let opening = Opening::new(&args.open)?;
    if let Some(from) = &args.from {
        let now = match is_ago(from) {
            true => time_of_cluster(&context.client).await,
            false => Timestamp::default(),
        };
        args.from = Some(place(from, now));
    }
    if args.topics.is_empty() {
        if !stdin().is_terminal() {
            return Err(Failure::usage("name the topic: hark sub TOPIC"));
        }
        args.topics.push(Selector::Name(ask_topic(&context).await?));
    }
    args.check()?;
    args.consumer.get_or_insert_with(Membership::unique_name);
    let following = Following {
        output: Rc::new(Output::new(args.style(&context.out), opening, args.count)),
        outlet: Outlet::new()?,
        troubled: Rc::default(),
        backlogs: Arc::new(Semaphore::new(BACKLOGS_MAX)),
        turns: Arc::new(Turns::new(&args)),
        client: context.client,
        program: context.program,
        args,
    };
    let Some(topic) = following.args.only_topic() else {
        return several::run(&following).await;
    };
    let reading = following.reading(topic, Origin::Alone, following.ends(topic).await?)?;
    following.read(reading, following.ending()?).await
}

impl Following {
    /// Where the reading of a topic ends, if it does.
    async fn ends(&self, topic: &TopicName) -> Outcome<Option<Ends>> {
        let Some(Until::End) = self.args.until else {
            return Ok(None);
        };
        let patience = first_patience(self.args.retry_for);
        let ends = Ends::ask(&self.client, patience, topic, &self.args.partition);
        ends.await.map(Some)
    }

    /// From here on signals end the command in order.
    fn ending(&self) -> Outcome<Ending> {
        end_in_any_case(
            match self.args.exec.is_some() || self.args.group.is_some() {
                true => DRAIN_TIMEOUT + GOODBYE_MAX,
                false => GOODBYE_MAX,
            },
        )?;
        Ending::new(self.args.timeout)
    }

    fn reading(&self, topic: &TopicName, origin: Origin, until: Option<Ends>) -> Outcome<Reading> {
        let args = &self.args;
        let mut out = Out::new(Format::Table)?;
        out.keep();
        let mut retry = Retry::new(args.retry_for, Rc::clone(&self.troubled));
        if args.has_patterns() {
            retry.expect_server();
        }
        Ok(Reading {
            context: Context {
                client: self.client.clone(),
                out,
                program: self.program.clone(),
            },
            topic: topic.clone(),
            origin,
            from: match origin {
                // As for a topic that is read before it exists.
                Origin::New => Some("earliest".to_owned()),
                _ => args.from.clone(),
            },
            bookmark: Bookmark::default(),
            partitions: args.partition.clone(),
            prefer: args.prefer_replica.clone(),
            is_by_time: args.order == Some(Order::Hlc),
            printer: Printer::new(topic, Rc::clone(&self.output)),
            outlet: self.outlet.clone(),
            until,
            is_at_end: false,
            retry,
            unavailable: match origin {
                Origin::Alone => Unavailable::default(),
                _ => Unavailable::of(topic),
            },
            missing_topic: MissingTopic::default(),
            backlogs: Arc::clone(&self.backlogs),
        })
    }

    async fn read(&self, reading: Reading, ending: Ending) -> Outcome {
        let args = &self.args;
        match (&args.exec, &args.group) {
            (Some(command), _) => exec::run(reading, args, command, &self.turns, ending).await,
            (None, Some(group)) => member::run(reading, group, args, ending).await,
            (None, None) => follow::run(reading, ending).await,
        }
    }
}

/// The clock of this machine may be wrong. It counts if no server says what time it is.
async fn time_of_cluster(client: &Client) -> Timestamp {
    let told = timeout(TIME_PATIENCE, client.overview()).await;
    let told = told
        .ok()
        .and_then(Result::ok)
        .and_then(|overview| overview.time);
    Timestamp::from_millis(told.unwrap_or_else(now)).unwrap_or_default()
}

async fn ask_topic(context: &Context) -> Outcome<TopicName> {
    let names = several::names(&context.client, Backoff::brief()).await?;
    let names: Vec<TopicName> = names.iter().filter_map(|it| it.parse().ok()).collect();
    match names.is_empty() {
        true => prompt_topic(),
        false => answered(inquire::Select::new("Topic:", names).prompt()),
    }
}
