//! ConsumerGroupDescribe, versions 0 and 1.
//!
//! A group that has no members using the consumer protocol gets `GROUP_ID_NOT_FOUND`, so that tools fall back to
//! `DescribeGroups`. Members that joined through other doors appear as classic members. Topics that the client may not
//! describe are omitted.

use std::collections::HashMap;

use broker::Resource;
use door_kafka::convert::{authorized_operations, kafka_name, uuid};
use door_kafka::membership::{GROUPS_IN_FLIGHT_MAX, classic_code, distinct, group_name, text};
use door_kafka::session::Context;
use futures_util::{StreamExt as _, stream};
use groups::{GroupTargets, MemberTargets};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId, TopicName,
};
use model::{PartitionId, TopicId};
use tasks::ConcurrentStreamExt as _;

const RESTARTING_EPOCH: i32 = -2;

pub(super) async fn handle(
    cx: &Context,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let with_operations = request.include_authorized_operations;
    let groups = stream::iter(distinct(request.group_ids, |id| id));
    let groups = groups.map(|id| describe(cx, id, with_operations));
    let groups = groups.run_in_order(GROUPS_IN_FLIGHT_MAX).collect().await;
    ConsumerGroupDescribeResponse::default().with_groups(groups)
}

async fn describe(cx: &Context, id: GroupId, with_operations: bool) -> DescribedGroup {
    let found = match group_name(&id) {
        Ok(name) => cx.client().group_targets(name).await.map_err(classic_code),
        Err(code) => Err(code),
    };
    let mut group = match found {
        Ok(group) => described(cx, group),
        Err(code) => {
            let why = (code == ResponseError::GroupIdNotFound)
                .then(|| text("the group does not exist, or is not a consumer group"));
            DescribedGroup::default()
                .with_error_code(code.code())
                .with_error_message(why)
        }
    };
    if with_operations && group.error_code == 0 {
        group.authorized_operations = authorized_operations(cx.client(), Resource::Group(&id));
    }
    group.with_group_id(GroupId(text(&id)))
}

fn described(cx: &Context, group: GroupTargets) -> DescribedGroup {
    let mut names = HashMap::new();
    let mut name_of = |id: TopicId| {
        let find = || Some(kafka_name(&cx.client().route_by_id(id).ok()??.name));
        names.entry(id).or_insert_with(find).clone()
    };
    let members = group.members.iter().map(|it| member(it, &mut name_of));
    DescribedGroup::default()
        .with_group_state(text(group.state.as_str()))
        .with_group_epoch(group.generation.cast_signed())
        .with_assignment_epoch(group.generation.cast_signed())
        .with_assignor_name(text(group.assignor.as_str()))
        .with_members(members.collect())
}

fn member(member: &MemberTargets, name_of: &mut dyn FnMut(TopicId) -> Option<TopicName>) -> Member {
    let mut assignment = |partitions: &[PartitionId]| {
        let topics = partitions
            .chunk_by(|a, b| a.topic == b.topic)
            .filter_map(|share| {
                let id = share.first()?.topic;
                let indexes = share.iter().map(|it| it.index.0.cast_signed());
                let topic = TopicPartitions::default()
                    .with_topic_id(uuid(id))
                    .with_topic_name(name_of(id)?);
                Some(topic.with_partitions(indexes.collect()))
            });
        Assignment::default().with_topic_partitions(topics.collect())
    };

    Member::default()
        .with_member_id(text(member.member.as_str()))
        .with_instance_id(member.instance.as_ref().map(|it| text(it.as_str())))
        .with_rack_id(member.rack.as_deref().map(text))
        .with_member_epoch(member.epoch.map_or(RESTARTING_EPOCH, u32::cast_signed))
        .with_client_id(text(&member.client))
        .with_client_host(text(&member.host))
        .with_subscribed_topic_names(member.names.iter().map(kafka_name).collect())
        .with_subscribed_topic_regex(member.pattern.as_deref().map(text))
        .with_assignment(assignment(&member.assigned))
        .with_target_assignment(assignment(&member.target))
        .with_member_type(member.is_reconciling.into())
}
