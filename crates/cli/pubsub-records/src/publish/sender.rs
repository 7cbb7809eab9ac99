//! Publishes a stream of lines to many partitions concurrently, and prints a summary.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use hark_client::ProducerBuilder;
use hark_client::batcher::{Batcher, ClosedBatch};
use hark_client::producer::{BatchSender, DeliveryError};
use hark_client::ranges::Ranges;
use http_api::BatchReceipt;
use model::TopicName;
use serde::Serialize;
use terminal::advice;
use terminal::context::Context;
use terminal::exit::{Failure, Outcome};
use terminal::stop::StopSignal;
use terminal::text::counted;
use terminal::time::timestamp;
use terminal::units::Size;
use tokio::sync::mpsc::Receiver;

use super::chunk::{Chunk, line_error};
use super::fields::FieldNames;
use super::progress::Progress;
use crate::sealing::SealingKeys;

const SENDS_MAX: usize = 16;
/// Reading pauses while this many bytes are unacknowledged.
const BYTES_AHEAD_MAX: usize = 16 << 20;
/// The maximum number of lines to read beyond the first unacknowledged line. Reading pauses at this limit.
const LINES_AHEAD_MAX: u64 = 1 << 20;
/// The maximum time spent after a failure on counting the rest of the input for the summary.
const COUNTING_MAX: Duration = Duration::from_secs(2);
/// The idle timeout for counting the rest of the input. Counting stops when no input arrives for this long.
const COUNTING_PAUSE: Duration = Duration::from_millis(100);
/// The grace period for in-flight batches after a failure.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The destination of the lines, and the options that apply to each.
#[derive(Debug)]
pub struct SendOptions {
    pub topic: TopicName,
    pub producer: ProducerBuilder,
    pub sealing: Option<SealingKeys>,
    pub fields: FieldNames,
    pub acks_file: Option<PathBuf>,
    /// The summary's word for a message: "line" or "row".
    pub unit: &'static str,
}

#[derive(Debug, Serialize)]
struct Summary {
    topic: String,
    /// The number of acknowledged lines. Each is stored exactly once.
    lines: u64,
    bytes: u64,
    /// The number of acknowledged lines that the node deduplicated.
    recognised: u64,
    /// The number of lines sent without an acknowledgement. Each is stored once or not at all.
    uncertain: u64,
    /// The uncertain lines, as inclusive ranges.
    uncertain_lines: Vec<(u64, u64)>,
    /// The number of lines that are certainly not stored.
    missing: u64,
    /// The missing lines, as inclusive ranges.
    missing_lines: Vec<(u64, u64)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    unread_from: Option<u64>,
}

/// Publishes all lines, and prints the summary even after a failure.
pub fn run(
    mut options: SendOptions,
    mut context: Context,
    mut lines: Receiver<Outcome<Chunk>>,
) -> LocalBoxFuture<'static, Outcome> {
    Box::pin(async move {
        let started = Instant::now();
        let mut progress = Progress::new(options.acks_file.as_ref())?;
        let end = send_all(&mut options, &mut lines, &mut progress).await;
        let elapsed = started.elapsed().as_secs_f64();
        if end.is_err() {
            count_rest(&mut lines, &mut progress).await;
        }
        progress.finish()?;

        let uncertain = progress.uncertain();
        let missing = progress.missing();
        let uncertain_lines = progress.in_lines(&uncertain);
        let missing_lines = progress.in_lines(&missing);
        let summary = Summary {
            topic: options.topic.to_string(),
            lines: progress.lines(),
            bytes: progress.bytes,
            recognised: progress.recognised,
            uncertain: uncertain.count(),
            uncertain_lines: uncertain_lines.runs().collect(),
            missing: missing.count(),
            missing_lines: missing_lines.runs().collect(),
            unread_from: progress.unread_from(),
        };

        let text = || summary.text(options.unit, elapsed, &uncertain_lines, &missing_lines);
        context.out.show_text(&summary, text)?;
        end
    })
}

/// Counts the unsent lines for the summary. Gives up on a long or slow input.
async fn count_rest(lines: &mut Receiver<Outcome<Chunk>>, progress: &mut Progress) {
    let until = Instant::now() + COUNTING_MAX;
    while Instant::now() < until {
        match tokio::time::timeout(COUNTING_PAUSE, lines.recv()).await {
            Ok(None) => return,
            Ok(Some(Ok(chunk))) => progress.read(&chunk),
            Ok(Some(Err(_))) | Err(_) => break,
        }
    }
    progress.stop_reading();
}

async fn send_all(
    options: &mut SendOptions,
    lines: &mut Receiver<Outcome<Chunk>>,
    progress: &mut Progress,
) -> Outcome {
    let mut stop = StopSignal::new()?;
    let mut interrupt = std::pin::pin!(stop.next());

    // Contacts the server only when there is something to publish.
    let first = tokio::select! {
        _ = &mut interrupt => return Err(Failure::interrupted()),
        first = lines.recv() => first,
    };
    let first = match first {
        None => return Ok(()),
        Some(Ok(first)) => first,
        Some(Err(failure)) => {
            progress.stop_reading();
            return Err(failure);
        }
    };
    progress.read(&first);

    let topic = &options.topic;
    let (batcher, producer) = tokio::select! {
        _ = &mut interrupt => return Err(Failure::interrupted()),
        parts = options.producer.connect_parts() => parts.map_err(|it| super::failure(topic, it))?,
    };
    let producer = producer.reporting_changes();
    let mut sender = Sender {
        topic,
        producer: &producer,
        refused: Vec::new(),
        batcher,
        sealing: options.sealing.take(),
        fields: options.fields.clone(),
        in_flight: FuturesUnordered::new(),
        lines,
        read: 0,
        ended: false,
        failure: None,
        progress,
    };

    sender.push(first);
    let outcome = tokio::select! {
        _ = &mut interrupt => Err(Failure::interrupted()),
        outcome = sender.run() => outcome,
    };
    if outcome.is_err() {
        sender.drain().await;
    }
    outcome
}

type Delivery = (ClosedBatch, Result<BatchReceipt, DeliveryError>);

struct Sender<'a> {
    topic: &'a TopicName,
    producer: &'a BatchSender,
    batcher: Batcher,
    sealing: Option<SealingKeys>,
    fields: FieldNames,
    in_flight: FuturesUnordered<LocalBoxFuture<'a, Delivery>>,
    /// The batches that were refused because the topic has changed its mode or partitions. Their records are queued
    /// again once no batch is in flight.
    refused: Vec<ClosedBatch>,
    lines: &'a mut Receiver<Outcome<Chunk>>,
    read: u64,
    ended: bool,
    /// The input error, which is reported after all earlier lines are acknowledged.
    failure: Option<Failure>,
    progress: &'a mut Progress,
}

impl Sender<'_> {
    async fn run(&mut self) -> Outcome {
        loop {
            if !self.refused.is_empty() && self.in_flight.is_empty() {
                let refused = std::mem::take(&mut self.refused);
                self.producer
                    .follow_change(&mut self.batcher, refused)
                    .await?;
            }
            self.send();
            if self.ended && self.in_flight.is_empty() {
                return self.failure.take().map_or(Ok(()), Err);
            }
            // The `select!` below would panic if both branches were disabled. That cannot happen, because a batch is in
            // flight whenever input is paused.
            let may_take = !self.ended && self.has_capacity();
            tokio::select! {
                Some(delivery) = self.in_flight.next() => self.on_delivery(delivery)?,
                chunk = self.lines.recv(), if may_take => self.take(chunk),
            }
        }
    }

    /// Sends the batches that are ready. A partial batch waits while more input can be added at once, or while another
    /// batch of its partition is in flight.
    fn send(&mut self) {
        let all = self.ended || self.lines.is_empty() || !self.has_capacity();
        while self.in_flight.len() < SENDS_MAX
            && self.refused.is_empty()
            && let Some(batch) = self.batcher.next(all)
        {
            self.progress.send(&batch);
            let producer = self.producer;
            let delivery = async move {
                let outcome = producer.deliver(&batch).await;
                (batch, outcome)
            };
            self.in_flight.push(Box::pin(delivery));
        }
    }

    fn has_capacity(&self) -> bool {
        let lines_ahead = self.read - self.progress.complete;
        self.batcher.bytes() < BYTES_AHEAD_MAX && lines_ahead < LINES_AHEAD_MAX
    }

    fn take(&mut self, chunk: Option<Outcome<Chunk>>) {
        match chunk {
            None => self.ended = true,
            Some(Err(failure)) => {
                self.progress.stop_reading();
                self.end_with(failure);
            }
            Some(Ok(chunk)) => {
                self.progress.read(&chunk);
                self.push(chunk);
            }
        }
    }

    fn push(&mut self, chunk: Chunk) {
        if let Err(failure) = self.push_all(chunk) {
            self.end_with(failure);
        }
    }

    fn push_all(&mut self, chunk: Chunk) -> Outcome {
        if let Some(recipients) = self.sealing.as_mut().and_then(SealingKeys::changed) {
            self.batcher.seal_for(recipients);
        }
        let timestamp = timestamp();
        for mut record in chunk.records {
            let number = self.read + 1;
            record.timestamp = record.timestamp.or(timestamp);
            let refused = |why| line_error(self.progress.line_of(number), why);
            let pushed = match self.fields.apply(&mut record).map_err(refused)? {
                Some(id) => self.batcher.push_with_id(number, &record, &id),
                None => self.batcher.push(number, &record),
            };
            pushed.map_err(|unfit| refused(advice::unfit(self.topic.as_str(), &unfit)))?;
            self.read = number;
        }
        Ok(())
    }

    fn end_with(&mut self, failure: Failure) {
        self.failure = Some(failure);
        self.ended = true;
    }

    fn on_delivery(&mut self, (batch, outcome): Delivery) -> Outcome {
        match outcome {
            Ok(receipt) => {
                self.batcher.done(&batch);
                self.batcher.follow_growth(&receipt);
                if receipt.receipt.duplicate {
                    self.progress.recognised += batch.lines.count();
                }
                self.progress.acknowledge(&batch)
            }
            Err(undelivered) if undelivered.is_topic_change() => {
                self.progress.withdraw(&batch);
                self.refused.push(batch);
                Ok(())
            }
            Err(undelivered) => {
                if !undelivered.is_outcome_unknown {
                    self.progress.withdraw(&batch);
                }
                let mut failure = Failure::from(undelivered.error);
                failure.message = format!("{}: {failure}", self.progress.described(&batch));
                Err(failure)
            }
        }
    }

    /// Collects the outstanding responses after a failure, so that the summary is as exact as possible.
    async fn drain(&mut self) {
        self.producer.stop();
        let answers = async {
            while let Some(delivery) = self.in_flight.next().await {
                // Only the first failure is reported.
                drop(self.on_delivery(delivery));
            }
        };
        // Batches that have no response when the timeout expires count as uncertain.
        drop(tokio::time::timeout(DRAIN_TIMEOUT, answers).await);
    }
}

impl Summary {
    fn text(&self, unit: &str, seconds: f64, uncertain: &Ranges, missing: &Ranges) -> String {
        let place = if unit == "line" { "" } else { "lines " };
        let rate = self.lines as f64 / seconds.max(1e-6);
        let published = counted(self.lines, unit);
        let size = Size(self.bytes);
        let topic = &self.topic;
        let again = self.recognised;
        let mut text = format!(
            "published {published} ({size}) to {topic} in {seconds:.1} s ({rate:.0} {unit}s/s)"
        );

        if again > 0 {
            text += &format!("\n{again} of them were sent again, and are stored only once");
        }
        if self.uncertain > 0 {
            let lines = counted(self.uncertain, &format!("more {unit}"));
            text += &format!(
                "\n{lines} sent but not acknowledged, and maybe published: {place}{uncertain}"
            );
        }
        if self.missing > 0 {
            let lines = counted(self.missing, unit);
            text += &format!("\n{lines} not published: {place}{missing}");
        }
        if let Some(first) = self.unread_from.filter(|first| *first > 1) {
            text += &format!("\nnothing after line {} was published", first - 1);
        }
        text
    }
}
