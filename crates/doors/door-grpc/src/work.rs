//! The `Work` method: leases messages against the worker's credit, and accepts its answers on the same stream.
//!
//! [`receive`] applies the answers while [`respond`] waits in a take, so neither delays the other. Only `respond` writes
//! to the stream.

use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use broker::{LeaseAnswer, Operation, Resource, Take};
use bytes::Bytes;
use door::Door;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, TryFutureExt as _, stream};
use grpc_api::{LeaseResult, TakeRequest, TakeResponse, WorkRequest, WorkResponse};
use listener::LimitError;
use model::limits::TAKE_RECORDS_MAX;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use crate::error::GrpcError;
use crate::frames;
use crate::incoming::{Incoming, Messages, Payload, SMALL_BYTES_MAX};
use crate::leases::{answer_of, lease, lease_result, take_of};
use crate::outgoing::{HEARTBEAT, Outgoing};

/// A round is full once it has this many requests or bytes.
const ROUND_REQUESTS_MAX: usize = 1024;
const ROUND_BYTES: usize = 64 * 1024;
/// Maximum number of a stream's answers that are in progress at once. They share a write to disk.
const CONCURRENT_ANSWERS_MAX: usize = 32;

/// The progress that [`receive`] reports to [`respond`].
#[derive(Debug)]
enum Event {
    Credit(usize),
    /// An encoded response with results.
    Answered(Bytes),
}

/// The requests that arrived together.
#[derive(Debug, Default)]
struct Round {
    credit: usize,
    answers: Vec<LeaseAnswer>,
}

type PendingTake<'a> = Option<BoxFuture<'a, Result<TakeResponse, GrpcError>>>;

pub(crate) async fn work(
    door: Door,
    payload: Payload,
    outgoing: Outgoing,
) -> Result<(), GrpcError> {
    let _slot = door.readers().slot()?;
    let mut incoming = payload.read(door.budget(), SMALL_BYTES_MAX);
    let Some(first) = door.unless_closing(incoming.next(1, 0)).await?? else {
        return Ok(());
    };
    let request = frames::decode(first.all.first().cloned().unwrap_or_default())?;
    let settings = settings_of(&request);
    drop(request);
    let take = Take {
        // Ends before a heartbeat is due, so that an idle stream reports unavailable partitions.
        wait: HEARTBEAT - Duration::from_millis(500),
        ..take_of(&door, settings.clone())?
    };
    may_take(&door, &take)?;
    let (events, reported) = mpsc::channel(1);
    // After an invalid request, `respond` still sends the results of the earlier ones.
    let received = async { Ok(receive(&door, &settings, first, incoming, events).await) };
    let (received, ()) = tokio::try_join!(received, respond(&door, &take, reported, &outgoing))?;
    received
}

/// Handles requests in rounds, until the worker closes the stream.
async fn receive(
    door: &Door,
    settings: &TakeRequest,
    mut requests: Messages,
    mut incoming: Incoming<'_>,
    events: mpsc::Sender<Event>,
) -> Result<(), GrpcError> {
    let report = |event| events.send(event).map_err(|_| GrpcError::cancelled());
    loop {
        let Messages { all, memory } = requests;
        let mut round = Round::default();
        let parsed = all
            .into_iter()
            .try_for_each(|bytes| round.add(frames::decode(bytes)?, settings));
        if round.credit > 0 && parsed.is_ok() {
            let reported = report(Event::Credit(round.credit));
            incoming.unless_stalled(reported).await?;
        }
        let answers = stream::iter(round.answers).map(|answer| apply(door, answer));
        let mut responses = answers.buffered(CONCURRENT_ANSWERS_MAX).boxed();
        while let Some(response) = responses.next().await {
            let reported = report(Event::Answered(response));
            incoming.unless_stalled(reported).await?;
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

/// Sends records, results and heartbeats, until [`receive`] ends. That cancels the waiting take.
async fn respond(
    door: &Door,
    take: &Take,
    mut events: mpsc::Receiver<Event>,
    outgoing: &Outgoing,
) -> Result<(), GrpcError> {
    let mut denied = pin!(door.client().until_denied(|| may_take(door, take)));
    let mut closing = pin!(door.listener().closing());
    let mut heartbeat = pin!(sleep_until(Instant::now() + HEARTBEAT));
    let (mut credit, mut taking): (usize, PendingTake<'_>) = (0, None);
    loop {
        if credit > 0 && taking.is_none() {
            let take = Take {
                max_records: credit,
                ..take.clone()
            };
            // Leases would expire in the send buffer of a worker that does not read.
            outgoing.ready().await?;
            taking = Some(Box::pin(lease(door, take)));
        }
        let response = tokio::select! {
            biased;
            () = &mut closing => return Err(LimitError::Closing.into()),
            denied = &mut denied => return Err(denied.into()),
            taken = finish(&mut taking) => {
                let TakeResponse { records, results, gaps, unavailable } = taken?;
                credit = credit.saturating_sub(records.len());
                frames::encode(&WorkResponse { records, results, gaps, unavailable })
            }
            event = events.recv() => match event {
                Some(Event::Credit(more)) => {
                    credit = credit.saturating_add(more);
                    continue;
                }
                Some(Event::Answered(response)) => response,
                None => return Ok(()),
            },
            () = &mut heartbeat => frames::encode(&WorkResponse::default()),
        };
        outgoing.send(response).await?;
        heartbeat.as_mut().reset(Instant::now() + HEARTBEAT);
    }
}

/// Waits for the take, or forever if there is none. Cancel safe.
async fn finish(taking: &mut PendingTake<'_>) -> Result<TakeResponse, GrpcError> {
    let Some(take) = taking else {
        return pending().await;
    };
    let taken = take.await;
    *taking = None;
    taken
}

/// Applies an answer, and returns the encoded response. If the answer fails as a whole, each lease gets that error.
async fn apply(door: &Door, answer: LeaseAnswer) -> Bytes {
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
    for (result, lease) in results.iter_mut().zip(leases) {
        result.lease = lease;
    }
    frames::encode(&WorkResponse {
        results,
        ..WorkResponse::default()
    })
}

fn may_take(door: &Door, take: &Take) -> Result<(), broker::Denied> {
    let check = |resource| door.client().check(Operation::Read, resource);
    check(Resource::Topic(&take.topic))?;
    check(Resource::Group(&take.group))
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

impl Round {
    /// Adds a request, unless any part of it is invalid. Merges consecutive answers with the same verdict.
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
