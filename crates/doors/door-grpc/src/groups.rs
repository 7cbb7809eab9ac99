//! The gRPC methods that a group member uses to commit offsets and to leave its group.

use door::Door;
use grpc_api::{CommitRequest, Done, UnsubscribeRequest};

use crate::error::GrpcError;
use crate::fields;

pub(crate) async fn commit(door: &Door, request: CommitRequest) -> Result<Done, GrpcError> {
    let consumer = fields::non_empty(&request.consumer).map(str::to_owned);
    door.commit(request.group, consumer, &request.cursor)
        .await?;
    Ok(Done {})
}

pub(crate) async fn unsubscribe(
    door: &Door,
    request: UnsubscribeRequest,
) -> Result<Done, GrpcError> {
    let UnsubscribeRequest { group, consumer } = request;
    door.client().group_unsubscribe(&group, &consumer).await?;
    Ok(Done {})
}
