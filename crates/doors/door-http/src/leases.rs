//! The routes with which the workers of a queue take messages, and then ack, nack, extend or reject their leases.

use std::time::Duration;

use broker::{LeaseAnswer, LeaseRequest, LeaseResponse, LeaseResult, LeasedRecord, Verdict};
use door::{millis, take_limit, wait_time};
use http_api::{
    AckRequest, ExtendRequest, LeaseResultAnswer, LeasedRecordAnswer, LeasesAnswer, NackRequest,
    RejectRequest, TakeAnswer, TakeRequest, record_answer,
};
use listener::UNCOUNTED_BYTES;
use model::Timestamp;

use crate::convert::{gap_answer, unavailable};
use crate::door::Door;
use crate::error::HttpError;
use crate::input::{Json, NoQuery, Reader, topic_name};
use crate::paced;
use crate::poll::group_start;
use crate::reply::{self, Reply};

/// `POST /take`: acknowledges leases, then waits for messages like a poll.
pub(crate) async fn take(
    door: Door,
    reader: Reader,
    _: NoQuery,
    Json(request, memory): Json<TakeRequest>,
) -> Reply {
    let mut take = take_of(request, door.client().now())?;
    // Release the body's memory now, because a take may wait for minutes, and keeps little of the body.
    take.shrink();
    drop(memory);

    reader.connection.allow_parking();
    let taken = tokio::select! {
        biased;
        // Cancelling the take gives back the leases that it has got so far.
        () = reader.connection.half_closed() => Box::pin(take_half_closed(&door, &reader, &take)).await?,
        taken = door.wait_for_records(door.client().take(take.clone())) => taken??,
    };

    let mut answer = TakeAnswer {
        records: Vec::new(),
        results: taken.acks.iter().map(lease_result).collect(),
        gaps: taken.gaps.iter().map(gap_answer).collect(),
        unavailable: unavailable(&taken.unavailable),
        awaits_topic: taken.records.is_empty()
            && matches!(
                door.client().topic(&take.topic),
                Err(broker::TopicError::Unknown(_))
            ),
    };

    let sizes = taken.records.iter().map(|it| it.delivered.record.size());
    if sizes.sum::<usize>() > UNCOUNTED_BYTES {
        return paced::take(&door, take.topic, taken.records, &answer);
    }
    answer.records = taken.records.iter().map(leased_record).collect();
    reply::ok(&answer)
}

/// Serves a worker that has closed its sending side. It has probably given up, and a message leased to it would use up an
/// attempt. If it turns out to be reading, it gets the messages that are ready.
async fn take_half_closed(
    door: &Door,
    reader: &Reader,
    take: &LeaseRequest,
) -> Result<LeaseResponse, HttpError> {
    if !take.acks.is_empty() {
        // The acks count even if the worker has gone. Otherwise the take below repeats them, and reports their results.
        let _ = answer(door, take.group.clone(), take.acks.clone(), Verdict::Ack).await;
    }
    reader.connection.still_reading().await;

    let take = LeaseRequest {
        wait: Duration::ZERO,
        ..take.clone()
    };
    Ok(door.client().take(take).await?)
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
    let verdict = Verdict::Extend { lease };
    answer(&door, request.group, request.leases, verdict).await
}

pub(crate) async fn reject(
    door: Door,
    _: NoQuery,
    Json(request, _memory): Json<RejectRequest>,
) -> Reply {
    let reason = request.reason.map(Into::into);
    let verdict = Verdict::Reject { reason };
    answer(&door, request.group, request.leases, verdict).await
}

async fn answer(door: &Door, group: String, leases: Vec<String>, verdict: Verdict) -> Reply {
    let answer = LeaseAnswer {
        group,
        leases,
        verdict,
    };
    let results = door.answer(answer).await?;
    let results = results.iter().map(lease_result).collect();
    reply::ok(&LeasesAnswer { results })
}

fn take_of(request: TakeRequest, now: Timestamp) -> Result<LeaseRequest, HttpError> {
    if request.key.is_some() || request.key_prefix.is_some() {
        return Err(HttpError::invalid_request(door::FILTER_IN_GROUP));
    }
    Ok(LeaseRequest {
        max_records: take_limit(request.max)?,
        topic: topic_name(&request.topic)?,
        start: group_start(request.from.as_deref(), now)?,
        group: request.group,
        consumer: request.consumer.unwrap_or_default(),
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
        error: result
            .err()
            .map(|it| Box::new(HttpError::from(it).into_body())),
    }
}
