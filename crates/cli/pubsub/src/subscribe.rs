//! `hark sub`: prints the messages of topics, standalone, as a member of a consumer group, or as a [worker](work_queue).
//!
//! Without a group, the command fetches stored batches, and resumes after the last printed message when a connection
//! breaks. In a group, it polls, and commits the messages that the program reading its output has finished (at least
//! once). With `--exec` it runs a command for each message. One [`TopicReader`] reads one topic, or several with a
//! [`combined`] poll. A server of an earlier release needs a reader [for each topic](per_topic).
//!
//! A topic that changes its mode or partition count gets a new id. The topic under its new id is the *successor* of the
//! old one, its *predecessor*. A group reads the successor only after it has committed all of the predecessor.

mod args;
mod batches;
mod combined;
mod denied;
mod exec;
mod follow;
mod handover;
mod held_back;
mod hints;
mod idle;
mod leave;
mod member;
mod membership;
mod missing_topic;
mod mqtt;
mod per_topic;
mod reader_probe;
mod retry;
mod stdout;
mod stop;
mod survey;
mod topic_reader;
mod work_queue;

use std::cell::Cell;
use std::io::{IsTerminal as _, stderr, stdin};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hark_client::consumer::{Membership, Selection};
use hark_client::{Backoff, Client, ErrorCode, Request};
use model::{Timestamp, TopicName};
use pubsub_records::end_offsets::{EndOffsets, EndsByTopic};
use pubsub_records::printer::{Output, Printer};
use terminal::context::{Context, block_on};
use terminal::exit::{Failure, Outcome};
use terminal::output::{Format, Out};
use terminal::stop::end_in_any_case;
use terminal::time::now;
use tokio::sync::Semaphore;
use tokio::time::timeout;

pub use self::args::SubscribeArgs;
pub(crate) use self::args::checked_start;
use self::args::{Order, Until, absolute_start, is_relative};
use self::denied::Bookmark;
use self::exec::JobSlots;
use self::held_back::StallDetector;
pub use self::idle::OversubscribedTopic;
use self::missing_topic::MissingTopicState;
pub(crate) use self::per_topic::names_once as topic_names;
use self::retry::{RetryState, initial_backoff};
use self::stdout::StdoutWriter;
use self::stop::{StopEvents, StopReason};
use self::topic_reader::{TopicReader, TopicSource};
use crate::topic_prompt::prompt_topic;
use crate::unavailable::{UnavailableTopics, check_current, warn_of_outdated};

const CLUSTER_TIME_TIMEOUT: Duration = Duration::from_secs(2);
/// The time that `--exec` commands, `--post` requests and the program that reads the output get to finish after a
/// signal. Most init systems kill a service after 30 seconds.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(25);
/// The time limit for the final commit and for leaving the group.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit for each of the last acks, nacks or releases that are sent to a queue at shutdown.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(4);
/// The maximum number of large fetch responses in memory.
const BACKLOGS_MAX: usize = 8;

/// The state shared by the readers of all topics.
#[derive(Debug)]
struct Subscription {
    args: SubscribeArgs,
    /// True if `--consumer` is given. Otherwise the member has a random name.
    has_named_consumer: bool,
    client: Client,
    program: String,
    output: Rc<Output>,
    stdout: StdoutWriter,
    retrying_topics: Rc<Cell<usize>>,
    backlogs: Arc<Semaphore>,
    slots: Arc<JobSlots>,
}

pub fn run(args: SubscribeArgs, context: Context) -> Outcome {
    block_on(Box::pin(subscribe(args, context)))
}

async fn subscribe(mut args: SubscribeArgs, context: Context) -> Outcome {
    let names = mqtt::parse_targets(&mut args)?;
    if args.failed_topic.is_some() {
        args.open.set_aside_by_default();
    }
    let opening = args.open.load_keys()?;

    if let Some(from) = &args.from {
        let now = if is_relative(from) {
            time_of_cluster(&context.client).await
        } else {
            Timestamp::default()
        };
        args.from = Some(absolute_start(from, now));
    }

    if args.topics.is_empty() {
        if !stdin().is_terminal() {
            return Err(Failure::usage(
                "the topic is missing; name it before the options: hark sub TOPIC",
            ));
        }
        args.topics.push(prompt_topic(&context.client).await?);
    }
    args.check()?;

    if context.out.terminal && stderr().is_terminal() {
        hints::start(&args, names.is_some(), &context);
    }

    let has_named_consumer = args.consumer.is_some();
    args.consumer.get_or_insert_with(Membership::unique_name);
    let subscription = Subscription {
        output: Rc::new(Output::new(args.style(&context.out), opening, args.count)),
        stdout: StdoutWriter::new()?,
        retrying_topics: Rc::default(),
        backlogs: Arc::new(Semaphore::new(BACKLOGS_MAX)),
        slots: Arc::new(JobSlots::new(&args)),
        client: context.client,
        program: context.program,
        has_named_consumer,
        args,
    };

    if let Some(request) = names {
        return mqtt::run(&subscription, &request).await;
    }
    let Some(topic) = subscription.args.only_topic() else {
        subscription.confirm_topic_names().await?;
        return match combined::run(&subscription).await? {
            Some(()) => Ok(()),
            None => per_topic::run(&subscription).await,
        };
    };

    // A snapshot and a queue do not use end offsets: the node signals when it has sent the newest value of each key,
    // or when the queue is empty.
    let ends = subscription.ends(topic).await?;
    let is_gossip = ends.as_ref().is_some_and(EndsByTopic::has_gossip);
    let until =
        ends.filter(|_| !subscription.args.starts_per_key() && subscription.args.queue.is_none());
    let mut reader =
        subscription.reader(Selection::One(topic.clone()), TopicSource::Alone, until)?;
    reader.ends_in_gossip = is_gossip;
    subscription.read(reader, subscription.stop_events()?).await
}

impl Subscription {
    async fn ends(&self, topic: &TopicName) -> Outcome<Option<EndsByTopic>> {
        let Some(Until::End) = self.args.until else {
            return Ok(None);
        };
        let backoff = initial_backoff(self.args.retry_for);
        let ends = match self.args.queue {
            None => EndOffsets::ask(&self.client, backoff, topic, &self.args.partition).await?,
            // A queue works on while a leader is away, and reports its own errors.
            Some(_) => {
                match EndOffsets::ask(&self.client, Backoff::lasting(Duration::ZERO), topic, &[])
                    .await
                {
                    Ok(ends) => ends,
                    Err(_) => return Ok(None),
                }
            }
        };

        let what = format!("the end of topic '{topic}'");
        check_current(&what, &ends.outdated, self.args.require_current)?;
        Ok(Some(EndsByTopic::of(topic, ends)))
    }

    /// Makes the patterns of `--until end` match every topic that exists now, or warns that they may not.
    async fn confirm_topic_names(&self) -> Outcome {
        let has_pattern = self.args.topics.iter().any(|it| it.name().is_none());
        if self.args.until.is_none() || !has_pattern {
            return Ok(());
        }

        let request = Request::get(&["topic-names"]).query("max", 1);
        let request = request.query("require_current", true);
        match self.client.call_bytes(&request).await {
            Err(error) if error.code() == Some(ErrorCode::ClusterUnavailable) => {
                let cause = error.to_string();
                warn_of_outdated("the list of topics", &cause, self.args.require_current)
            }
            // Release 0.4.0 cannot confirm the list. The first poll reports any other error.
            _ => Ok(()),
        }
    }

    fn stop_events(&self) -> Outcome<StopEvents> {
        let args = &self.args;
        let is_drained = args.exec.is_some() || args.webhook.post.is_some() || args.group.is_some();
        let drain = if is_drained {
            DRAIN_TIMEOUT
        } else {
            Duration::ZERO
        };
        end_in_any_case(drain + LEAVE_TIMEOUT)?;
        StopEvents::new(self.args.timeout)
    }

    fn reader(
        &self,
        topic: Selection,
        origin: TopicSource,
        until: Option<EndsByTopic>,
    ) -> Outcome<TopicReader> {
        let args = &self.args;
        let mut out = Out::new(Format::Table)?;
        out.keep();

        let mut retry = RetryState::new(args.retry_for, Rc::clone(&self.retrying_topics));
        if args.only_topic().is_none() {
            retry.expect_server();
        }

        Ok(TopicReader {
            context: Context {
                client: self.client.clone(),
                out,
                program: self.program.clone(),
            },
            origin,
            from: match origin {
                // A topic created after the start is read from its first message.
                TopicSource::New => Some("earliest".to_owned()),
                _ => args.from.clone(),
            },
            bookmark: Bookmark::default(),
            partitions: args.partition.clone(),
            filter: args.filter(),
            prefer: args.prefer_replica.clone(),
            is_by_time: args.order == Some(Order::Hlc),
            printer: Printer::new(&topic, Rc::clone(&self.output)),
            stdout: self.stdout.clone(),
            until,
            is_at_end: false,
            ends_after_snapshot: args.until.is_some() && args.starts_per_key(),
            ends_in_gossip: false,
            requires_current: args.require_current && args.until.is_some(),
            held_back: StallDetector::new(args.retry_for),
            overrun: None,
            retry,
            unavailable: match origin {
                TopicSource::Alone | TopicSource::Combined => UnavailableTopics::default(),
                _ => UnavailableTopics::of(topic.as_str()),
            },
            missing_topic: MissingTopicState::default(),
            backlogs: Arc::clone(&self.backlogs),
            survey: None,
            topic,
        })
    }

    async fn read(&self, reader: TopicReader, stop_events: StopEvents) -> Outcome {
        let args = &self.args;
        if let Some(queue) = &args.queue {
            return Box::pin(work_queue::run(reader, queue, args, stop_events)).await;
        }
        match (&args.exec, &args.group) {
            (Some(command), _) => exec::run(reader, args, command, &self.slots, stop_events).await,
            (None, Some(group)) => member::run(reader, group, args, stop_events).await,
            (None, None) => match reader.topic.clone() {
                Selection::One(topic) if reader.filter.is_none() && !args.starts_per_key() => {
                    follow::run(reader, &topic, stop_events).await
                }
                _ => combined::print(reader, stop_events).await,
            },
        }
    }
}

/// Returns the cluster's time, because the local clock may be wrong. Falls back to the local clock.
async fn time_of_cluster(client: &Client) -> Timestamp {
    let response = timeout(CLUSTER_TIME_TIMEOUT, client.overview()).await;
    let response = response.ok().and_then(|overview| overview.ok()?.time);
    Timestamp::from_millis(response.unwrap_or_else(now)).unwrap_or_default()
}
