//! A writer: an idempotent producer at its own pace. Each batch is sent again until it is answered for.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use client::Client;
use client::batcher::{Batcher, ClosedBatch};
use client::producer::{Producer, Retry, Undelivered};
use futures_util::StreamExt as _;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use http_api::BatchReceipt;
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::note_producer;
use tokio::time::{Instant, timeout, timeout_at};

use super::message::{Message, Series};
use super::outages::Outage;
use super::run::Run;

/// A writer pauses while this many bytes wait for their acknowledgement.
const BYTES_AHEAD_MAX: usize = 8 << 20;
/// Messages that a writer makes before others have their turn.
const MESSAGES_PER_TURN: u32 = 1_000;
/// Batches under way at once, each to another partition.
const SENDS_MAX: usize = 64;
/// How long the last batches are sent again after the end.
pub(super) const DRAIN: Duration = Duration::from_secs(60);
/// How long answers to what was sent are waited for after that.
const LAST_ANSWERS: Duration = Duration::from_secs(2);

/// One writer.
struct Writer<'a> {
    run: &'a Run,
    id: u32,
    producer: &'a Producer<'a>,
    lanes: Batcher,
    under_way: FuturesUnordered<LocalBoxFuture<'a, Delivery>>,
    /// Messages made, over all partitions.
    count: u64,
    sent: BTreeMap<u32, Sent>,
    /// When the next message is to be made.
    due: Instant,
}

/// What a writer made for one partition.
#[derive(Default)]
struct Sent {
    /// How many messages.
    made: u64,
    /// When those were made that are not acknowledged, in microseconds since the run began.
    waiting: VecDeque<u64>,
}

/// A batch and what became of it.
struct Delivery {
    load: ClosedBatch,
    /// When it was first sent, since the run began.
    from: Duration,
    outcome: Result<BatchReceipt, Undelivered>,
}

/// Writes until the run ends and everything is answered for.
pub(super) async fn write(run: &Run, id: u32, client: &Client) -> Outcome {
    let retry = Retry {
        time: DRAIN,
        is_asked_for: false,
    };
    let producer = Producer::new(client, &run.topic, None, retry, note_producer)
        .await?
        .quietly();
    let mut writer = Writer {
        run,
        id,
        lanes: Batcher::new(producer.terms(), None),
        producer: &producer,
        under_way: FuturesUnordered::new(),
        count: 0,
        sent: BTreeMap::new(),
        due: Instant::now(),
    };
    let deadline = run.ends.get() + DRAIN;
    match timeout_at(deadline, writer.write()).await {
        Ok(outcome) => outcome,
        Err(_) => {
            producer.stop();
            // What has no answer by then stays uncertain.
            timeout(LAST_ANSWERS, writer.write())
                .await
                .unwrap_or(Ok(()))
        }
    }
}

impl Writer<'_> {
    async fn write(&mut self) -> Outcome {
        loop {
            let has_room = self.make()?;
            self.send();
            let may_make = has_room && Instant::now() < self.run.ends.get();
            if self.under_way.is_empty() && !may_make {
                return Ok(());
            }
            tokio::select! {
                Some(delivery) = self.under_way.next() => self.on_delivery(delivery)?,
                () = tokio::time::sleep_until(self.due.min(self.run.ends.get())), if may_make => {}
            }
        }
    }

    /// Makes the messages that are due; false when there is no room for more.
    fn make(&mut self) -> Outcome<bool> {
        let now = Instant::now();
        for _ in 0..MESSAGES_PER_TURN {
            if self.lanes.bytes() >= BYTES_AHEAD_MAX {
                // What cannot be made now is not made up for later.
                self.due = self.due.max(now);
                return Ok(false);
            }
            if self.due > now || now >= self.run.ends.get() {
                break;
            }
            self.make_one()?;
            self.due += self.run.interval;
        }
        Ok(true)
    }

    fn make_one(&mut self) -> Outcome {
        let shape = &self.run.shape;
        let key = shape.key(self.id, self.count);
        let partition = shape.partition_of(key.as_bytes()).0;
        let sent = self.sent.entry(partition).or_default();
        let message = Message {
            series: Series {
                writer: self.id,
                partition,
            },
            number: sent.made,
            micros: self.run.elapsed_micros(),
        };
        let record = shape.record(key, &message);
        let pushed = self.lanes.push(message.number, &record);
        pushed.map_err(|unfit| Failure::new(Exit::Refused, unfit.to_string()))?;
        sent.made += 1;
        sent.waiting.push_back(message.micros);
        self.count += 1;
        self.run.state.borrow_mut().counts.made += 1;
        Ok(())
    }

    fn send(&mut self) {
        while self.under_way.len() < SENDS_MAX
            && let Some(load) = self.lanes.next(true)
        {
            let producer = self.producer;
            let from = self.run.elapsed();
            self.under_way.push(Box::pin(async move {
                let outcome = producer.deliver(&load).await;
                Delivery {
                    load,
                    from,
                    outcome,
                }
            }));
        }
    }

    /// Takes note of what became of a batch.
    fn on_delivery(&mut self, delivery: Delivery) -> Outcome {
        let Delivery {
            load,
            from,
            outcome,
        } = delivery;
        let series = Series {
            writer: self.id,
            partition: load.partition.0,
        };
        let mut state = self.run.state.borrow_mut();
        state.waited(Outage {
            writer: self.id,
            partition: series.partition,
            from,
            to: self.run.elapsed(),
        });
        let receipt = outcome.map_err(|undelivered| {
            let mut failure = Failure::from(undelivered);
            failure.message = format!(
                "writer {} cannot go on in partition {}: {}",
                self.id, series.partition, failure.message
            );
            failure
        })?;
        self.lanes.done(&load);
        let count = load.lines.count();
        state.counts.acknowledged += count;
        state.counts.bytes += load.bytes.len() as u64;
        state.counts.recognised += u64::from(receipt.receipt.duplicate);
        let sent = self.sent.entry(series.partition).or_default();
        let now = self.run.elapsed_micros();
        let answered = usize::try_from(count).unwrap_or(usize::MAX);
        for made in sent.waiting.drain(..answered.min(sent.waiting.len())) {
            let time = Duration::from_micros(now.saturating_sub(made));
            state.acknowledged_after.note(time);
        }
        let offset = receipt.receipt.offset;
        state.written.acknowledge(series, count, offset);
        Ok(())
    }
}
