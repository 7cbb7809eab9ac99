//! The methods that list and cancel scheduled messages.

use broker::SCHEDULED_PAGE_DEFAULT;
use door::Door;
use door_grpc::error::GrpcError;
use door_grpc::fields::{self, non_empty, topic_name};
use grpc_api::{
    CancelScheduledRequest, Done, ListScheduledRequest, ListScheduledResponse, ScheduledMessage,
};

pub(crate) async fn list(
    door: &Door,
    request: ListScheduledRequest,
) -> Result<ListScheduledResponse, GrpcError> {
    let topic = topic_name(&request.topic)?;
    let after = non_empty(&request.after);
    let max = request.max.map_or(SCHEDULED_PAGE_DEFAULT, |it| it as usize);
    let page = door.client().scheduled(&topic, after, max).await?;
    Ok(ListScheduledResponse {
        messages: page.messages.into_iter().map(message).collect(),
        total: page.total,
        next: page.next.unwrap_or_default(),
        incomplete: page.is_incomplete,
    })
}

pub(crate) async fn cancel(
    door: &Door,
    request: CancelScheduledRequest,
) -> Result<Done, GrpcError> {
    let topic = topic_name(&request.topic)?;
    door.client().cancel_scheduled(&topic, &request.id).await?;
    Ok(Done {})
}

fn message(message: broker::ScheduledMessage) -> ScheduledMessage {
    let record = message.record;

    ScheduledMessage {
        id: message.id,
        deliver_at: message.deliver_at.as_millis(),
        partition: message.partition.map(|it| it.0),
        timestamp: record.timestamp.map(|it| it.as_millis()),
        key: record.key,
        message: record.value,
        headers: fields::headers(record.headers),
    }
}
