//! OffsetCommit, versions 2 to 9.
//!
//! The retention time is ignored. A negative offset other than -2 (earliest) deletes the commit. In a group whose
//! coordinator assigns the partitions, a commit for a partition of another member is reported as successful, but is not
//! stored.

use broker::{ClassicGroupError, CommittedOffset, OffsetError, PartitionMap};
use groups::Error;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse, TopicName};

use crate::commits;
use crate::membership::{
    at_coordinator, classic_code, fence, group_name, partition_code, partition_index, text,
};
use crate::session::Context;

const FIRST_VERSION_WITH_GROUP_NOT_FOUND: i16 = 9;

pub(super) async fn handle(cx: &Context, request: OffsetCommitRequest) -> OffsetCommitResponse {
    let outcome = commit(cx, &request).await;
    let topic = |topic: &OffsetCommitRequestTopic| {
        let name = topic.name.parse().ok();
        let partitions = topic.partitions.iter().map(|it| {
            let code = match &outcome {
                Ok(failures) => partition_code(failures, name.as_ref(), it.partition_index),
                Err(code) => code.code(),
            };
            OffsetCommitResponsePartition::default()
                .with_partition_index(it.partition_index)
                .with_error_code(code)
        });
        OffsetCommitResponseTopic::default()
            .with_name(TopicName(text(&topic.name)))
            .with_partitions(partitions.collect())
    };
    OffsetCommitResponse::default().with_topics(request.topics.iter().map(topic).collect())
}

async fn commit(
    cx: &Context,
    request: &OffsetCommitRequest,
) -> Result<PartitionMap<OffsetError>, ResponseError> {
    let group = group_name(&request.group_id)?;
    let generation = request.generation_id_or_member_epoch;
    let instance = request.group_instance_id.as_ref();
    let fence = fence(&request.member_id, instance, generation)?;
    let member = (generation >= 0).then(|| fence.clone());
    let offsets = offsets(&request.topics);
    let committed = cx.client().commit_offsets(group.clone(), member, offsets);
    match at_coordinator(cx, &request.group_id, committed).await? {
        // Only an empty group accepts a commit without a generation. For any other group, return the error that a
        // heartbeat from the sender would get.
        Err(ClassicGroupError::Refused(Error::GroupNotEmpty)) => {
            let error = cx.client().classic_heartbeat(group, fence).await.err();
            Err(error.map_or(ResponseError::UnknownMemberId, classic_code))
        }
        Err(ClassicGroupError::Refused(Error::GroupNotFound))
            if cx.version < FIRST_VERSION_WITH_GROUP_NOT_FOUND =>
        {
            Err(ResponseError::IllegalGeneration)
        }
        outcome => outcome.map_err(classic_code),
    }
}

/// Collects the offsets of valid partitions. If a partition is repeated, the last offset counts.
fn offsets(topics: &[OffsetCommitRequestTopic]) -> PartitionMap<Option<CommittedOffset>> {
    let mut offsets = PartitionMap::default();
    for topic in topics {
        let Ok(name) = topic.name.parse() else {
            continue;
        };
        for it in &topic.partitions {
            let metadata = it.committed_metadata.as_deref().unwrap_or_default();
            let commit = commits::stored(it.committed_offset, it.committed_leader_epoch, metadata);
            if let Some(index) = partition_index(it.partition_index) {
                offsets.insert(&name, index, commit);
            }
        }
    }
    offsets
}
