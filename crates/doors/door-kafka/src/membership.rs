//! The conversions that the group and offset APIs share.

use std::collections::HashSet;
use std::sync::Arc;

use broker::{
    ClassicGroupError, GroupError, OffsetError, Operation, PartitionMap, PartitionSet, Resource,
};
use bytes::Bytes;
use groups::{Assignment, Error, GroupName, InstanceId, MemberFence, MemberId};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{self, GroupId};
use kafka_protocol::protocol::StrBytes;
use model::{ErrorCode, PartitionIndex, TopicName};
use sorted::SortedSet;

use crate::convert::topic_name;
use crate::cut_off::unless_cut_off;
use crate::error::KafkaError;
use crate::session::Context;

/// The maximum number of groups of one request that are handled concurrently.
pub const GROUPS_IN_FLIGHT_MAX: usize = 16;
/// The id that replaces an invalid id. No member can have it, so the request still reaches the coordinator, which
/// decides which error applies.
const NO_SUCH_ID: &str = "\0";

pub fn group_name(id: &GroupId) -> Result<GroupName, ResponseError> {
    id.parse().map_err(|_| ResponseError::InvalidGroupId)
}

/// Parses a member id. Returns `None` for an empty id.
pub(crate) fn member_id(id: &str) -> Option<MemberId> {
    (!id.is_empty()).then(|| id.parse().or_else(|_| NO_SUCH_ID.parse()).ok())?
}

/// Parses an instance id. An empty id counts as absent.
pub(crate) fn instance_id(id: Option<&StrBytes>) -> Option<InstanceId> {
    let id = id.filter(|id| !id.is_empty())?;
    id.parse().or_else(|_| NO_SUCH_ID.parse()).ok()
}

pub(crate) fn fence(
    member: &str,
    instance: Option<&StrBytes>,
    generation: i32,
) -> Result<MemberFence, ResponseError> {
    let member = member_id(member).or_else(|| member_id(NO_SUCH_ID));
    Ok(MemberFence {
        member: member.ok_or(ResponseError::UnknownMemberId)?,
        instance: instance_id(instance),
        // A negative generation is mapped to a value so large that no group reaches it.
        generation: generation.cast_unsigned(),
    })
}

/// Removes repeated group names from a request, each of which could otherwise add a large entry to a response.
pub fn distinct<T>(mut all: Vec<T>, name: fn(&T) -> &GroupId) -> Vec<T> {
    let mut seen = HashSet::new();
    all.retain(|it| seen.insert(name(it).clone()));
    all
}

/// Collects the partitions into a set, skipping those with an invalid topic name or partition number.
pub fn partition_set<'a, P: Iterator<Item = i32>>(
    topics: impl Iterator<Item = (&'a str, P)>,
) -> PartitionSet {
    let mut set = PartitionSet::default();
    for (name, partitions) in topics {
        if let Ok(name) = name.parse() {
            let partitions = partitions.filter_map(partition_index);
            partitions.for_each(|index| set.insert(&name, index, ()));
        }
    }
    set
}

pub fn partition_index(index: i32) -> Option<PartitionIndex> {
    u32::try_from(index).ok().map(PartitionIndex)
}

/// Returns a partition's error code in the outcome of a commit or deletion.
pub fn partition_code(
    failures: &PartitionMap<OffsetError>,
    topic: Option<&TopicName>,
    index: i32,
) -> i16 {
    match topic.zip(partition_index(index)) {
        Some((topic, index)) => failures.get(topic, index).map_or(0, offset_code),
        None => ResponseError::UnknownTopicOrPartition.code(),
    }
}

pub(crate) fn offset_code(error: &OffsetError) -> i16 {
    match error {
        OffsetError::Denied => ResponseError::TopicAuthorizationFailed.code(),
        OffsetError::UnknownPartition => ResponseError::UnknownTopicOrPartition.code(),
        OffsetError::Subscribed => ResponseError::GroupSubscribedToTopic.code(),
        OffsetError::Unstable => ResponseError::UnstableOffsetCommit.code(),
        // Report success, because the protocol has no error for a commit in another member's partition. The partition's
        // owner will read and commit those records.
        OffsetError::Refused(Error::NotOwner) => 0,
        OffsetError::Refused(error) => refusal_code(error).code(),
    }
}

/// Returns the client's IP address with a leading slash, as Kafka shows it in a group's description.
pub(crate) fn client_host(cx: &Context) -> Arc<str> {
    let address = cx.client().caller().address;
    let host = address.map(|it| format!("/{}", it.ip().to_canonical()));
    host.unwrap_or_default().into()
}

/// Runs a request to a group's coordinator, but fails with `NOT_COORDINATOR` if this node is cut off from the majority.
pub(crate) async fn at_coordinator<T>(
    cx: &Context,
    group: &GroupId,
    request: impl Future<Output = T>,
) -> Result<T, ResponseError> {
    unless_cut_off(cx, Resource::Group(group), request).await
}

/// Checks that a member may read the topics that it subscribes to. Invalid topic names are skipped; clients learn from
/// their metadata that those names are invalid.
pub(crate) fn readable_topics(
    cx: &Context,
    names: &[messages::TopicName],
) -> Result<SortedSet<TopicName>, KafkaError> {
    let topics = SortedSet::from_iter(names.iter().filter_map(|it| topic_name(it).ok()));
    for topic in &topics {
        let allowed = cx.client().check(Operation::Read, Resource::Topic(topic));
        allowed
            .map_err(|denied| KafkaError::new(ResponseError::TopicAuthorizationFailed, denied))?;
    }
    Ok(topics)
}

/// Runs a request that may wait for a rebalance. If the node shuts down meanwhile, makes the client look up the
/// coordinator again.
pub(crate) async fn unless_closing<T>(
    cx: &Context,
    group: &GroupId,
    request: impl Future<Output = Result<T, ClassicGroupError>>,
) -> Result<Result<T, ClassicGroupError>, ResponseError> {
    let finished = at_coordinator(cx, group, cx.door.unless_closing(request)).await?;
    finished.map_err(|_| ResponseError::NotCoordinator)
}

pub fn classic_code(error: ClassicGroupError) -> ResponseError {
    match error {
        ClassicGroupError::Failed(error) => group_code(&error),
        ClassicGroupError::Refused(error) => refusal_code(&error),
    }
}

/// Maps a group error to Kafka's code. Every outage is reported as `COORDINATOR_NOT_AVAILABLE`, because clients retry
/// few other errors of these APIs.
pub const fn group_code(error: &GroupError) -> ResponseError {
    match error.code() {
        ErrorCode::NotAuthenticated | ErrorCode::NotAuthorized => {
            ResponseError::GroupAuthorizationFailed
        }
        ErrorCode::InvalidGroupName => ResponseError::InvalidGroupId,
        ErrorCode::UnknownGroup => ResponseError::GroupIdNotFound,
        ErrorCode::GroupNotEmpty => ResponseError::NonEmptyGroup,
        _ => ResponseError::CoordinatorNotAvailable,
    }
}

pub(crate) const fn refusal_code(error: &Error) -> ResponseError {
    match error {
        Error::InvalidName(_) => ResponseError::InvalidGroupId,
        Error::UnknownMember => ResponseError::UnknownMemberId,
        Error::IllegalGeneration | Error::NotOwner => ResponseError::IllegalGeneration,
        Error::RebalanceInProgress => ResponseError::RebalanceInProgress,
        Error::FencedInstance => ResponseError::FencedInstanceId,
        Error::FencedMemberEpoch => ResponseError::FencedMemberEpoch,
        Error::StaleMemberEpoch => ResponseError::StaleMemberEpoch,
        Error::UnreleasedInstance => ResponseError::UnreleasedInstanceId,
        Error::InconsistentProtocol => ResponseError::InconsistentGroupProtocol,
        Error::InvalidSessionTimeout => ResponseError::InvalidSessionTimeout,
        Error::GroupFull => ResponseError::GroupMaxSizeReached,
        Error::TooManyGroups | Error::OutOfMemory => ResponseError::PolicyViolation,
        Error::TooLarge => ResponseError::MessageTooLarge,
        Error::MemberIdRequired(_) => ResponseError::MemberIdRequired,
        Error::GroupNotEmpty => ResponseError::NonEmptyGroup,
        Error::GroupNotFound => ResponseError::GroupIdNotFound,
        Error::MetadataTooLarge => ResponseError::OffsetMetadataTooLarge,
        Error::TooManyCommits => ResponseError::InvalidCommitOffsetSize,
        Error::NotPersisted => ResponseError::CoordinatorNotAvailable,
    }
}

pub fn assignment_bytes(assignment: Assignment) -> Bytes {
    match assignment {
        Assignment::Opaque(bytes) => bytes,
        Assignment::None | Assignment::Partitions(_) => Bytes::new(),
    }
}

pub fn text(text: &str) -> StrBytes {
    text.to_owned().into()
}
