//! ShareGroupHeartbeat, version 1.
//!
//! - Every member gets every partition of its topics.
//! - A member needs the right to read its topics, because its heartbeat starts the group's consumption of them.
//! - After a failover of the coordinator, members get `UNKNOWN_MEMBER_ID` and join again. They keep their records.

use broker::{
    AssignedTopic, Operation, Resource, ShareHeartbeat, ShareMemberError, ShareMemberIdentity,
};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use model::limits::{GROUP_NAME_BYTES_MAX, GROUP_TOPICS_PER_MEMBER_MAX};

use crate::convert::uuid;
use crate::error::{KafkaError, invalid_request};
use crate::membership::{at_coordinator, client_host, readable_topics, text};
use crate::session::Context;
use crate::share::group_error;

const LEAVING_EPOCH: i32 = -1;

pub(super) async fn handle(
    cx: &Context,
    request: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    match heartbeat(cx, &request).await {
        Ok(response) => response.with_member_id(Some(text(&request.member_id))),
        Err(error) => ShareGroupHeartbeatResponse::default()
            .with_error_code(error.code.code())
            .with_error_message(Some(error.message)),
    }
}

async fn heartbeat(
    cx: &Context,
    request: &ShareGroupHeartbeatRequest,
) -> Result<ShareGroupHeartbeatResponse, KafkaError> {
    let client = cx.client();
    let group = request.group_id.as_str();
    let allowed = client.check(Operation::Read, Resource::Group(group));
    allowed.map_err(|it| group_error(it.into()))?;
    let identity = identity(cx, request)?;

    let response = ShareGroupHeartbeatResponse::default();
    if request.member_epoch == LEAVING_EPOCH {
        let left = client.share_leave(group, &identity.id).await;
        return left
            .map(|()| response.with_member_epoch(LEAVING_EPOCH))
            .map_err(group_error);
    }

    let epoch = u32::try_from(request.member_epoch)
        .map_err(|_| invalid_request("the member epoch must be at least -1"))?;
    let names = request.subscribed_topic_names.as_deref();
    if epoch == 0 && names.is_none_or(<[_]>::is_empty) {
        return Err(invalid_request("a member that joins must name its topics"));
    }
    if names.is_some_and(|it| it.len() > GROUP_TOPICS_PER_MEMBER_MAX) {
        let why = format!("a member subscribes to at most {GROUP_TOPICS_PER_MEMBER_MAX} topics");
        return Err(invalid_request(why));
    }
    let topics = names.map(|it| readable_topics(cx, it)).transpose()?;

    let assigned = client.share_heartbeat(
        group,
        ShareHeartbeat {
            identity,
            epoch,
            topics,
        },
    );
    let assigned = at_coordinator(cx, &request.group_id, assigned)
        .await
        .map_err(KafkaError::cut_off)?
        .map_err(group_error)?
        .map_err(refusal)?;

    let sends_assignment = names.is_some() || assigned.epoch != epoch;
    let partitions = || assigned.topics.iter().map(partitions).collect();
    Ok(response
        .with_member_epoch(assigned.epoch.cast_signed())
        .with_heartbeat_interval_ms(assigned.interval.as_millis().try_into().unwrap_or(i32::MAX))
        .with_assignment(
            sends_assignment.then(|| Assignment::default().with_topic_partitions(partitions())),
        ))
}

fn identity(
    cx: &Context,
    request: &ShareGroupHeartbeatRequest,
) -> Result<ShareMemberIdentity, KafkaError> {
    let is_name =
        |it: &str| (1..=GROUP_NAME_BYTES_MAX).contains(&it.len()) && !it.contains(char::is_control);
    let rack = request.rack_id.as_deref().filter(|it| !it.is_empty());
    if !is_name(&request.group_id) || !is_name(&request.member_id) || !rack.is_none_or(is_name) {
        return Err(invalid_request(format!(
            "the group id, the member id and the rack have 1 to {GROUP_NAME_BYTES_MAX} bytes, and no control characters"
        )));
    }
    Ok(ShareMemberIdentity {
        id: request.member_id.as_str().into(),
        client: cx.client().caller().agent.clone().unwrap_or_default(),
        host: client_host(cx),
        rack: rack.map(Into::into),
    })
}

fn partitions(topic: &AssignedTopic) -> TopicPartitions {
    TopicPartitions::default()
        .with_topic_id(uuid(topic.id))
        .with_partitions((0..topic.partitions.cast_signed()).collect())
}

fn refusal(error: ShareMemberError) -> KafkaError {
    let (code, why) = match error {
        ShareMemberError::Unknown => (
            ResponseError::UnknownMemberId,
            "the group has no such member; join again",
        ),
        ShareMemberError::Fenced => (
            ResponseError::FencedMemberEpoch,
            "the member never had this epoch; join again",
        ),
        ShareMemberError::GroupFull => (
            ResponseError::GroupMaxSizeReached,
            "the group has too many members or subscriptions, or its coordinator too little memory",
        ),
    };
    KafkaError::new(code, why)
}
