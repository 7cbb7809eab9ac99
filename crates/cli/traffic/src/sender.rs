//! A rate-limited idempotent producer that retries each batch until it is acknowledged.

use std::time::Duration;

use analysis::event::{AckEvent, Event};
use futures_util::StreamExt as _;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use hark_client::batcher::{Batcher, ClosedBatch};
use hark_client::producer::{BatchSender, DeliveryError, Retry};
use http_api::BatchReceipt;
use sorted::SortedMap;
use terminal::exit::{Failure, Outcome};
use terminal::output::note_producer;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::TrafficSettings;
use super::message::{Message, Series};
use super::nodes::{self, Node};

/// A sender pauses while this many bytes are unacknowledged.
const BYTES_AHEAD_MAX: usize = 8 << 20;
/// The limit that replaces `BYTES_AHEAD_MAX` for a sender without a rate limit. For such a sender, a larger buffer
/// would only add queueing delay.
const BYTES_AHEAD_UNPACED: usize = 1 << 20;
/// Number of messages that a sender generates before it yields.
const MESSAGES_PER_TURN: u32 = 1_000;
/// The maximum number of batches that one sender has in flight, over all partitions.
const SENDS_MAX: usize = 64;
/// The time for which a failed batch is retried, and for which a sender waits for acknowledgements after the run ends.
const DRAIN: Duration = Duration::from_secs(60);
/// Time allowed for outstanding responses after retries stop.
const LAST_ANSWERS: Duration = Duration::from_secs(2);

struct Sender<'a> {
    run: &'a TrafficSettings,
    id: u32,
    share: u64,
    emit: &'a dyn Fn(&Event),
    producer: &'a BatchSender,
    lanes: Batcher,
    in_flight: FuturesUnordered<LocalBoxFuture<'a, Delivery>>,
    /// Messages generated so far, across partitions.
    count: u64,
    sent: SortedMap<u32, PartitionProgress>,
    due: Instant,
}

#[derive(Default)]
struct PartitionProgress {
    made: u64,
    /// Creation times of unacknowledged messages, by sequence number.
    waiting: SortedMap<u64, u64>,
}

/// A batch, the time of its first attempt, and its outcome.
type Delivery = (ClosedBatch, u64, Result<BatchReceipt, DeliveryError>);

/// Sends messages until it has sent `share` of them or the run ends, then waits for outstanding acknowledgements. The
/// sender's `id` selects its first node, round-robin.
pub fn send<'a>(
    run: &'a TrafficSettings,
    id: u32,
    share: u64,
    nodes: &'a [Node],
    emit: &'a dyn Fn(&Event),
) -> LocalBoxFuture<'a, Outcome> {
    Box::pin(async move {
        let (node, client) = nodes::beginning_at(nodes, id as usize)?;
        let node = node.name.clone();
        emit(&Event::Sender { sender: id, node });

        let retry = Retry {
            time: DRAIN,
            is_explicit: false,
        };
        let producer =
            BatchSender::new(&client, &run.topic, run.acks.clone(), retry, note_producer)
                .await?
                .quietly();
        let mut sender = Sender {
            run,
            id,
            share,
            emit,
            lanes: Batcher::new(producer.terms(), run.shape.unkeyed_partition(id)),
            producer: &producer,
            in_flight: FuturesUnordered::new(),
            count: 0,
            sent: SortedMap::new(),
            due: Instant::now(),
        };

        let deadline = run.ends.get() + DRAIN;
        match timeout_at(deadline, sender.write()).await {
            Ok(outcome) => outcome,
            Err(_) => {
                producer.stop();
                // Batches that are still unacknowledged after this timeout are logged as having an unknown outcome.
                timeout(LAST_ANSWERS, sender.write())
                    .await
                    .unwrap_or(Ok(()))
            }
        }
    })
}

impl Sender<'_> {
    async fn write(&mut self) -> Outcome {
        loop {
            let has_room = self.make()?;
            self.send();
            let may_make =
                has_room && self.count < self.share && Instant::now() < self.run.ends.get();
            if self.in_flight.is_empty() && !may_make {
                return Ok(());
            }
            tokio::select! {
                Some((load, since, outcome)) = self.in_flight.next() => self.on_delivery(load, since, outcome)?,
                () = pause_until(self.due.min(self.run.ends.get())), if may_make => {}
            }
        }
    }

    /// Generates the messages that are due. Returns false if the buffer is full.
    fn make(&mut self) -> Outcome<bool> {
        let now = Instant::now();
        let ahead_max = if self.run.interval.is_zero() {
            BYTES_AHEAD_UNPACED
        } else {
            BYTES_AHEAD_MAX
        };
        for _ in 0..MESSAGES_PER_TURN {
            if self.lanes.bytes() >= ahead_max {
                // Skip the send times that were missed under backpressure, instead of catching up with a burst later.
                self.due = self.due.max(now);
                return Ok(false);
            }
            if self.count == self.share || self.due > now || now >= self.run.ends.get() {
                break;
            }
            self.make_one()?;
            self.due += self.run.interval;
        }
        Ok(true)
    }

    fn make_one(&mut self) -> Outcome {
        let shape = &self.run.shape;
        let unkeyed = shape.unkeyed_partition(self.id);
        let key = match unkeyed {
            Some(_) => String::new(),
            None => shape.key(self.id, self.count),
        };
        let partition = unkeyed.map_or_else(|| shape.partition_of(key.as_bytes()).0, |it| it.0);
        let sent = self.sent.entry(partition).or_default();
        let message = Message {
            series: Series {
                writer: self.id,
                partition,
            },
            number: sent.made,
            micros: self.run.now(),
        };
        let mut record = shape.record(key, &message);
        record.key.take_if(|_| unkeyed.is_some());
        let pushed = self.lanes.push(message.number, &record);
        pushed.map_err(|unfit| Failure::refused(unfit.to_string()))?;
        sent.made += 1;
        sent.waiting.insert(message.number, message.micros);
        self.count += 1;
        Ok(())
    }

    fn send(&mut self) {
        while self.in_flight.len() < SENDS_MAX
            && let Some(load) = self.lanes.next(true)
        {
            let producer = self.producer;
            let since = self.run.now();
            self.in_flight.push(Box::pin(async move {
                let outcome = producer.deliver(&load).await;
                (load, since, outcome)
            }));
        }
    }

    fn on_delivery(
        &mut self,
        load: ClosedBatch,
        since: u64,
        outcome: Result<BatchReceipt, DeliveryError>,
    ) -> Outcome {
        let id = self.id;
        let partition = load.partition.0;
        let receipt = outcome.map_err(|undelivered| {
            let mut failure = Failure::from(undelivered);
            failure.message = format!("sender {id} failed in partition {partition}: {failure}");
            failure
        })?;
        self.lanes.done(&load);
        let at = self.run.now();
        let first = load.lines.first();
        let waiting = &mut self.sent.entry(partition).or_default().waiting;
        let made = (first..first + load.lines.count()).filter_map(|number| waiting.remove(&number));
        (self.emit)(&Event::Acknowledged(AckEvent {
            at,
            since,
            sender: id,
            partition,
            first,
            offset: receipt.receipt.offset,
            bytes: load.bytes.len() as u64,
            is_repeated: receipt.receipt.duplicate,
            waits: made.map(|made| at.saturating_sub(made)).collect(),
        }));
        Ok(())
    }
}

/// Sleeps until `due`, or yields if it has passed. Wakes at least once a second so that interrupts are noticed.
async fn pause_until(due: Instant) {
    match due.checked_duration_since(Instant::now()) {
        Some(pause) => sleep(pause.min(Duration::from_secs(1))).await,
        None => yield_now().await,
    }
}

/// Logs the unacknowledged messages, even if the sender fails or is cancelled.
impl Drop for Sender<'_> {
    fn drop(&mut self) {
        for (&partition, sent) in &self.sent {
            if let Some((_, &since)) = sent.waiting.first_key_value() {
                (self.emit)(&Event::Unacknowledged {
                    at: self.run.now(),
                    since,
                    sender: self.id,
                    partition,
                    count: sent.waiting.len() as u64,
                });
            }
        }
    }
}
