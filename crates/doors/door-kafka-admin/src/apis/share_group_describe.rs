//! ShareGroupDescribe, version 1.
//!
//! Every queue is a share group. Workers that use other doors are not listed as members. Subscriptions and assignments
//! omit the topics that the client may not describe.

use broker::{AssignedTopic, Resource, ShareMember};
use door_kafka::convert::{authorized_operations, kafka_name, uuid};
use door_kafka::limits::SHARE_PARTITIONS_DESCRIBED_MAX;
use door_kafka::membership::{GROUPS_IN_FLIGHT_MAX, distinct, text};
use door_kafka::session::Context;
use door_kafka::share::{group_error, group_state};
use futures_util::{StreamExt as _, stream};
use kafka_protocol::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_protocol::messages::{GroupId, ShareGroupDescribeRequest, ShareGroupDescribeResponse};
use parking_lot::Mutex;
use tasks::ConcurrentStreamExt as _;

const ASSIGNOR: &str = "simple";

pub(super) async fn handle(
    cx: &Context,
    request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    let with_operations = request.include_authorized_operations;
    let groups = stream::iter(distinct(request.group_ids, |id| id));
    let room = Mutex::new(SHARE_PARTITIONS_DESCRIBED_MAX);
    let groups = groups.map(|id| describe(cx, id, with_operations, &room));
    let groups = groups.run_in_order(GROUPS_IN_FLIGHT_MAX).collect().await;
    ShareGroupDescribeResponse::default().with_groups(groups)
}

async fn describe(
    cx: &Context,
    id: GroupId,
    with_operations: bool,
    room: &Mutex<u32>,
) -> DescribedGroup {
    let mut row = DescribedGroup::default().with_group_id(GroupId(text(&id)));
    let mut group = match cx.client().share_group(&id).await.map_err(group_error) {
        Ok(group) => group,
        Err(error) => {
            return row
                .with_error_code(error.code.code())
                .with_error_message(Some(error.message));
        }
    };

    let mut room = room.lock();
    for topic in group.members.iter_mut().flat_map(|it| &mut it.assignment) {
        match room.checked_sub(topic.partitions) {
            Some(left) => *room = left,
            None => topic.partitions = 0,
        }
    }
    drop(room);

    if with_operations {
        row.authorized_operations = authorized_operations(cx.client(), Resource::Group(&id));
    }
    row.with_group_state(text(group_state(!group.members.is_empty())))
        .with_group_epoch(group.epoch.cast_signed())
        .with_assignment_epoch(group.epoch.cast_signed())
        .with_assignor_name(text(ASSIGNOR))
        .with_members(group.members.iter().map(member).collect())
}

fn member(member: &ShareMember) -> Member {
    let identity = &member.identity;
    let assigned = member.assignment.iter().map(partitions);
    Member::default()
        .with_member_id(text(&identity.id))
        .with_rack_id(identity.rack.as_deref().map(text))
        .with_member_epoch(member.epoch.cast_signed())
        .with_client_id(text(&identity.client))
        .with_client_host(text(&identity.host))
        .with_subscribed_topic_names(member.topics.iter().map(kafka_name).collect())
        .with_assignment(Assignment::default().with_topic_partitions(assigned.collect()))
}

fn partitions(topic: &AssignedTopic) -> TopicPartitions {
    TopicPartitions::default()
        .with_topic_id(uuid(topic.id))
        .with_topic_name(kafka_name(&topic.name))
        .with_partitions((0..topic.partitions.cast_signed()).collect())
}
