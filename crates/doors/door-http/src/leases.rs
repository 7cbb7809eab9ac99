//! The routes for the workers of a queue: take messages, and answer for their leases.

use std::time::Duration;

use broker::{
    LeaseAnswer, LeaseError, LeaseResult, LeasedRecord, Start, Take, Verdict, lease_error_code,
};
use http_api::{
    AckRequest, ExtendRequest, LeaseResultAnswer, LeasedRecordAnswer, LeasesAnswer, NackRequest,
    RejectRequest, TakeAnswer, TakeRequest, record_answer,
};
use model::{ErrorCode, Timestamp};
use tokio::time::{Instant, sleep_until};

use crate::convert::{gap_answer, millis, unavailable};
use crate::door::Door;
use crate::error::HttpError;
use crate::input::{Json, NoQuery, Reader, parse_from, topic_name};
use crate::poll::wait_time;
use crate::reply::{self, Reply};

/// The time in which a take can finish although its client has half-closed the connection.
const CANCEL_DELAY: Duration = Duration::from_millis(50);

/// `POST /take`: acknowledges leases, then waits for messages like a poll.
pub(crate) async fn take(
    door: Door,
    reader: Reader,
    _: NoQuery,
    Json(request, memory): Json<TakeRequest>,
) -> Reply {
    let mut take = take_of(request, door.client().now())?;
    // A take may wait for minutes, and keeps little of the body.
    take.shrink();
    drop(memory);
    reader.connection.allow_parking();
    let earliest_cancel = Instant::now() + CANCEL_DELAY;
    let closed = async {
        reader.connection.half_closed().await;
        sleep_until(earliest_cancel).await;
    };
    let taken = tokio::select! {
        biased;
        taken = door.wait_for_records(door.client().take(take.clone())) => taken??,
        // The worker has probably exited, so a message leased to it would use an attempt. If it still reads, it gets the
        // results of its acks and the messages that are ready.
        () = closed, if !take.wait.is_zero() => door.client().take(Take { wait: Duration::ZERO, ..take }).await?,
    };
    reply::ok(&TakeAnswer {
        records: taken.records.iter().map(leased_record).collect(),
        results: taken.acks.iter().map(lease_result).collect(),
        gaps: taken.gaps.iter().map(gap_answer).collect(),
        unavailable: unavailable(&taken.unavailable),
    })
}

pub(crate) async fn ack(door: Door, _: NoQuery, Json(request, _memory): Json<AckRequest>) -> Reply {
    answer(&door, request.group, request.leases, Verdict::Ack).await
}

pub(crate) async fn nack(
    door: Door,
    _: NoQuery,
    Json(request, _memory): Json<NackRequest>,
) -> Reply {
    let verdict = Verdict::Nack {
        delay: request.delay_ms.map(Duration::from_millis),
        counts: request.count.unwrap_or(true),
        reason: request.reason.map(Into::into),
    };
    answer(&door, request.group, request.leases, verdict).await
}

pub(crate) async fn extend(
    door: Door,
    _: NoQuery,
    Json(request, _memory): Json<ExtendRequest>,
) -> Reply {
    let lease = request.lease_ms.map(Duration::from_millis);
    answer(
        &door,
        request.group,
        request.leases,
        Verdict::Extend { lease },
    )
    .await
}

pub(crate) async fn reject(
    door: Door,
    _: NoQuery,
    Json(request, _memory): Json<RejectRequest>,
) -> Reply {
    let reason = request.reason.map(Into::into);
    answer(
        &door,
        request.group,
        request.leases,
        Verdict::Reject { reason },
    )
    .await
}

/// Responds with an error status if no lease was accepted, so that a client with one lease cannot overlook it.
async fn answer(door: &Door, group: String, leases: Vec<String>, verdict: Verdict) -> Reply {
    let results = door
        .client()
        .answer(LeaseAnswer {
            group,
            leases,
            verdict,
        })
        .await?;
    match results.first() {
        Some(Err(error)) if results.iter().all(Result::is_err) => Err(lease_error(*error)),
        _ => reply::ok(&LeasesAnswer {
            results: results.iter().map(lease_result).collect(),
        }),
    }
}

fn take_of(request: TakeRequest, now: Timestamp) -> Result<Take, HttpError> {
    if request.max == Some(0) {
        return Err(HttpError::new(
            ErrorCode::InvalidRequest,
            "'max' is at least 1",
        ));
    }
    Ok(Take {
        topic: topic_name(&request.topic)?,
        start: request
            .from
            .map_or(Ok(Start::Earliest), |it| parse_from(&it, now))?,
        group: request.group,
        consumer: request.consumer.unwrap_or_default(),
        max_records: request.max.unwrap_or(1),
        wait: wait_time(request.timeout_ms),
        lease: request.lease_ms.map(Duration::from_millis),
        acks: request.ack,
        skips_catch_up: false,
    })
}

fn leased_record(leased: &LeasedRecord) -> LeasedRecordAnswer<'_> {
    LeasedRecordAnswer {
        record: record_answer(&leased.delivered),
        lease: leased.lease.to_string(),
        lease_ms: millis(leased.duration),
        attempt: leased.attempt,
    }
}

fn lease_result(result: &LeaseResult) -> LeaseResultAnswer {
    LeaseResultAnswer {
        ok: result.is_ok(),
        error: result.err().map(|it| Box::new(lease_error(it).into_body())),
    }
}

fn lease_error(error: LeaseError) -> HttpError {
    HttpError::new(lease_error_code(error), error)
}
