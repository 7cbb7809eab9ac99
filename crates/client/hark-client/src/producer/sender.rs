//! Takes batches to the topic: each as often as it must be, so that it is there once.

use std::collections::BTreeSet;
use std::str::FromStr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use http_api::{BatchReceipt, ModeName, ProducerAnswer, ProducerTopic};
use model::{PartitionIndex, ProducerEpoch, ProducerId, TopicName};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::batcher::{BatchSettings, ClosedBatch};
use crate::{Backoff, CallError, Client, ErrorCode, Request};

/// Time that a server has to acknowledge a batch, before the same is sent to another.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// Time that a server has at least to give an identity, and to make the topic: with less, one that is busy
/// would never be heard.
const INTRODUCTION_MIN: Duration = Duration::from_secs(5);

/// A batch that came before its turn is sent again after this time.
const EARLY_PAUSE: Duration = Duration::from_millis(50);

/// How long to try again.
#[derive(Debug, Clone, Copy)]
pub struct Retry {
    /// Counted from the first failed attempt.
    pub time: Duration,
    /// Whether a server that was never there is waited for as long, too.
    pub is_asked_for: bool,
}

/// What a message waits for, as servers read it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acks(pub String);

impl Acks {
    /// Waits for all in-sync replicas. This is the default, except for gossip topics.
    pub fn all() -> Self {
        Self("all".to_owned())
    }

    /// Waits only for the node that accepts the message.
    pub fn local() -> Self {
        Self("local".to_owned())
    }

    /// Waits for this many nodes. Only for gossip topics.
    pub fn copies(count: u16) -> Self {
        Self(format!("copies={count}"))
    }
}

impl FromStr for Acks {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let count = text.strip_prefix("copies=");
        let is_count = count.is_some_and(|count| count.parse::<u16>().is_ok_and(|it| it > 0));
        let is_known = is_count || ["all", "1", "local"].contains(&text);
        is_known
            .then(|| Self(text.to_owned()))
            .ok_or("write all, 1, local or copies=N")
    }
}

/// What a producer's user may want to show.
#[derive(Debug)]
pub enum Notice<'a> {
    /// The topic did not exist. Its name may have been mistyped.
    Created(&'a ProducerTopic),
    /// A request failed and is retried. Given once until one succeeds.
    Retrying(&'a CallError),
}

/// A publisher with an identity. The cluster that gave it recognises batches that it took before.
#[derive(Debug)]
pub struct BatchSender {
    client: Client,
    topic: ProducerTopic,
    terms: BatchSettings,
    acks: Option<Acks>,
    retry: Retry,
    /// Whether the person knows that something is being tried again.
    warned: AtomicBool,
    warned_of_certificate: AtomicBool,
    notify: fn(Notice<'_>),
    /// Nothing is tried again any more.
    stopped: AtomicBool,
    /// Batches without an answer, by partition and first line.
    under_way: Mutex<BTreeSet<(PartitionIndex, u64)>>,
}

/// A batch is under way for as long as this lives.
struct UnderWay<'a> {
    producer: &'a BatchSender,
    batch: (PartitionIndex, u64),
}

/// A batch without an acknowledgement.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{error}")]
pub struct Undelivered {
    /// The last error.
    pub error: CallError,
    /// Whether it may be in the topic all the same.
    pub perhaps_there: bool,
}

impl BatchSender {
    /// Asks for an identity, and for what there is to know of the topic, which is made if need be.
    pub async fn new(
        client: &Client,
        topic: &TopicName,
        acks: Option<Acks>,
        retry: Retry,
        notify: fn(Notice<'_>),
    ) -> Result<Self, CallError> {
        let request = Request::post(&["producers"])
            .query("topic", topic)
            .answers_within(retry.time.clamp(INTRODUCTION_MIN, ANSWER_TIMEOUT));
        let answer = introduce(client, &request, retry, notify).await?;
        client.discover_servers().await;
        let strange = || CallError::Strange("it says nothing of the topic".to_owned());
        let topic = answer.topic.ok_or_else(strange)?;
        if topic.is_new {
            notify(Notice::Created(&topic));
        }
        let terms = BatchSettings {
            producer: ProducerId(answer.producer_id),
            epoch: ProducerEpoch(answer.epoch),
            partitions: topic.partitions,
            max_bytes: usize::try_from(topic.max_message_bytes).unwrap_or(usize::MAX),
        };
        Ok(Self {
            client: client.clone(),
            topic,
            terms,
            acks,
            retry,
            warned: AtomicBool::new(false),
            warned_of_certificate: AtomicBool::new(false),
            notify,
            stopped: AtomicBool::new(false),
            under_way: Mutex::default(),
        })
    }

    /// Tries again without telling.
    pub const fn quietly(mut self) -> Self {
        self.notify = |_| {};
        self
    }

    /// What its batches must be built with.
    pub const fn terms(&self) -> BatchSettings {
        self.terms
    }

    /// Sends a batch until it is acknowledged or refused, or the time for trying again is over.
    pub async fn deliver(&self, load: &ClosedBatch) -> Result<BatchReceipt, Undelivered> {
        let request = self.request(load);
        let mut backoff = None;
        let mut perhaps_there = false;
        let under_way = UnderWay::new(self, load);
        loop {
            let tried = Instant::now();
            let answer: Result<BatchReceipt, CallError> = match self.topic.mode {
                // Sent again, it is recognised by the leader.
                Some(ModeName::Leader) => self.client.ask_anyone(&request).await,
                // Two nodes would both keep it.
                _ => self.client.ask(&request).await,
            };
            let error = match answer {
                Ok(receipt) => {
                    self.warned.store(false, Relaxed);
                    self.warned_of_certificate.store(false, Relaxed);
                    return Ok(receipt);
                }
                Err(error) => error,
            };
            if under_way.is_early(&error) && !self.stopped.load(Relaxed) {
                tokio::time::sleep(EARLY_PAUSE).await;
                continue;
            }
            perhaps_there |= error.may_be_done();
            // Waiting for the first failure counts as time for trying.
            let backoff =
                backoff.get_or_insert_with(|| Backoff::lasting(self.retry.time).since(tried));
            if !self.try_again(&error, backoff).await {
                return Err(Undelivered {
                    error,
                    perhaps_there,
                });
            }
        }
    }

    /// Lets every delivery end with the answer it waits for.
    pub fn stop(&self) {
        self.stopped.store(true, Relaxed);
    }

    fn request(&self, load: &ClosedBatch) -> Request {
        let body: Bytes = load.bytes.clone();
        let request = Request::post(&["topics", &self.topic.name, "batches"]);
        let request = match &self.acks {
            Some(Acks(acks)) => request.query("acks", acks),
            None => request,
        };
        request
            .query("partition", load.partition)
            .query("topic_id", &self.topic.id)
            .body("application/octet-stream", body)
            .answers_within(ANSWER_TIMEOUT)
    }

    async fn try_again(&self, error: &CallError, backoff: &mut Backoff) -> bool {
        if self.stopped.load(Relaxed) || !error.may_pass() || !backoff.has_time_after(error) {
            return false;
        }
        let is_new_cause =
            error.has_refused_certificate() && !self.warned_of_certificate.swap(true, Relaxed);
        if !self.warned.swap(true, Relaxed) || is_new_cause {
            (self.notify)(Notice::Retrying(error));
        }
        backoff.pause(error).await && !self.stopped.load(Relaxed)
    }
}

impl<'a> UnderWay<'a> {
    fn new(producer: &'a BatchSender, load: &ClosedBatch) -> Self {
        let batch = (load.partition, load.lines.first());
        producer.under_way.lock().insert(batch);
        Self { producer, batch }
    }

    /// Whether the batch was refused only because the one before it is still under way.
    fn is_early(&self, error: &CallError) -> bool {
        let (partition, _) = self.batch;
        let under_way = self.producer.under_way.lock();
        let before = under_way.range((partition, 0)..self.batch).next();
        error.code() == Some(ErrorCode::OutOfOrderSequence) && before.is_some()
    }
}

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        self.producer.under_way.lock().remove(&self.batch);
    }
}

/// A node that is not there now may be starting; but a person who never had one is told soon, unless a time was asked
/// for. What a node takes to say that it cannot counts as time for trying.
async fn introduce(
    client: &Client,
    request: &Request,
    retry: Retry,
    notify: fn(Notice<'_>),
) -> Result<ProducerAnswer, CallError> {
    let begun = Instant::now();
    let lasting = || Backoff::lasting(retry.time).since(begun);
    let mut was_there = retry.is_asked_for;
    let mut backoff = if was_there {
        lasting()
    } else {
        Backoff::brief()
    };
    let mut is_told = false;
    loop {
        let error = match client.ask_anyone(request).await {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        if !was_there && !matches!(error, CallError::Unreachable(_)) {
            was_there = true;
            backoff = lasting();
        }
        let is_worth_a_notice = retry.is_asked_for || matches!(error, CallError::Proxy(_));
        if is_worth_a_notice && error.may_pass() && !std::mem::replace(&mut is_told, true) {
            notify(Notice::Retrying(&error));
        }
        if !(error.may_pass() && backoff.pause(&error).await) {
            return Err(error);
        }
    }
}
