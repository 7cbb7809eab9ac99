//! Takes batches to the topic: each as often as it must be, so that it is there once.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use door_http::dto::{BatchReceipt, ModeName, ProducerAnswer, ProducerTopic};
use model::{PartitionIndex, ProducerEpoch, ProducerId, TopicName};
use terminal::exit::{Failure, Outcome};
use terminal::output::note;
use terminal::text::counted;
use tokio::time::Instant;

use super::Acks;
use super::lanes::{Load, Terms};
use super::ranges::Ranges;
use crate::client::{CallError, Client, Patience, Request};

/// Time that a server has to acknowledge a batch, before the same is sent to another.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// Time that a server has at least to give an identity, and to make the topic: with less, one that is busy
/// would never be heard.
const INTRODUCTION_MIN: Duration = Duration::from_secs(5);

/// A batch that came before its turn is sent again after this time.
const EARLY_PAUSE: Duration = Duration::from_millis(50);

/// How long to try again.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Retry {
    pub time: Duration,
    /// Whether a server that was never there is waited for as long, too.
    pub is_asked_for: bool,
}

/// A publisher with an identity. The cluster that gave it recognises batches that it took before.
#[derive(Debug)]
pub(crate) struct Courier<'a> {
    client: &'a Client,
    topic: ProducerTopic,
    terms: Terms,
    acks: Option<Acks>,
    retry: Retry,
    /// Whether the person knows that something is being tried again.
    warned: Cell<bool>,
    /// Whether nobody is to be told of it.
    is_quiet: bool,
    /// Nothing is tried again any more.
    stopped: Cell<bool>,
    /// Batches without an answer, by partition and first line.
    under_way: RefCell<BTreeSet<(PartitionIndex, u64)>>,
}

/// A batch is under way for as long as this lives.
struct UnderWay<'a> {
    courier: &'a Courier<'a>,
    batch: (PartitionIndex, u64),
}

/// A batch without an acknowledgement.
#[derive(Debug)]
pub(crate) struct Undelivered {
    pub error: CallError,
    /// Whether it may be in the topic all the same.
    pub perhaps_there: bool,
}

impl<'a> Courier<'a> {
    /// Asks for an identity, and for what there is to know of the topic, which is made if need be.
    pub(crate) async fn new(
        client: &'a Client,
        topic: &TopicName,
        acks: Option<Acks>,
        retry: Retry,
    ) -> Outcome<Self> {
        let request = Request::post(&["producers"])
            .query("topic", topic)
            .answers_within(retry.time.clamp(INTRODUCTION_MIN, ANSWER_TIMEOUT));
        let answer = introduce(client, &request, retry).await?;
        client.learn().await;
        client.keep_learning();
        let strange = || CallError::Strange("it says nothing of the topic".to_owned());
        let topic = answer.topic.ok_or_else(strange)?;
        if topic.is_new {
            // The name may have been mistyped.
            let partitions = counted(u64::from(topic.partitions), "partition");
            note(&format!(
                "hark: there was no topic '{}'; it was made, with {partitions}",
                topic.name
            ));
        }
        let terms = Terms {
            producer: ProducerId(answer.producer_id),
            epoch: ProducerEpoch(answer.epoch),
            partitions: topic.partitions,
            max_bytes: usize::try_from(topic.max_message_bytes).unwrap_or(usize::MAX),
        };
        Ok(Self {
            client,
            topic,
            terms,
            acks,
            retry,
            warned: Cell::new(false),
            is_quiet: false,
            stopped: Cell::new(false),
            under_way: RefCell::default(),
        })
    }

    /// Tries again without telling.
    pub(crate) const fn quietly(mut self) -> Self {
        self.is_quiet = true;
        self
    }

    pub(crate) const fn terms(&self) -> Terms {
        self.terms
    }

    /// Sends a batch until it is acknowledged or refused, or the time for trying again is over.
    pub(crate) async fn deliver(&self, load: &Load) -> Result<BatchReceipt, Undelivered> {
        let request = self.request(load);
        let mut patience = None;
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
                    self.warned.set(false);
                    return Ok(receipt);
                }
                Err(error) => error,
            };
            if under_way.is_early(&error) && !self.stopped.get() {
                tokio::time::sleep(EARLY_PAUSE).await;
                continue;
            }
            perhaps_there |= error.may_be_done();
            // Waiting for the first failure counts as time for trying.
            let patience =
                patience.get_or_insert_with(|| Patience::lasting(self.retry.time).since(tried));
            if !self.try_again(&error, patience).await {
                return Err(Undelivered {
                    error,
                    perhaps_there,
                });
            }
        }
    }

    /// Lets every delivery end with the answer it waits for.
    pub(crate) fn stop(&self) {
        self.stopped.set(true);
    }

    fn request(&self, load: &Load) -> Request {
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

    async fn try_again(&self, error: &CallError, patience: &mut Patience) -> bool {
        if self.stopped.get() || !error.may_pass() || !patience.has_time_after(error) {
            return false;
        }
        if !self.is_quiet && !self.warned.replace(true) {
            note(&format!("hark: {error}\nhark: trying again"));
        }
        patience.pause(error).await && !self.stopped.get()
    }
}

impl<'a> UnderWay<'a> {
    fn new(courier: &'a Courier<'a>, load: &Load) -> Self {
        let batch = (load.partition, load.lines.first());
        courier.under_way.borrow_mut().insert(batch);
        Self { courier, batch }
    }

    /// Whether the batch was refused only because the one before it is still under way.
    fn is_early(&self, error: &CallError) -> bool {
        let (partition, _) = self.batch;
        let under_way = self.courier.under_way.borrow();
        let before = under_way.range((partition, 0)..self.batch).next();
        error.code() == Some("out_of_order_sequence") && before.is_some()
    }
}

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        self.courier.under_way.borrow_mut().remove(&self.batch);
    }
}

/// A node that is not there now may be starting; but a person who never had one is told soon, unless a time was asked
/// for. What a node takes to say that it cannot counts as time for trying.
async fn introduce(client: &Client, request: &Request, retry: Retry) -> Outcome<ProducerAnswer> {
    let begun = Instant::now();
    let lasting = || Patience::lasting(retry.time).since(begun);
    let mut was_there = retry.is_asked_for;
    let mut patience = if was_there {
        lasting()
    } else {
        Patience::brief()
    };
    let mut is_told = false;
    loop {
        let error = match client.ask_anyone(request).await {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        if !was_there && !matches!(error, CallError::Unreachable(_)) {
            was_there = true;
            patience = lasting();
        }
        if retry.is_asked_for && error.may_pass() && !std::mem::replace(&mut is_told, true) {
            note(&format!("hark: {error}\nhark: trying again"));
        }
        if !(error.may_pass() && patience.pause(&error).await) {
            return Err(error.into());
        }
    }
}

impl Undelivered {
    /// The failure to report.
    pub(crate) fn into_failure(self) -> Failure {
        let mut failure = Failure::from(self.error);
        if self.perhaps_there {
            failure.message += "\nThe message may have been published nevertheless.";
        }
        failure
    }

    /// The failure to report when it was of these lines.
    pub(crate) fn into_failure_of(self, lines: &Ranges) -> Failure {
        let mut failure = Failure::from(self.error);
        failure.message = format!("{}: {}", lines.described(), failure.message);
        failure
    }
}
