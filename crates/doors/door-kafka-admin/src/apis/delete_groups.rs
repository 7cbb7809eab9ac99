//! DeleteGroups, versions 0 to 2.

use door_kafka::membership::{GROUPS_IN_FLIGHT_MAX, distinct, group_code, text};
use door_kafka::session::Context;
use futures_util::{StreamExt as _, stream};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse, GroupId};
use tasks::ConcurrentStreamExt as _;

pub(super) async fn handle(cx: &Context, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let groups = stream::iter(distinct(request.groups_names, |id| id));
    let results = groups.map(|id| delete(cx, id));
    let results = results.run_in_order(GROUPS_IN_FLIGHT_MAX).collect().await;
    DeleteGroupsResponse::default().with_results(results)
}

async fn delete(cx: &Context, id: GroupId) -> DeletableGroupResult {
    let error = cx.client().delete_group(&id).await.err();
    let code = error.map_or(0, |error| match group_code(&error) {
        // A group with an invalid name cannot exist, so report it as not found.
        ResponseError::InvalidGroupId => ResponseError::GroupIdNotFound.code(),
        code => code.code(),
    });
    DeletableGroupResult::default()
        .with_group_id(GroupId(text(&id)))
        .with_error_code(code)
}
