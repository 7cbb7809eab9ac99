//! The methods that list, describe, reset and delete groups.

use broker::{GroupCommit, GroupDescription, GroupMember, ListKind};
use door::Door;
use door_grpc::error::GrpcError;
use door_grpc::fields;
use grpc_api::{
    Done, Group, GroupRequest, ListGroupsRequest, ListGroupsResponse, Member, Position,
    ResetGroupRequest, SilentCoordinator,
};

use crate::queues;

pub(crate) async fn list(
    door: &Door,
    _: ListGroupsRequest,
) -> Result<ListGroupsResponse, GrpcError> {
    let _memory = door.client().reserve_list(ListKind::Groups).await;
    let list = door.client().groups().await;
    let silent = list.silent.into_iter().map(|it| SilentCoordinator {
        node: it.node.map(fields::node),
        reason: broker::with_node_names(&it.reason),
    });
    Ok(ListGroupsResponse {
        groups: list.groups.into_iter().map(group).collect(),
        unavailable: silent.collect(),
    })
}

pub(crate) async fn describe(door: &Door, request: GroupRequest) -> Result<Group, GrpcError> {
    Ok(group(door.client().group(&request.group).await?))
}

pub(crate) async fn reset(door: &Door, request: ResetGroupRequest) -> Result<Group, GrpcError> {
    let topic = fields::topic_name(&request.topic)?;
    let start = door::parse_start("start", &request.start, door.client().now())?;
    let reset = broker::GroupReset::new(&request.group, &topic, start);
    let reset = door.client().reset_group_with(reset);
    Ok(group(reset.await?))
}

pub(crate) async fn delete(door: &Door, request: GroupRequest) -> Result<Done, GrpcError> {
    door.client().delete_group(&request.group).await?;
    Ok(Done {})
}

pub(crate) fn group(group: GroupDescription) -> Group {
    Group {
        lag: group.lag(),
        queue: queues::queue(&group),
        name: group.name,
        state: group.state.to_owned(),
        generation: group.generation,
        members: group.members.into_iter().map(member).collect(),
        commits: group.commits.into_iter().map(position).collect(),
        uncommitted: group.uncommitted.into_iter().map(position).collect(),
        last_commit: group.committed.map(|time| time.as_millis()),
    }
}

fn member(member: GroupMember) -> Member {
    Member {
        assignment: fields::assignment(&member.partitions),
        member_id: member.member_id,
        consumer: member.consumer.unwrap_or_default(),
        client: member.client.unwrap_or_default(),
        last_heard: member.heard.map(|time| time.as_millis()),
        is_shared: member.is_shared,
    }
}

fn position(commit: GroupCommit) -> Position {
    Position {
        topic: commit.topic.to_string(),
        partition: commit.partition.0,
        offset: commit.offset.get(),
        end: commit.end.map(|end| end.get()),
        lag: commit.lag,
        reason: broker::with_node_names(&commit.reason.unwrap_or_default()),
    }
}
