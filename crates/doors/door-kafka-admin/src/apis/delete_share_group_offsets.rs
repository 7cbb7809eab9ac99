//! DeleteShareGroupOffsets, version 0.
//!
//! The group also discards its failed messages of the topic. Their copies in a topic for failed messages remain, but
//! cannot be redriven.

use broker::{Operation, Resource};
use door_kafka::convert::uuid;
use door_kafka::error::{KafkaError, status};
use door_kafka::membership::text;
use door_kafka::session::Context;
use door_kafka::share::group_error;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as TopicRow;
use kafka_protocol::messages::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse, TopicName,
};

use crate::items::{distinct, existing_name};

pub(super) async fn handle(
    cx: &Context,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let response = DeleteShareGroupOffsetsResponse::default();
    match delete_all(cx, request).await {
        Ok(rows) => response.with_responses(rows),
        Err(error) => response
            .with_error_code(error.code.code())
            .with_error_message(Some(error.message)),
    }
}

async fn delete_all(
    cx: &Context,
    request: DeleteShareGroupOffsetsRequest,
) -> Result<Vec<TopicRow>, KafkaError> {
    let client = cx.client();
    let group = request.group_id.as_str();
    let allowed = client.check(Operation::Delete, Resource::Group(group));
    allowed.map_err(|it| group_error(it.into()))?;

    let mut rows = Vec::new();
    for (topic, _) in distinct(request.topics, |it| it.topic_name.clone()) {
        let mut name = existing_name(&topic.topic_name).and_then(|name| {
            client.check(Operation::Read, Resource::Topic(&name))?;
            Ok(name)
        });
        if let Ok(readable) = &name
            && !client
                .share_forget(group, readable.clone())
                .await
                .map_err(group_error)?
        {
            let why = "the share group has no offsets in this topic";
            name = Err(KafkaError::new(ResponseError::UnknownTopicOrPartition, why));
        }

        let (code, message) = status(&name);
        let route = name.ok().and_then(|it| client.route(&it).ok());
        let row = TopicRow::default()
            .with_topic_name(TopicName(text(&topic.topic_name)))
            .with_topic_id(route.map(|it| uuid(it.id)).unwrap_or_default());
        rows.push(row.with_error_code(code).with_error_message(message));
    }

    Ok(rows)
}
