//! ShareAcknowledge, versions 1 and 2.
//!
//! - If a partition gets `INVALID_RECORD_STATE`, its other acknowledgements still take effect.
//! - A record can be accepted after its lock has expired, until it is delivered again.

use kafka_protocol::messages::ShareAcknowledgeResponse;
use kafka_protocol::messages::share_acknowledge_request::AcknowledgementBatch;
use kafka_protocol::messages::share_acknowledge_response::{
    LeaderIdAndEpoch, PartitionData, ShareAcknowledgeTopicResponse,
};

use super::share_fetch::share_partition;
use crate::convert::uuid;
use crate::error::status;
use crate::session::Context;
use crate::share::exchange::{PartitionOutcome, ShareExchangeRequest, exchange};
use crate::share::messages::{AnyShareAcknowledgeRequest, AnyShareAcknowledgeResponse};
use crate::share::session::AckRange;

pub(super) async fn handle(
    cx: &Context,
    request: AnyShareAcknowledgeRequest,
) -> AnyShareAcknowledgeResponse {
    let mut response = ShareAcknowledgeResponse::default();
    let mut lock_timeout_ms = 0;
    match exchange(cx, parse(request)).await {
        Ok(done) => {
            lock_timeout_ms = done.lock_timeout_ms;
            let topics = done.by_topic(row).into_iter().map(|(id, rows)| {
                ShareAcknowledgeTopicResponse::default()
                    .with_topic_id(uuid(id))
                    .with_partitions(rows)
            });
            response.responses = topics.collect();
        }
        Err(error) => {
            response.error_code = error.code.code();
            response.error_message = Some(error.message);
        }
    }
    AnyShareAcknowledgeResponse {
        response,
        lock_timeout_ms,
    }
}

fn parse(
    AnyShareAcknowledgeRequest {
        request,
        is_renewal,
    }: AnyShareAcknowledgeRequest,
) -> ShareExchangeRequest {
    let mut parsed = ShareExchangeRequest {
        group: request.group_id,
        member: request.member_id,
        epoch: request.share_session_epoch,
        may_renew: is_renewal,
        ..ShareExchangeRequest::default()
    };

    let range = |it: AcknowledgementBatch| AckRange {
        first: it.first_offset,
        last: it.last_offset,
        types: it.acknowledge_types,
    };
    for topic in request.topics {
        for partition in topic.partitions {
            let named = parsed
                .named
                .entry(share_partition(topic.topic_id, partition.partition_index));
            named
                .or_default()
                .extend(partition.acknowledgement_batches.into_iter().map(range));
        }
    }

    parsed
}

fn row(index: i32, row: PartitionOutcome) -> PartitionData {
    let (code, message) = status(&row.ack_error.map_or(Ok(()), Err));
    PartitionData::default()
        .with_partition_index(index)
        .with_error_code(code)
        .with_error_message(message)
        .with_current_leader(
            LeaderIdAndEpoch::default()
                .with_leader_id(-1)
                .with_leader_epoch(-1),
        )
}
