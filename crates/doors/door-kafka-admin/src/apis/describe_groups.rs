//! DescribeGroups, versions 0 to 6.
//!
//! Members that joined through other doors appear as consumers, with their name as both instance id and client id.
//! Subscriptions and assignments omit the topics that the client may not describe. A group that the request names
//! several times appears once in the response.

use broker::Resource;
use door_kafka::convert::authorized_operations;
use door_kafka::membership::{
    GROUPS_IN_FLIGHT_MAX, assignment_bytes, classic_code, distinct, group_name, text,
};
use door_kafka::session::Context;
use futures_util::{StreamExt as _, stream};
use groups::{Description, MemberDescription, StateName};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse, GroupId};
use tasks::ConcurrentStreamExt as _;

const FIRST_VERSION_WITH_GROUP_NOT_FOUND: i16 = 6;

pub(super) async fn handle(cx: &Context, request: DescribeGroupsRequest) -> DescribeGroupsResponse {
    let with_operations = request.include_authorized_operations;
    let groups = stream::iter(distinct(request.groups, |id| id));
    let groups = groups.map(|id| describe(cx, id, with_operations));
    let groups = groups.run_in_order(GROUPS_IN_FLIGHT_MAX).collect().await;
    DescribeGroupsResponse::default().with_groups(groups)
}

async fn describe(cx: &Context, id: GroupId, with_operations: bool) -> DescribedGroup {
    let found = match group_name(&id) {
        Ok(name) => cx.client().classic_group(name).await.map_err(classic_code),
        Err(_) => Err(ResponseError::GroupIdNotFound),
    };
    let mut group = match found {
        Ok(group) => described(group),
        Err(ResponseError::GroupIdNotFound) => dead(cx.version),
        Err(code) => DescribedGroup::default().with_error_code(code.code()),
    };
    if with_operations && group.error_code == 0 {
        group.authorized_operations = authorized_operations(cx.client(), Resource::Group(&id));
    }
    group.with_group_id(GroupId(text(&id)))
}

/// Converts a group. As in Kafka, only a stable group shows its protocol, subscriptions and assignments.
fn described(group: Description) -> DescribedGroup {
    let is_stable = group.state == StateName::Stable;
    let protocol = group.protocol.filter(|_| is_stable).unwrap_or_default();
    let members = group.members.into_iter().map(|it| member(it, is_stable));
    DescribedGroup::default()
        .with_group_state(text(group.state.as_str()))
        .with_protocol_type(text(&group.protocol_type))
        .with_protocol_data(text(&protocol))
        .with_members(members.collect())
}

fn member(member: MemberDescription, is_stable: bool) -> DescribedGroupMember {
    let described = DescribedGroupMember::default()
        .with_member_id(text(member.member.as_str()))
        .with_group_instance_id(member.instance.map(|id| text(id.as_str())))
        .with_client_id(text(&member.client))
        .with_client_host(text(&member.host));
    if is_stable {
        described
            .with_member_metadata(member.metadata)
            .with_member_assignment(assignment_bytes(member.assignment))
    } else {
        described
    }
}

fn dead(version: i16) -> DescribedGroup {
    let dead = DescribedGroup::default().with_group_state(text("Dead"));
    if version >= FIRST_VERSION_WITH_GROUP_NOT_FOUND {
        dead.with_error_code(ResponseError::GroupIdNotFound.code())
            .with_error_message(Some(text("the group does not exist")))
    } else {
        dead
    }
}
