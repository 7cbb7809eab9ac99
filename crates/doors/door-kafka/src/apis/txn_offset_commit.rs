//! TxnOffsetCommit, versions 0 to 5. Version 5 adds the group to the transaction implicitly (KIP-890).
//!
//! A negative offset other than -2 (earliest) is ignored. In a group whose coordinator assigns the partitions, an
//! offset for a partition of another member gets `ILLEGAL_GENERATION`, so that the producer aborts.

use broker::{OffsetError, PartitionMap, TransactionContext, TransactionError};
use groups::Error;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{TopicName, TxnOffsetCommitRequest, TxnOffsetCommitResponse};

use super::add_offsets_to_txn::check_rights;
use crate::commits;
use crate::membership::{
    at_coordinator, classic_code, fence, group_name, partition_code, partition_index, text,
};
use crate::session::Context;
use crate::transactional::{producer, transaction_code, transactional_id};

const FIRST_WITH_ABORTABLE: i16 = 4;
const FIRST_THAT_ENROLS: i16 = 5;

pub(super) async fn handle(
    cx: &Context,
    request: TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    let outcome = stage(cx, &request).await;
    let topics = request.topics.iter().map(|topic| {
        let name = topic.name.parse().ok();
        let partitions = topic.partitions.iter().map(|it| {
            let code = match &outcome {
                Ok(failures) => partition_code(failures, name.as_ref(), it.partition_index),
                Err(code) => code.code(),
            };
            TxnOffsetCommitResponsePartition::default()
                .with_partition_index(it.partition_index)
                .with_error_code(code)
        });
        TxnOffsetCommitResponseTopic::default()
            .with_name(TopicName(text(&topic.name)))
            .with_partitions(partitions.collect())
    });
    TxnOffsetCommitResponse::default().with_topics(topics.collect())
}

async fn stage(
    cx: &Context,
    request: &TxnOffsetCommitRequest,
) -> Result<PartitionMap<OffsetError>, ResponseError> {
    let transaction = TransactionContext {
        id: transactional_id(&request.transactional_id)?,
        producer: producer(request.producer_id.0, request.producer_epoch),
        enrols: cx.version >= FIRST_THAT_ENROLS,
    };
    let group = group_name(&request.group_id)?;
    check_rights(cx, &transaction, &group)?;

    let fence = fence(
        &request.member_id,
        request.group_instance_id.as_ref(),
        request.generation_id,
    )?;
    let member = (request.generation_id >= 0).then_some(fence);

    let mut offsets = PartitionMap::default();
    for topic in &request.topics {
        let name = topic.name.parse().ok();
        for partition in &topic.partitions {
            let metadata = partition.committed_metadata.as_deref().unwrap_or_default();
            let commit = commits::stored(
                partition.committed_offset,
                partition.committed_leader_epoch,
                metadata,
            );
            if let Some((name, index)) = name
                .as_ref()
                .zip(partition_index(partition.partition_index))
            {
                offsets.insert(name, index, commit);
            }
        }
    }

    let staged = cx
        .client()
        .stage_offsets(&transaction, group, member, offsets);
    let mut failures = at_coordinator(cx, &request.group_id, staged)
        .await?
        .map_err(|it| enrolment_code(cx, &it))?
        .map_err(|error| match classic_code(error) {
            ResponseError::StaleMemberEpoch => ResponseError::IllegalGeneration,
            code => code,
        })?;

    // A non-transactional commit reports success for another member's partition. Here that would let the transaction
    // commit its output without its offsets, so it is an error. A stale member epoch gets the same error code, because
    // producers do not know `STALE_MEMBER_EPOCH`.
    for error in failures.0.values_mut().flat_map(|it| it.values_mut()) {
        if matches!(
            error,
            OffsetError::Refused(Error::NotOwner | Error::StaleMemberEpoch)
        ) {
            *error = OffsetError::Refused(Error::IllegalGeneration);
        }
    }
    Ok(failures)
}

const fn enrolment_code(cx: &Context, error: &TransactionError) -> ResponseError {
    match transaction_code(error, false) {
        ResponseError::InvalidTxnState if cx.version >= FIRST_WITH_ABORTABLE => {
            ResponseError::TransactionAbortable
        }
        ResponseError::ConcurrentTransactions if cx.version < FIRST_THAT_ENROLS => {
            ResponseError::CoordinatorLoadInProgress
        }
        code => code,
    }
}
