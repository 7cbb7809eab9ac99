//! Prints several topics with one poll at a time, and so over one connection. The server matches the patterns.

mod survey;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::rc::Rc;
use std::time::Duration;

use hark_client::{CallError, ErrorCode, Request};
use http_api::{PollAnswer, UnavailableAnswer};
use model::TopicName;
use model::limits::POLL_RECORDS_MAX;
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::{Format, Out};
use terminal::text::counted;
use tokio::task::yield_now;
use tokio::time::timeout;
use wire::TopicSelector;

use self::survey::Survey;
use super::args::Order;
use super::batches::CHUNK_BYTES;
use super::stdout::{StdoutWriter, is_reader_gone};
use super::topic_reader::FLUSH_TIMEOUT;
use super::{Printer, Retry, StopReason, Subscription};
use crate::unavailable::UnavailablePartitions;

struct CombinedReader<'a> {
    subscription: &'a Subscription,
    /// The names and patterns, separated by commas.
    topics: String,
    cursor: Option<String>,
    out: Out,
    stdout: StdoutWriter,
    printers: BTreeMap<String, Printer>,
    unavailable: BTreeMap<String, UnavailablePartitions>,
    retry: Retry,
    survey: Survey,
    /// True if the server runs a release that reads one topic per request.
    is_unsupported: bool,
}

/// Prints until stopped. Returns `None` if the options or the server need a reader for each topic.
pub(super) async fn run(subscription: &Subscription) -> Outcome<Option<()>> {
    let args = &subscription.args;
    // These track, commit or compare the position in each topic.
    if args.group.is_some() || args.exec.is_some() || args.until.is_some() {
        return Ok(None);
    }
    let topics: Vec<_> = args.topics.iter().map(TopicSelector::as_str).collect();
    let mut reader = CombinedReader {
        subscription,
        topics: topics.join(","),
        cursor: None,
        out: Out::new(Format::Table)?,
        stdout: subscription.stdout.clone(),
        printers: BTreeMap::new(),
        unavailable: BTreeMap::new(),
        retry: Retry::new(args.retry_for, Rc::clone(&subscription.retrying_topics)),
        survey: Survey::new(),
        is_unsupported: false,
    };
    reader.out.keep();
    let mut stop_events = subscription.stop_events()?;
    let end = stop_events.of(reader.follow()).await?;
    if reader.is_unsupported {
        return Ok(None);
    }
    reader.flush().await?;
    match stop_events.is_interrupt(end) {
        true => Err(Failure::new(Exit::Interrupted, "")),
        false => reader.outcome(end).map(Some),
    }
}

impl CombinedReader<'_> {
    async fn follow(&mut self) -> Outcome<StopReason> {
        let Subscription {
            args,
            client,
            output,
            ..
        } = self.subscription;
        while !output.quota.is_used_up() {
            match client.ask(&self.poll()).await {
                Ok(answer) => {
                    if self.retry.reached() {
                        client.discover_servers().await;
                    }
                    self.retry.succeeded();
                    self.print(answer).await?;
                }
                // The names were validated here, so an earlier release has rejected the list or a pattern.
                Err(error) if error.code() == Some(ErrorCode::InvalidTopicName) => {
                    self.is_unsupported = self.cursor.is_none();
                    if self.is_unsupported {
                        break;
                    }
                    let why = "this server runs an earlier release, which cannot continue a read of several topics";
                    client.prefer_another_server();
                    self.retry.pause(CallError::Lost(why.to_owned())).await?;
                }
                Err(error) => self.retry.pause(error).await?,
            }
            if let Some(cursor) = &self.cursor
                && self.retry.is_connected()
                && !output.quota.is_used_up()
            {
                self.survey.run_if_due(client, args, cursor).await?;
            }
        }
        self.stdout.written().await?;
        Ok(StopReason::Complete)
    }

    fn poll(&self) -> Request {
        let (args, client) = (&self.subscription.args, &self.subscription.client);
        let left = self.subscription.output.quota.left().unwrap_or(u64::MAX);
        // The first response pins the start position, and the first after an outage ends the retries.
        let wait = match self.retry.is_connected() && self.cursor.is_some() {
            true => client.poll_wait(self.survey.due_in()),
            false => Duration::ZERO,
        };
        let request = Request::poll(&self.topics, left.min(POLL_RECORDS_MAX as u64), wait)
            .query_opt("prefer", args.prefer_replica.as_ref())
            .query_opt("order", (args.order == Some(Order::Hlc)).then_some("hlc"));
        match &self.cursor {
            Some(cursor) => request.query("cursor", cursor),
            None => request.query_opt("from", args.from.as_ref()),
        }
    }

    async fn print(&mut self, answer: PollAnswer<'static>) -> Outcome {
        let output = &self.subscription.output;
        for gap in &answer.gaps {
            let topic = gap.topic.as_deref().unwrap_or_default();
            printer_of(&mut self.printers, self.subscription, topic)?
                .gaps(std::slice::from_ref(gap));
        }
        for mut record in answer.records {
            if self.out.kept().len() >= CHUNK_BYTES {
                self.stdout.queue_output(&mut self.out).await?;
                // Lets signal handlers and timers run.
                yield_now().await;
            }
            if output.quota.is_used_up() {
                break;
            }
            let topic = record.topic.take().unwrap_or_default();
            let printer = printer_of(&mut self.printers, self.subscription, &topic)?;
            self.survey.note_readable(&topic);
            printer.record(&mut self.out, &record)?;
        }
        self.cursor = Some(answer.cursor);
        self.update_unavailable(answer.unavailable)?;
        self.stdout.queue_output(&mut self.out).await
    }

    fn update_unavailable(&mut self, unavailable: Vec<UnavailableAnswer>) -> Outcome {
        let mut by_topic = BTreeMap::<String, Vec<_>>::new();
        for mut partition in unavailable {
            let topic = partition.topic.take().unwrap_or_default();
            if let Entry::Vacant(entry) = self.unavailable.entry(topic.clone()) {
                entry.insert(UnavailablePartitions::of(&topic_name(&topic)?));
            }
            by_topic.entry(topic).or_default().push(partition);
        }
        self.unavailable.retain(|topic, known| {
            known.update(by_topic.remove(topic).unwrap_or_default());
            known.missing().is_some()
        });
        Ok(())
    }

    /// Writes the last lines. A blocked output is abandoned after a timeout.
    async fn flush(&mut self) -> Outcome {
        let stdout = &mut self.stdout;
        let last_lines = async {
            stdout.queue_output(&mut self.out).await?;
            stdout.written().await
        };
        match timeout(FLUSH_TIMEOUT, last_lines).await {
            Ok(Err(failure)) if !is_reader_gone(&failure) => Err(failure),
            _ => self.printers.values().try_for_each(Printer::refusal),
        }
    }

    fn outcome(&self, end: StopReason) -> Outcome {
        let mut unavailable = self.unavailable.iter();
        let missing =
            unavailable.find_map(|(topic, it)| Some(format!("topic '{topic}': {}", it.missing()?)));
        let missing = missing.or_else(|| self.retry.explanation());
        match (end, self.subscription.output.quota.left(), missing) {
            (StopReason::Timeout, ..) if !self.retry.has_reached() => Err(self.retry.timed_out()),
            (StopReason::Timeout, Some(left), missing) => {
                let cause = missing.or_else(|| self.survey.explanation());
                let cause = cause.map_or_else(String::new, |it| format!("; {it}"));
                let message = format!("{} did not come in time{cause}", counted(left, "message"));
                Err(Failure::new(Exit::Timeout, message))
            }
            (StopReason::Timeout, None, Some(missing)) => Err(Failure::new(Exit::Busy, missing)),
            _ => self.survey.outcome(),
        }
    }
}

fn printer_of<'a>(
    printers: &'a mut BTreeMap<String, Printer>,
    subscription: &Subscription,
    topic: &str,
) -> Outcome<&'a mut Printer> {
    Ok(match printers.entry(topic.to_owned()) {
        Entry::Occupied(entry) => entry.into_mut(),
        Entry::Vacant(entry) => entry.insert(Printer::new(
            &topic_name(topic)?,
            Rc::clone(&subscription.output),
        )),
    })
}

fn topic_name(text: &str) -> Outcome<TopicName> {
    let invalid = |why| Failure::failed(format!("the server sent an invalid topic name: {why}"));
    text.parse().map_err(invalid)
}
