//! A sender: an idempotent producer at its own pace. Each batch is sent again until it is answered for.

use std::collections::BTreeMap;
use std::time::Duration;

use analysis::event::{Acknowledged, Event};
use futures_util::StreamExt as _;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use hark_client::Client;
use hark_client::batcher::{Batcher, ClosedBatch};
use hark_client::producer::{BatchSender, DeliveryError, Retry};
use http_api::BatchReceipt;
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::note_producer;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::Traffic;
use super::message::{Message, Series};

/// A sender pauses while this many bytes wait for their acknowledgement.
const BYTES_AHEAD_MAX: usize = 8 << 20;
/// The same without a rate, when all of them would wait in line.
const BYTES_AHEAD_UNPACED: usize = 1 << 20;
/// Messages that a sender makes before others have their turn.
const MESSAGES_PER_TURN: u32 = 1_000;
/// Batches under way at once, each to another partition.
const SENDS_MAX: usize = 64;
/// How long the last batches are sent again after the end.
const DRAIN: Duration = Duration::from_secs(60);
/// How long answers to what was sent are waited for after that.
const LAST_ANSWERS: Duration = Duration::from_secs(2);

/// One sender.
struct Sender<'a> {
    run: &'a Traffic,
    id: u32,
    /// Messages that it is to make, at most.
    share: u64,
    tell: &'a dyn Fn(&Event),
    producer: &'a BatchSender,
    lanes: Batcher,
    under_way: FuturesUnordered<LocalBoxFuture<'a, Delivery>>,
    /// Messages made, over all partitions.
    count: u64,
    sent: BTreeMap<u32, Sent>,
    /// When the next message is to be made.
    due: Instant,
}

/// What a sender made for one partition.
#[derive(Default)]
struct Sent {
    /// How many messages.
    made: u64,
    /// When those were made that are not acknowledged, by their numbers.
    waiting: BTreeMap<u64, u64>,
}

/// A batch and what became of it.
struct Delivery {
    load: ClosedBatch,
    /// When it was first sent.
    since: u64,
    outcome: Result<BatchReceipt, DeliveryError>,
}

/// Sends its share of messages, or until the run ends, and waits until everything is answered for.
pub(crate) async fn send(
    run: &Traffic,
    id: u32,
    share: u64,
    client: &Client,
    tell: &dyn Fn(&Event),
) -> Outcome {
    let retry = Retry {
        time: DRAIN,
        is_explicit: false,
    };
    let producer = BatchSender::new(client, &run.topic, run.acks.clone(), retry, note_producer)
        .await?
        .quietly();
    let mut sender = Sender {
        run,
        id,
        share,
        tell,
        lanes: Batcher::new(producer.terms(), None),
        producer: &producer,
        under_way: FuturesUnordered::new(),
        count: 0,
        sent: BTreeMap::new(),
        due: Instant::now(),
    };
    let deadline = run.ends.get() + DRAIN;
    match timeout_at(deadline, sender.write()).await {
        Ok(outcome) => outcome,
        Err(_) => {
            producer.stop();
            // What has no answer by then stays uncertain.
            timeout(LAST_ANSWERS, sender.write())
                .await
                .unwrap_or(Ok(()))
        }
    }
}

impl Sender<'_> {
    async fn write(&mut self) -> Outcome {
        loop {
            let has_room = self.make()?;
            self.send();
            let may_make =
                has_room && self.count < self.share && Instant::now() < self.run.ends.get();
            if self.under_way.is_empty() && !may_make {
                return Ok(());
            }
            tokio::select! {
                Some(delivery) = self.under_way.next() => self.on_delivery(delivery)?,
                () = pause_until(self.due.min(self.run.ends.get())), if may_make => {}
            }
        }
    }

    /// Makes the messages that are due; false when there is no room for more.
    fn make(&mut self) -> Outcome<bool> {
        let now = Instant::now();
        let ahead_max = match self.run.interval.is_zero() {
            true => BYTES_AHEAD_UNPACED,
            false => BYTES_AHEAD_MAX,
        };
        for _ in 0..MESSAGES_PER_TURN {
            if self.lanes.bytes() >= ahead_max {
                // What cannot be made now is not made up for later.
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
        let key = shape.key(self.id, self.count);
        let partition = shape.partition_of(key.as_bytes()).0;
        let sent = self.sent.entry(partition).or_default();
        let message = Message {
            series: Series {
                writer: self.id,
                partition,
            },
            number: sent.made,
            micros: self.run.now(),
        };
        let record = shape.record(key, &message);
        let pushed = self.lanes.push(message.number, &record);
        pushed.map_err(|unfit| Failure::new(Exit::Refused, unfit.to_string()))?;
        sent.made += 1;
        sent.waiting.insert(message.number, message.micros);
        self.count += 1;
        Ok(())
    }

    fn send(&mut self) {
        while self.under_way.len() < SENDS_MAX
            && let Some(load) = self.lanes.next(true)
        {
            let producer = self.producer;
            let since = self.run.now();
            self.under_way.push(Box::pin(async move {
                let outcome = producer.deliver(&load).await;
                Delivery {
                    load,
                    since,
                    outcome,
                }
            }));
        }
    }

    /// Tells what became of a batch.
    fn on_delivery(&mut self, delivery: Delivery) -> Outcome {
        let Delivery {
            load,
            since,
            outcome,
        } = delivery;
        let (id, partition) = (self.id, load.partition.0);
        let receipt = outcome.map_err(|undelivered| {
            let mut failure = Failure::from(undelivered);
            failure.message =
                format!("sender {id} cannot go on in partition {partition}: {failure}");
            failure
        })?;
        self.lanes.done(&load);
        let (at, first) = (self.run.now(), load.lines.first());
        let waiting = &mut self.sent.entry(partition).or_default().waiting;
        let made = (first..first + load.lines.count()).filter_map(|number| waiting.remove(&number));
        (self.tell)(&Event::Acknowledged(Acknowledged {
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

/// Lets others have their turn also when no time is left, and looks for an interrupt each second.
async fn pause_until(due: Instant) {
    match due.checked_duration_since(Instant::now()) {
        Some(pause) => sleep(pause.min(Duration::from_secs(1))).await,
        None => yield_now().await,
    }
}

/// However it ends, it tells which messages have no answer.
impl Drop for Sender<'_> {
    fn drop(&mut self) {
        for (&partition, sent) in &self.sent {
            if let Some((_, &since)) = sent.waiting.first_key_value() {
                (self.tell)(&Event::Unacknowledged {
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
