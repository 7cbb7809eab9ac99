//! DeleteTopics, versions 1 to 6.
//!
//! - The response is sent once this node has deleted the topics. The request's timeout is ignored.
//! - The right to delete is needed on the topic. A rule for the cluster does not grant it.

use door_kafka::convert::{kafka_name, topic_id, uuid};
use door_kafka::error::{KafkaError, invalid_request, status};
use door_kafka::session::Context;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse};

use crate::items::{ItemSequence, distinct, existing_name};

pub(super) async fn handle(cx: &Context, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let row = DeletableTopicResult::default;
    let named = request
        .topic_names
        .into_iter()
        .map(|name| row().with_name(Some(name)));
    let others = request.topics.into_iter();
    let asked = named.chain(others.map(|it| row().with_name(it.name).with_topic_id(it.topic_id)));
    let asked = distinct(asked.collect(), |it| (it.name.clone(), it.topic_id));
    // Refresh the topics first. Otherwise a topic that was just created through another node would be unknown here.
    let refreshed = cx.client().refresh_topics().await.map_err(KafkaError::from);
    let mut sequence = ItemSequence::default();
    let mut rows = Vec::new();
    for (mut row, unique) in asked {
        let outcome = match unique.and_then(|()| refreshed.clone()) {
            Ok(()) => sequence.run(delete(cx, &mut row)).await,
            failed => failed,
        };
        (row.error_code, row.error_message) = status(&outcome);
        rows.push(row);
    }
    DeleteTopicsResponse::default().with_responses(rows)
}

/// Deletes the topic that `row` names. If the client may describe the topic, also fills in its name or id in `row`.
async fn delete(cx: &Context, row: &mut DeletableTopicResult) -> Result<(), KafkaError> {
    let client = cx.client();
    let route = match (&row.name, row.topic_id.is_nil()) {
        (Some(name), true) => client.route(&existing_name(name)?)?,
        (None, false) => {
            // Replace the message of the authorization error, because it would reveal the topic's name.
            let hidden = |error| {
                KafkaError::new(
                    KafkaError::from(error).code,
                    "the client may not describe this topic",
                )
            };
            let unknown = || KafkaError::new(ResponseError::UnknownTopicId, "no topic has this id");
            client
                .route_by_id(topic_id(row.topic_id))
                .map_err(hidden)?
                .ok_or_else(unknown)?
        }
        _ => return Err(invalid_request("give either the name or the id of a topic")),
    };
    row.name = Some(kafka_name(&route.name));
    row.topic_id = uuid(route.id);
    Ok(client.delete_topic_with_id(&route.name, route.id).await?)
}
