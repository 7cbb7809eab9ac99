//! ConsumerGroupHeartbeat (KIP-848), versions 0 and 1.
//!
//! - Every response has the assignment, even if it is unchanged.
//! - A member needs the right to read each topic that it names. A pattern matches only the topics that it may read.
//! - An invalid topic name is ignored, because no topic can have it.

use std::sync::Arc;
use std::time::Duration;

use broker::{ClassicGroupError, Operation, Resource};
use groups::{
    Assignor, Error, MemberEpoch, PatternMatches, PatternUpdate, ReconcileReply, ReconcileRequest,
};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_heartbeat_request as request;
use kafka_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use model::PartitionId;
use sorted::SortedSet;
use tokio::task::coop::consume_budget;

use crate::convert::{topic_id, uuid, whole_name_pattern};
use crate::error::KafkaError;
use crate::membership::{
    at_coordinator, classic_code, client_host, group_name, partition_index, readable_topics, text,
};
use crate::session::Context;

const FIRST_VERSION_WITH_OWN_IDS: i16 = 1;
/// The short heartbeat interval that is used after the set of topics matching a member's pattern has changed, so that
/// the member soon fetches its new assignment.
const REMATCHED_INTERVAL: Duration = Duration::from_millis(50);
/// The maximum length of a topic pattern, and of a rack id.
const TEXT_BYTES_MAX: usize = 16 * 1024;

pub(super) async fn handle(
    cx: &Context,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    heartbeat(cx, &request).await.unwrap_or_else(|error| {
        ConsumerGroupHeartbeatResponse::default()
            .with_error_code(error.code.code())
            .with_error_message(Some(error.message))
    })
}

async fn heartbeat(
    cx: &Context,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<ConsumerGroupHeartbeatResponse, KafkaError> {
    let heartbeat = Box::new(parse(cx, request).await?);
    let group = heartbeat.group.clone();
    let epoch = heartbeat.epoch;
    let mut reply = at_coordinator(cx, &request.group_id, cx.client().reconcile(heartbeat))
        .await
        .map_err(KafkaError::cut_off)?
        .map_err(refused)?;

    let response =
        ConsumerGroupHeartbeatResponse::default().with_member_id(Some(text(reply.member.as_str())));
    if matches!(epoch, MemberEpoch::Leaving | MemberEpoch::Restarting) {
        return Ok(response.with_member_epoch(request.member_epoch));
    }

    // If the topics have changed since the member's pattern was matched, match it again. That is done here, not at the
    // coordinator, because only this node knows the member's rights.
    let stale = reply
        .pattern
        .take_if(|(_, revision)| *revision != cx.client().topics_revision());
    if let Some((pattern, _)) = stale {
        let rematch = PatternUpdate {
            group,
            member: reply.member.clone(),
            matches: matches(cx, &pattern).await?,
        };
        if cx.client().rematch(rematch).await.map_err(refused)? {
            reply.interval = reply.interval.min(REMATCHED_INTERVAL);
        }
    }

    Ok(response
        .with_member_epoch(reply.epoch.cast_signed())
        .with_heartbeat_interval_ms(i32::try_from(reply.interval.as_millis()).unwrap_or(i32::MAX))
        .with_assignment(Some(assignment(&reply))))
}

async fn parse(
    cx: &Context,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<ReconcileRequest, KafkaError> {
    let group = group_name(&request.group_id)
        .map_err(|_| invalid("the group id must have 1 to 249 bytes"))?;
    cx.client()
        .check(Operation::Read, Resource::Group(group.as_str()))
        .map_err(|denied| refused(denied.into()))?;

    let epoch = epoch(request)?;
    let needs_id = epoch != MemberEpoch::Joining || cx.version >= FIRST_VERSION_WITH_OWN_IDS;
    let member = (needs_id || !request.member_id.is_empty()).then(|| request.member_id.parse());
    let instance = request.instance_id.as_ref().map(|it| it.parse());
    let texts = [&request.rack_id, &request.subscribed_topic_regex];
    if texts
        .into_iter()
        .flatten()
        .any(|it| it.len() > TEXT_BYTES_MAX)
    {
        return Err(invalid("a rack or a regular expression has at most 16 KiB"));
    }

    let names = request.subscribed_topic_names.as_deref();
    Ok(ReconcileRequest {
        group,
        member: member
            .transpose()
            .map_err(|_| invalid("the member id must have 1 to 249 bytes"))?,
        instance: instance
            .transpose()
            .map_err(|_| invalid("the instance id must have 1 to 249 bytes"))?,
        epoch,
        client: cx.client().caller().agent.clone().unwrap_or_default(),
        host: client_host(cx),
        rebalance_timeout: u64::try_from(request.rebalance_timeout_ms)
            .ok()
            .map(Duration::from_millis),
        rack: request.rack_id.as_deref().map(Arc::from),
        assignor: request
            .server_assignor
            .as_deref()
            .map(assignor)
            .transpose()?,
        // A leaving member's topics are not checked, so that a member that has lost the right to read can still leave.
        names: names
            .filter(|_| request.member_epoch >= 0)
            .map(|it| readable_topics(cx, it))
            .transpose()?,
        pattern: match &request.subscribed_topic_regex {
            Some(pattern) if request.member_epoch >= 0 => Some(matches(cx, pattern).await?),
            _ => None,
        },
        owned: request.topic_partitions.as_deref().map(owned),
    })
}

fn epoch(request: &ConsumerGroupHeartbeatRequest) -> Result<MemberEpoch, KafkaError> {
    let subscribes =
        request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
    let owns_partitions = request
        .topic_partitions
        .as_ref()
        .is_none_or(|it| !it.is_empty());

    match request.member_epoch {
        0 if request.rebalance_timeout_ms < 0 => {
            Err(invalid("a joining member needs a rebalance timeout"))
        }
        0 if !subscribes => Err(invalid(
            "a joining member needs topic names or a regular expression",
        )),
        0 if owns_partitions => Err(invalid(
            "a joining member must report an empty list of partitions",
        )),
        0 => Ok(MemberEpoch::Joining),
        -1 => Ok(MemberEpoch::Leaving),
        -2 if request.instance_id.is_some() => Ok(MemberEpoch::Restarting),
        -2 => Err(invalid(
            "only a member with an instance id can leave with epoch -2",
        )),
        epoch => u32::try_from(epoch)
            .map(MemberEpoch::Current)
            .map_err(|_| invalid("the member epoch is below -2")),
    }
}

fn assignor(name: &str) -> Result<Assignor, KafkaError> {
    let found = Assignor::ALL.into_iter().find(|it| it.as_str() == name);
    let why = "Hark has no such assignor; set group.remote.assignor to uniform or range";
    found.ok_or_else(|| KafkaError::new(ResponseError::UnsupportedAssignor, why))
}

async fn matches(cx: &Context, pattern: &str) -> Result<PatternMatches, KafkaError> {
    if pattern.is_empty() {
        return Ok(PatternMatches::default());
    }
    let regex = whole_name_pattern(pattern)?;
    let mut found = cx.client().candidates_for(pattern);
    for name in std::mem::take(&mut found.topics) {
        if regex.is_match(name.as_str()) {
            found.topics.insert(name);
        }
        consume_budget().await;
    }
    Ok(found)
}

fn owned(topics: &[request::TopicPartitions]) -> SortedSet<PartitionId> {
    SortedSet::from_iter(topics.iter().flat_map(|it| {
        let topic = topic_id(it.topic_id);
        let indexes = it.partitions.iter().copied().filter_map(partition_index);
        indexes.map(move |index| PartitionId { topic, index })
    }))
}

fn assignment(reply: &ReconcileReply) -> Assignment {
    let shares = reply.partitions.chunk_by(|a, b| a.topic == b.topic);
    let topics = shares.filter_map(|share| {
        let indexes = share.iter().map(|it| it.index.0.cast_signed());
        let topic = TopicPartitions::default().with_topic_id(uuid(share.first()?.topic));
        Some(topic.with_partitions(indexes.collect()))
    });
    Assignment::default().with_topic_partitions(topics.collect())
}

fn refused(error: ClassicGroupError) -> KafkaError {
    match error {
        // Kafka uses `GROUP_ID_NOT_FOUND` for a group that cannot be converted to the consumer protocol.
        ClassicGroupError::Refused(Error::InconsistentProtocol) => KafkaError::new(
            ResponseError::GroupIdNotFound,
            "the group is a queue, or has members that are not consumers or that use a custom assignor; use group.protocol=classic or another group id",
        ),
        ClassicGroupError::Refused(Error::TooLarge) => invalid(
            "the names of the subscribed topics exceed 256 KiB; divide them among several groups",
        ),
        error => KafkaError::new(classic_code(error.clone()), error),
    }
}

fn invalid(why: &str) -> KafkaError {
    KafkaError::new(ResponseError::InvalidRequest, why)
}
