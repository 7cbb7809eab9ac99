//! OffsetDelete, version 0.

use broker::{OffsetError, PartitionMap};
use door_kafka::membership::{classic_code, group_name, partition_code, partition_set, text};
use door_kafka::session::Context;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse, TopicName};

pub(super) async fn handle(cx: &Context, request: OffsetDeleteRequest) -> OffsetDeleteResponse {
    let failures = match delete(cx, &request).await {
        Ok(failures) => failures,
        Err(code) => return OffsetDeleteResponse::default().with_error_code(code.code()),
    };
    let topics = request.topics.iter().map(|topic| {
        let name = topic.name.parse().ok();
        let partitions = topic.partitions.iter().map(|it| {
            OffsetDeleteResponsePartition::default()
                .with_partition_index(it.partition_index)
                .with_error_code(partition_code(&failures, name.as_ref(), it.partition_index))
        });
        OffsetDeleteResponseTopic::default()
            .with_name(TopicName(text(&topic.name)))
            .with_partitions(partitions.collect())
    });
    OffsetDeleteResponse::default().with_topics(topics.collect())
}

async fn delete(
    cx: &Context,
    request: &OffsetDeleteRequest,
) -> Result<PartitionMap<OffsetError>, ResponseError> {
    let group = group_name(&request.group_id)?;
    let partitions = partition_set(request.topics.iter().map(|topic| {
        let indexes = topic.partitions.iter().map(|it| it.partition_index);
        (topic.name.as_str(), indexes)
    }));
    let failures = cx.client().delete_offsets(group, partitions).await;
    failures.map_err(classic_code)
}
