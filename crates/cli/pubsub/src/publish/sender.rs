//! Sends lines, many partitions at once, until all are acknowledged.

use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use hark_client::batcher::{Batcher, ClosedBatch};
use hark_client::producer::{BatchSender, Undelivered};
use hark_client::ranges::Ranges;
use http_api::BatchReceipt;
use model::{Record, TopicName};
use serde::Serialize;
use terminal::advice;
use terminal::context::Context;
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::Table;
use terminal::stop::StopSignal;
use terminal::text::counted;
use terminal::time::timestamp;
use terminal::units::Size;
use tokio::sync::mpsc::Receiver;

use super::PublishArgs;
use super::input::Chunk;
use super::progress::Progress;
use crate::sealing::Sealing;

/// Batches under way at once, each to another partition.
const SENDS_MAX: usize = 16;
/// Nothing more is read while this many bytes are not acknowledged.
const BYTES_AHEAD_MAX: usize = 16 << 20;
/// Nothing more is read this many lines behind the first that is not acknowledged.
const LINES_AHEAD_MAX: u64 = 1 << 20;
/// How long lines are counted that will not be sent.
const COUNTING_MAX: Duration = Duration::from_secs(2);
/// An input that is silent for so long has no end yet.
const COUNTING_PAUSE: Duration = Duration::from_millis(100);
/// How long answers are waited for when the rest has failed already.
const LAST_ANSWERS: Duration = Duration::from_secs(2);

/// What a run did.
#[derive(Debug, Serialize)]
struct Summary {
    topic: String,
    /// Lines acknowledged: each is there exactly once.
    lines: u64,
    /// Bytes of their messages.
    bytes: u64,
    /// Of them, lines that were sent again although they were there: the node recognised them.
    recognised: u64,
    /// Lines sent whose acknowledgement never came: each is there once or not at all.
    uncertain: u64,
    /// Which ones: first and last of each run.
    uncertain_lines: Vec<(u64, u64)>,
    /// Lines that are not there.
    missing: u64,
    /// Which ones.
    missing_lines: Vec<(u64, u64)>,
    /// The first line that was not even read; none after it was sent either.
    #[serde(skip_serializing_if = "Option::is_none")]
    unread_from: Option<u64>,
}

/// Sends everything; then, however it ended, tells which lines are safe.
pub(super) async fn run(
    topic: TopicName,
    args: &PublishArgs,
    sealing: Option<Sealing>,
    mut context: Context,
    mut lines: Receiver<Outcome<Chunk>>,
) -> Outcome {
    let started = Instant::now();
    let mut progress = Progress::new(args.acks_file.as_ref())?;
    let end = send_all(&topic, args, sealing, &context, &mut lines, &mut progress).await;
    let elapsed = started.elapsed().as_secs_f64();
    if end.is_err() {
        count_rest(&mut lines, &mut progress).await;
    }
    progress.finish()?;
    let (uncertain, missing) = (progress.uncertain(), progress.missing());
    let summary = Summary {
        topic: topic.to_string(),
        lines: progress.lines(),
        bytes: progress.bytes(),
        recognised: progress.recognised(),
        uncertain: uncertain.count(),
        uncertain_lines: uncertain.runs().collect(),
        missing: missing.count(),
        missing_lines: missing.runs().collect(),
        unread_from: progress.unread_from(),
    };
    let table = || summary.table(elapsed, &uncertain, &missing);
    context.out.show(&summary, table)?;
    context.out.flush()?;
    end
}

/// Reads on, so that lines that were not sent are counted, but waits neither for a long input nor for a slow one.
async fn count_rest(lines: &mut Receiver<Outcome<Chunk>>, progress: &mut Progress) {
    let until = Instant::now() + COUNTING_MAX;
    while Instant::now() < until {
        match tokio::time::timeout(COUNTING_PAUSE, lines.recv()).await {
            Ok(None) => return,
            Ok(Some(Ok(chunk))) => progress.read(chunk.len()),
            Ok(Some(Err(_))) | Err(_) => break,
        }
    }
    progress.leave_rest();
}

async fn send_all(
    topic: &TopicName,
    args: &PublishArgs,
    sealing: Option<Sealing>,
    context: &Context,
    lines: &mut Receiver<Outcome<Chunk>>,
    progress: &mut Progress,
) -> Outcome {
    let interrupted = || Err(Failure::new(Exit::Interrupted, "interrupted"));
    let mut stop = StopSignal::new()?;
    let mut interrupt = std::pin::pin!(stop.next());
    // Nobody is asked for anything before there is something to publish.
    let first = tokio::select! {
        _ = &mut interrupt => return interrupted(),
        first = lines.recv() => first,
    };
    let first = match first {
        None => return Ok(()),
        Some(Ok(first)) => first,
        Some(Err(failure)) => {
            progress.leave_rest();
            return Err(failure);
        }
    };
    progress.read(first.len());
    let options = args.producer(topic, &context.client, sealing.as_ref());
    let (batcher, producer) = tokio::select! {
        _ = &mut interrupt => return interrupted(),
        parts = options.connect_parts() => parts.map_err(|it| super::failure(topic, it))?,
    };
    let mut sender = Sender {
        topic,
        producer: &producer,
        batcher,
        sealing,
        under_way: FuturesUnordered::new(),
        lines,
        read: 0,
        ended: false,
        failure: None,
        progress,
    };
    sender.push(first);
    let outcome = tokio::select! {
        _ = &mut interrupt => interrupted(),
        outcome = sender.run() => outcome,
    };
    if outcome.is_err() {
        sender.wind_up().await;
    }
    outcome
}

/// A batch and what became of it.
type Delivery = (ClosedBatch, Result<BatchReceipt, Undelivered>);

/// The state of one run.
struct Sender<'a> {
    topic: &'a TopicName,
    producer: &'a BatchSender,
    batcher: Batcher,
    sealing: Option<Sealing>,
    under_way: FuturesUnordered<LocalBoxFuture<'a, Delivery>>,
    lines: &'a mut Receiver<Outcome<Chunk>>,
    /// Lines that went into the batcher.
    read: u64,
    ended: bool,
    /// What ended the input, to be told once everything before it is safe.
    failure: Option<Failure>,
    progress: &'a mut Progress,
}

impl Sender<'_> {
    async fn run(&mut self) -> Outcome {
        loop {
            self.send();
            if self.ended && self.under_way.is_empty() {
                return self.failure.take().map_or(Ok(()), Err);
            }
            // Without room there is something under way, so one of the two always comes.
            let may_take = !self.ended && self.has_capacity();
            tokio::select! {
                Some(delivery) = self.under_way.next() => self.on_delivery(delivery)?,
                chunk = self.lines.recv(), if may_take => self.take(chunk),
            }
        }
    }

    /// Sends what can be sent. A batch that could still grow waits only for lines that are there.
    fn send(&mut self) {
        let all = self.ended || self.lines.is_empty() || !self.has_capacity();
        while self.under_way.len() < SENDS_MAX
            && let Some(load) = self.batcher.next(all)
        {
            self.progress.send(&load);
            let producer = self.producer;
            let delivery = async move {
                let outcome = producer.deliver(&load).await;
                (load, outcome)
            };
            self.under_way.push(Box::pin(delivery));
        }
    }

    fn has_capacity(&self) -> bool {
        let lines_ahead = self.read - self.progress.complete();
        self.batcher.bytes() < BYTES_AHEAD_MAX && lines_ahead < LINES_AHEAD_MAX
    }

    fn take(&mut self, chunk: Option<Outcome<Chunk>>) {
        match chunk {
            None => self.ended = true,
            Some(Err(failure)) => {
                self.progress.leave_rest();
                self.end_with(failure);
            }
            Some(Ok(chunk)) => {
                self.progress.read(chunk.len());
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
        if let Some(recipients) = self.sealing.as_mut().and_then(Sealing::changed) {
            self.batcher.seal_for(recipients);
        }
        let timestamp = timestamp();
        for record in chunk {
            let line = self.read + 1;
            let record = Record {
                timestamp: record.timestamp.or(timestamp),
                ..record
            };
            let pushed = self.batcher.push(line, &record);
            pushed.map_err(|unfit| {
                let why = advice::unfit(self.topic.as_str(), &unfit);
                Failure::new(Exit::Refused, format!("line {line} of the input: {why}"))
            })?;
            self.read = line;
        }
        Ok(())
    }

    fn end_with(&mut self, failure: Failure) {
        self.failure = Some(failure);
        self.ended = true;
    }

    /// Takes note of what became of a batch.
    fn on_delivery(&mut self, (load, outcome): Delivery) -> Outcome {
        match outcome {
            Ok(receipt) => {
                self.batcher.done(&load);
                if receipt.receipt.duplicate {
                    self.progress.recognise(&load);
                }
                self.progress.acknowledge(&load)
            }
            Err(undelivered) => {
                if !undelivered.perhaps_there {
                    self.progress.withdraw(&load);
                }
                let mut failure = Failure::from(undelivered.error);
                failure.message = format!("{}: {failure}", load.lines.described());
                Err(failure)
            }
        }
    }

    /// Takes the answers that are still to come, so that what is safe is known.
    async fn wind_up(&mut self) {
        self.producer.stop();
        let answers = async {
            while let Some(delivery) = self.under_way.next().await {
                // The first failure is told already.
                drop(self.on_delivery(delivery));
            }
        };
        // What has no answer by then stays uncertain.
        drop(tokio::time::timeout(LAST_ANSWERS, answers).await);
    }
}

impl Summary {
    fn table(&self, seconds: f64, uncertain: &Ranges, missing: &Ranges) -> Table {
        let mut table = Table::default();
        let rate = self.lines as f64 / seconds.max(1e-6);
        table.row([format!(
            "published {} ({}) to {} in {seconds:.1} s ({rate:.0} lines/s)",
            counted(self.lines, "line"),
            Size(self.bytes),
            self.topic,
        )]);
        if self.recognised > 0 {
            table.row([format!(
                "{} of them were sent again, and are stored only once",
                self.recognised
            )]);
        }
        if self.uncertain > 0 {
            table.row([format!(
                "{} sent but not acknowledged, and maybe published: {uncertain}",
                counted(self.uncertain, "more line")
            )]);
        }
        if self.missing > 0 {
            let lines = counted(self.missing, "line");
            table.row([format!("{lines} not published: {missing}")]);
        }
        if let Some(first) = self.unread_from.filter(|first| *first > 1) {
            table.row([format!("nothing after line {} was published", first - 1)]);
        }
        table
    }
}
