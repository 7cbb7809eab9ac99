//! The `Take` and `Answer` methods, for the workers of a queue.

use std::time::Duration;

use broker::{LeaseAnswer, LeaseRequest, ReadStart, Verdict};
use bytes::Bytes;
use door::Door;
use grpc_api::{
    AnswerRequest, AnswerResponse, LeaseResult, LeasedRecord, TakeRequest, TakeResponse,
    answer_request,
};
use prost::Message as _;

use crate::error::GrpcError;
use crate::fields::{self, non_empty};
use crate::frames;
use crate::incoming::{Payload, SMALL_BYTES_MAX};
use crate::subscribe::{gap, record, unavailable};

/// The default limit of most gRPC libraries for a received message.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

pub(crate) async fn take(door: Door, payload: Payload) -> Result<Bytes, GrpcError> {
    // Release the request's memory reservation now: a take may wait for minutes, and keeps little of the request.
    let (request, _) = payload.one(door.budget(), SMALL_BYTES_MAX).await?;
    let leased = lease(&door, take_of(&door, request)?);
    let response = door.wait_for_records(Box::pin(leased)).await??;
    Ok(frames::encode(&response))
}

pub(crate) async fn answer(
    door: &Door,
    request: AnswerRequest,
) -> Result<AnswerResponse, GrpcError> {
    let results = door.answer(answer_of(request)?).await?;
    let results = results.into_iter().map(lease_result).collect();
    Ok(AnswerResponse { results })
}

/// Runs a take, and returns to the queue any records that would make the response too large. Otherwise the client would
/// reject the response, and use up the records' delivery attempts without ever seeing them.
pub(crate) async fn lease(door: &Door, take: LeaseRequest) -> Result<TakeResponse, GrpcError> {
    let group = take.group.clone();
    let taken = door.client().take(take).await?;

    let gaps = taken.gaps.into_iter().map(|it| gap(String::new(), it));
    let away = taken.unavailable.into_iter();
    let mut response = TakeResponse {
        records: taken.records.into_iter().map(leased_record).collect(),
        results: taken.acks.into_iter().map(lease_result).collect(),
        gaps: gaps.collect(),
        unavailable: away.map(|it| unavailable(None, it)).collect(),
    };

    let leases = trim(&mut response);
    if !leases.is_empty() {
        let verdict = Verdict::Nack {
            delay: None,
            counts: false,
            reason: None,
        };
        let answer = LeaseAnswer {
            group,
            leases,
            verdict,
        };
        // If giving the records back fails, their leases simply expire.
        let _ = door.client().answer(answer).await;
    }

    Ok(response)
}

pub(crate) fn take_of(door: &Door, request: TakeRequest) -> Result<LeaseRequest, GrpcError> {
    Ok(LeaseRequest {
        max_records: door::take_limit(request.max.map(|max| max as usize))?,
        topic: fields::topic_name(&request.topic)?,
        start: fields::start(door, &request.start, ReadStart::Earliest)?,
        group: request.group,
        consumer: request.consumer,
        wait: door::wait_time(request.timeout_ms),
        lease: request.lease_ms.map(Duration::from_millis),
        acks: request.ack,
        skips_catch_up: false,
    })
}

pub(crate) fn answer_of(request: AnswerRequest) -> Result<LeaseAnswer, GrpcError> {
    let verdict = match request.verdict {
        Some(answer_request::Verdict::Ack(_)) => Verdict::Ack,
        Some(answer_request::Verdict::Nack(nack)) => Verdict::Nack {
            delay: nack.delay_ms.map(Duration::from_millis),
            counts: nack.count.unwrap_or(true),
            reason: non_empty(&nack.reason).map(Into::into),
        },
        Some(answer_request::Verdict::Extend(extend)) => Verdict::Extend {
            lease: extend.lease_ms.map(Duration::from_millis),
        },
        Some(answer_request::Verdict::Reject(reject)) => Verdict::Reject {
            reason: non_empty(&reject.reason).map(Into::into),
        },
        None => {
            let why = "an answer has one of 'ack', 'nack', 'extend' and 'reject'";
            return Err(GrpcError::request(why));
        }
    };
    Ok(LeaseAnswer {
        group: request.group,
        leases: request.leases,
        verdict,
    })
}

pub(crate) fn lease_result(result: broker::LeaseResult) -> LeaseResult {
    LeaseResult {
        ok: result.is_ok(),
        error: result.err().map(|it| GrpcError::from(it).to_field()),
        lease: String::new(),
    }
}

/// Removes records from the end of the response until it fits the size limit, but always keeps the first record.
/// Returns the leases of the removed records.
fn trim(response: &mut TakeResponse) -> Vec<String> {
    let mut bytes = response.encoded_len();
    let mut leases = Vec::new();
    while bytes > RESPONSE_BYTES_MAX
        && response.records.len() > 1
        && let Some(last) = response.records.pop()
    {
        bytes -= last.encoded_len();
        leases.push(last.lease);
    }
    leases
}

fn leased_record(leased: broker::LeasedRecord) -> LeasedRecord {
    let record = record(String::new(), leased.delivered);
    LeasedRecord {
        partition: record.partition,
        offset: record.offset,
        timestamp: record.timestamp,
        key: record.key,
        message: record.message,
        headers: record.headers,
        lease: leased.lease.to_string(),
        lease_ms: door::millis(leased.duration),
        attempt: leased.attempt,
        version: record.version,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_fits_the_default_limit_of_clients_or_has_one_record() {
        for (count, bytes, kept) in [(3, 1 << 20, 3), (4, 1 << 20, 3), (2, 5 << 20, 1)] {
            let record = LeasedRecord {
                message: Some(vec![0; bytes].into()),
                ..LeasedRecord::default()
            };
            let mut response = TakeResponse {
                records: vec![record; count],
                ..TakeResponse::default()
            };
            assert_eq!(trim(&mut response).len(), count - kept);
            assert_eq!(response.records.len(), kept);
        }
    }
}
