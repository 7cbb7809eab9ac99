//! The `Work` method: leases messages up to the credit that the worker has granted, and accepts its answers (ack, nack, extend
//! or reject) on the same stream.
//!
//! Answers are applied while a take is waiting, so neither delays the other. A busy worker sends acks together with new
//! credit. The acks and the credit are then served by a single take, which costs one call to the coordinator, one write
//! to disk and one response.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use broker::{LeaseAnswer, LeaseRequest, Operation, Resource, Verdict};
use door::Door;
use futures_util::stream::{self, FuturesUnordered};
use futures_util::{FutureExt as _, StreamExt as _};
use grpc_api::{LeaseResult, TakeRequest, TakeResponse, WorkRequest, WorkResponse};
use listener::LimitError;
use model::limits::TAKE_RECORDS_MAX;
use tasks::ConcurrentStreamExt as _;
use tokio::sync::{Mutex, Notify};
use tokio::time::{Instant, sleep_until};

use crate::error::GrpcError;
use crate::frames;
use crate::incoming::{MessageBatch, Payload, RequestStream, SMALL_BYTES_MAX};
use crate::leases::{answer_of, lease, lease_result, take_of};
use crate::outgoing::{HEARTBEAT, ResponseSender};

/// A round is full once it has this many requests or bytes.
const ROUND_REQUESTS_MAX: usize = 1024;
const ROUND_BYTES: usize = 64 * 1024;
/// Maximum number of a stream's answers that are in progress at once. They share a write to disk.
const CONCURRENT_ANSWERS_MAX: usize = 32;

struct WorkStream {
    door: Door,
    settings: TakeRequest,
    /// The template for the stream's takes.
    take: LeaseRequest,
    /// The unused credit, including that of the take in progress.
    credit: AtomicUsize,
    credit_granted: Notify,
    outgoing: ResponseSender,
    /// The time of the last response. The lock is held while a response is sent, because a large response is sent in
    /// pieces. The value is `None` if a response was cut short, after which no other response may follow.
    last_response: Mutex<Option<Instant>>,
}

/// The requests that arrived together.
#[derive(Debug, Default)]
struct RequestBatch {
    credit: usize,
    answers: Vec<LeaseAnswer>,
}

pub(crate) async fn work(
    door: Door,
    payload: Payload,
    outgoing: ResponseSender,
) -> Result<(), GrpcError> {
    let _slot = door.reader_slot()?;
    let mut incoming = payload.read(door.budget(), SMALL_BYTES_MAX);
    let Some(first) = door.unless_closing(incoming.next(1, 0)).await?? else {
        return Ok(());
    };

    let settings = settings_of(&frames::decode(
        first.all.first().cloned().unwrap_or_default(),
    )?);
    let stream = WorkStream {
        door: door.clone(),
        take: take_of(&door, settings.clone())?,
        settings,
        credit: AtomicUsize::new(0),
        credit_granted: Notify::new(),
        outgoing,
        last_response: Mutex::new(Some(Instant::now())),
    };
    stream.may_take()?;

    // Unlike `select!`, this polls only the futures that were woken. The first future to complete cancels the others.
    let mut parts = FuturesUnordered::from_iter([
        stream.receive(first, incoming).boxed(),
        stream.use_credit().boxed(),
        stream.send_heartbeats().boxed(),
        stream.until_interrupted().boxed(),
    ]);
    let ended = parts.next().await.unwrap_or(Ok(()));

    // Finish a response that is still being sent, so that the stream does not end in the middle of a message.
    tokio::select! {
        biased;
        _ = stream.last_response.lock() => {}
        _ = parts.next() => {}
    }
    ended
}

impl WorkStream {
    /// Handles requests in rounds, until the worker closes the stream.
    async fn receive(
        &self,
        mut requests: MessageBatch,
        mut incoming: RequestStream<'_>,
    ) -> Result<(), GrpcError> {
        loop {
            let MessageBatch { all, memory } = requests;
            let mut round = RequestBatch::default();
            let parsed = all
                .into_iter()
                .try_for_each(|bytes| round.add(frames::decode(bytes)?, &self.settings));
            // If a request is invalid, the requests before it still get their results.
            if parsed.is_err() {
                round.credit = 0;
            }

            if let Some(response) = self.ack_and_take(&mut round).await {
                incoming.unless_stalled(self.send(response)).await?;
            }
            self.grant(round.credit);

            if !round.answers.is_empty() {
                let answers = stream::iter(round.answers).map(|it| apply(&self.door, it));
                let mut responses = answers.run_in_order(CONCURRENT_ANSWERS_MAX).boxed();
                while let Some(response) = responses.next().await {
                    incoming.unless_stalled(self.send(response)).await?;
                }
            }

            parsed?;
            drop(memory);
            incoming.receive_ahead(1).await;
            match incoming.next(ROUND_REQUESTS_MAX, ROUND_BYTES).await? {
                Some(next) => requests = next,
                None => return Ok(()),
            }
        }
    }

    /// Fast path for a round that contains only acks and credit. It serves both with a single take that does not wait,
    /// and leaves the unused credit in the round. If that take fails, the round is unchanged, which is safe because
    /// acks are idempotent.
    async fn ack_and_take(&self, round: &mut RequestBatch) -> Option<WorkResponse> {
        let can_take = round.credit > 0 && self.credit() == 0 && self.outgoing.is_ready();
        let acks = match round.answers.as_slice() {
            [answer] if can_take && answer.verdict == Verdict::Ack => answer.leases.clone(),
            _ => return None,
        };
        let take = LeaseRequest {
            max_records: round.credit,
            wait: Duration::ZERO,
            acks,
            skips_catch_up: true,
            ..self.take.clone()
        };
        let mut response = response_of(lease(&self.door, take).await.ok()?);
        name_leases(&mut response.results, round.answers.pop()?.leases);
        round.credit = round.credit.saturating_sub(response.records.len());
        Some(response)
    }

    fn credit(&self) -> usize {
        self.credit.load(Ordering::Relaxed)
    }

    /// Adds credit. The load and the store cannot race, because all parts of the stream run in one task.
    fn grant(&self, more: usize) {
        if more > 0 {
            let credit = self.credit().saturating_add(more);
            self.credit.store(credit, Ordering::Relaxed);
            self.credit_granted.notify_one();
        }
    }

    /// Waits for messages while there is credit.
    async fn use_credit(&self) -> Result<(), GrpcError> {
        loop {
            while self.credit() == 0 {
                self.credit_granted.notified().await;
            }
            // Wait until the response can be sent before leasing messages. Otherwise leases would expire in the send
            // buffer of a worker that does not read.
            self.outgoing.ready().await?;
            let take = LeaseRequest {
                max_records: self.credit(),
                // End the take before a heartbeat is due, so that even an idle stream reports unavailable partitions.
                wait: HEARTBEAT - Duration::from_millis(500),
                ..self.take.clone()
            };
            let taken = lease(&self.door, take).await?;
            let credit = self.credit().saturating_sub(taken.records.len());
            self.credit.store(credit, Ordering::Relaxed);
            self.send(response_of(taken)).await?;
        }
    }

    async fn send_heartbeats(&self) -> Result<(), GrpcError> {
        loop {
            let last_response = *self.last_response.lock().await;
            let due = last_response.ok_or_else(GrpcError::cancelled)? + HEARTBEAT;
            if Instant::now() < due {
                sleep_until(due).await;
            } else {
                self.send(WorkResponse::default()).await?;
            }
        }
    }

    async fn until_interrupted(&self) -> Result<(), GrpcError> {
        let denied = self.door.client().until_denied(|| self.may_take());
        tokio::select! {
            biased;
            () = self.door.listener().closing() => Err(LimitError::Closing.into()),
            denied = denied => Err(denied.into()),
        }
    }

    async fn send(&self, response: WorkResponse) -> Result<(), GrpcError> {
        let encoded = frames::encode(&response);
        drop(response);
        let mut last_response = self.last_response.lock().await;
        last_response.take().ok_or_else(GrpcError::cancelled)?;
        self.outgoing.send(encoded).await?;
        *last_response = Some(Instant::now());
        Ok(())
    }

    fn may_take(&self) -> Result<(), broker::AccessDenied> {
        let check = |resource| self.door.client().check(Operation::Read, resource);
        check(Resource::Topic(&self.take.topic))?;
        check(Resource::Group(&self.take.group))
    }
}

/// Applies an answer. If it fails as a whole, each lease gets that error.
async fn apply(door: &Door, answer: LeaseAnswer) -> WorkResponse {
    let leases = answer.leases.clone();
    let mut results: Vec<_> = match door.client().answer(answer).await {
        Ok(results) => results.into_iter().map(lease_result).collect(),
        Err(error) => {
            let failed = LeaseResult {
                error: Some(GrpcError::from(error).to_field()),
                ..LeaseResult::default()
            };
            vec![failed; leases.len()]
        }
    };
    name_leases(&mut results, leases);
    WorkResponse {
        results,
        ..WorkResponse::default()
    }
}

fn name_leases(results: &mut [LeaseResult], leases: Vec<String>) {
    for (result, lease) in results.iter_mut().zip(leases) {
        result.lease = lease;
    }
}

fn response_of(taken: TakeResponse) -> WorkResponse {
    WorkResponse {
        records: taken.records,
        results: taken.results,
        gaps: taken.gaps,
        unavailable: taken.unavailable,
    }
}

fn settings_of(first: &WorkRequest) -> TakeRequest {
    TakeRequest {
        topic: first.topic.clone(),
        group: first.group.clone(),
        consumer: first.consumer.clone(),
        lease_ms: first.lease_ms,
        start: first.start.clone(),
        ..TakeRequest::default()
    }
}

impl RequestBatch {
    /// Adds a request to the round, unless any part of the request is invalid. Merges consecutive answers with the same
    /// verdict.
    fn add(&mut self, request: WorkRequest, settings: &TakeRequest) -> Result<(), GrpcError> {
        check(&request, settings)?;
        let answers = request.answers.into_iter().map(answer_of);
        for mut answer in answers.collect::<Result<Vec<_>, _>>()? {
            match self.answers.last_mut() {
                _ if answer.leases.is_empty() => {}
                Some(last)
                    if last.verdict == answer.verdict
                        && last.leases.len() + answer.leases.len() <= TAKE_RECORDS_MAX =>
                {
                    last.leases.append(&mut answer.leases);
                }
                _ => self.answers.push(LeaseAnswer {
                    group: settings.group.clone(),
                    ..answer
                }),
            }
        }
        self.credit = self.credit.saturating_add(request.credit as usize);
        Ok(())
    }
}

fn check(request: &WorkRequest, first: &TakeRequest) -> Result<(), GrpcError> {
    let differs = |text: &str, first: &str| !text.is_empty() && text != first;
    let mut groups = request.answers.iter().map(|it| &it.group);
    let lease_ms = request.lease_ms.or(first.lease_ms);
    let changes = [
        ("topic", differs(&request.topic, &first.topic)),
        ("group", differs(&request.group, &first.group)),
        ("group", groups.any(|it| differs(it, &first.group))),
        ("consumer", differs(&request.consumer, &first.consumer)),
        ("lease_ms", lease_ms != first.lease_ms),
        ("start", differs(&request.start, &first.start)),
    ];
    if let Some((name, _)) = changes.iter().find(|(_, is_changed)| *is_changed) {
        let why = format!("'{name}' is set by the first request of a stream, and cannot change");
        return Err(GrpcError::request(why));
    }
    let leases: usize = request.answers.iter().map(|it| it.leases.len()).sum();
    if leases > TAKE_RECORDS_MAX {
        return Err(broker::GroupError::from(broker::QueueError::TooManyLeases).into());
    }
    Ok(())
}
