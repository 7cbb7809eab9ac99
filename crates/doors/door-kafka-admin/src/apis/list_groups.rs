//! ListGroups, versions 0 to 5.
//!
//! As in Kafka, a node lists only the groups that it coordinates. A queue has the type `share`. A group whose members
//! use the consumer protocol has the type `consumer`, and any other group has the type `classic`. The client needs the
//! right to describe each group; the right to describe the cluster is not enough.

use std::collections::HashMap;

use broker::ListKind;
use door_kafka::membership::text;
use door_kafka::session::Context;
use door_kafka::share;
use groups::Summary;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{GroupId, ListGroupsRequest, ListGroupsResponse};
use kafka_protocol::protocol::StrBytes;

pub(super) async fn handle(cx: &Context, request: ListGroupsRequest) -> ListGroupsResponse {
    let mut response = consumer_groups(cx, &request).await;
    if response.error_code == 0 && passes(&request.types_filter, share::GROUP_TYPE) {
        match share_groups(cx, &request.states_filter).await {
            Some(groups) => response.groups.extend(groups),
            None => response.error_code = ResponseError::CoordinatorLoadInProgress.code(),
        }
    }
    response
}

async fn consumer_groups(cx: &Context, request: &ListGroupsRequest) -> ListGroupsResponse {
    let response = ListGroupsResponse::default();
    let _memory = cx.client().reserve_list(ListKind::GroupNames).await;
    let Ok(mut groups) = cx.client().local_groups().await else {
        return response.with_error_code(ResponseError::CoordinatorLoadInProgress.code());
    };
    // A filter list may be long, so cache the result for each type and state instead of searching the list for each
    // group.
    let mut verdicts = HashMap::new();
    groups.retain(|group| {
        let (kind, state) = type_and_state(group);
        let verdict =
            || passes(&request.types_filter, kind) && passes(&request.states_filter, state);
        *verdicts.entry((kind, state)).or_insert_with(verdict)
    });
    response.with_groups(groups.iter().map(listed).collect())
}

fn passes(filter: &[StrBytes], value: &str) -> bool {
    filter.is_empty()
        || filter
            .iter()
            .any(|it| it.trim().eq_ignore_ascii_case(value))
}

const fn type_and_state(group: &Summary) -> (&'static str, &'static str) {
    match group.reconciliation {
        Some(state) => ("consumer", state.as_str()),
        None => ("classic", group.state.as_str()),
    }
}

fn listed(group: &Summary) -> ListedGroup {
    let (kind, state) = type_and_state(group);
    ListedGroup::default()
        .with_group_id(GroupId(text(group.group.as_str())))
        .with_protocol_type(text(&group.protocol_type))
        .with_group_state(text(state))
        .with_group_type(text(kind))
}

async fn share_groups(cx: &Context, states: &[StrBytes]) -> Option<Vec<ListedGroup>> {
    let [empty, stable] = [false, true].map(|it| passes(states, share::group_state(it)));
    let mut groups = cx.client().local_share_groups().await.ok()?;
    groups.retain(|it| if it.has_members { stable } else { empty });
    let listed = groups.iter().map(|it| {
        ListedGroup::default()
            .with_group_id(GroupId(text(it.group.as_str())))
            .with_protocol_type(text(share::GROUP_TYPE))
            .with_group_state(text(share::group_state(it.has_members)))
            .with_group_type(text(share::GROUP_TYPE))
    });
    Some(listed.collect())
}
