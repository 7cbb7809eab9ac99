//! The table of the APIs that the door serves, which is also what it advertises. Each API has a file.

// The cluster.
pub(crate) mod api_versions;
mod describe_cluster;
mod describe_topic_partitions;
mod elect_leaders;
mod list_partition_reassignments;
mod metadata;

// Producing.
mod init_producer_id;
mod produce;

// Transactions.
mod add_offsets_to_txn;
mod add_partitions_to_txn;
mod describe_producers;
mod describe_transactions;
mod end_txn;
mod list_transactions;
mod txn_offset_commit;

// Fetching.
mod fetch;
mod list_offsets;
mod offset_for_leader_epoch;

// Groups.
mod consumer_group_describe;
mod consumer_group_heartbeat;
mod delete_groups;
mod describe_groups;
mod find_coordinator;
mod heartbeat;
mod join_group;
mod leave_group;
mod list_groups;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod sync_group;

// Share groups.
mod alter_share_group_offsets;
mod delete_share_group_offsets;
mod describe_share_group_offsets;
mod share_acknowledge;
mod share_fetch;
mod share_group_describe;
mod share_group_heartbeat;

// Topics and settings.
mod alter_configs;
mod create_partitions;
mod create_topics;
mod delete_records;
mod delete_topics;
mod describe_configs;
pub(crate) mod describe_log_dirs;
mod incremental_alter_configs;
mod list_config_resources;

// Logins and rights.
mod alter_user_scram_credentials;
mod create_acls;
mod delete_acls;
mod describe_acls;
mod describe_client_quotas;
mod describe_user_scram_credentials;
mod sasl_authenticate;
mod sasl_handshake;

use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{BoxFuture, ready};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::SegmentedBuf;

pub(crate) use self::sasl_authenticate::start_raw_sasl;
use crate::KafkaDoor;
use crate::codec::{self, Frame, Prefix};
use crate::error::Close;
use crate::limits::REQUEST_FIELDS_MAX;
use crate::session::Session;

/// The requests and responses that the table names.
mod messages {
    pub(super) use kafka_protocol::messages::*;

    pub(super) use super::fetch::FetchResponseWithBatches;
    pub(super) use super::produce::{AnyProduceRequest, AnyProduceResponse};
    pub(super) use crate::share::messages::*;
}

/// A decoded request, which starts when it is first polled.
pub(crate) type Job = BoxFuture<'static, Outcome>;
/// The encoded response, if the request has one.
pub(crate) type Outcome = Result<Option<SegmentedBuf>, Close>;

struct Api {
    key: i16,
    name: &'static str,
    versions: RangeInclusive<i16>,
    start: for<'a> fn(Arrival<'a>) -> BoxFuture<'a, Result<Job, Close>>,
    decodes: fn(&Bytes, i16) -> bool,
}

struct Arrival<'a> {
    kafka: &'a KafkaDoor,
    session: &'a Arc<Session>,
    prefix: Prefix,
    frame: Frame,
}

/// The result of a handler, which returns either its response or `Result<Option<Response>, Close>`.
struct Reply<R>(Result<Option<R>, Close>);

macro_rules! served {
    ($($key:ident $versions:expr => $module:ident($request:ident) -> $response:ident,)*) => {
        &[$(Api {
            key: ApiKey::$key as i16,
            name: stringify!($key),
            versions: $versions,
            start: |Arrival { kafka, session, prefix, mut frame }| Box::pin(async move {
                let decoded = frame.decode::<messages::$request>(stringify!($key), prefix.version, kafka.door.budget()).await?;
                let cx = session.context(prefix.version, decoded.header.client_id.as_deref().unwrap_or_default());
                let (request, memory) = (decoded.request, frame.memory);
                let job: Job = Box::pin(async move {
                    let reply = Reply::<messages::$response>::from($module::handle(&cx, request).await);
                    drop(memory);
                    reply.0?.map(|it| codec::encode(&it, prefix.version, prefix.correlation_id)).transpose()
                });
                Ok(job)
            }),
            decodes: |frame, version| codec::decode::<messages::$request>(frame, version, REQUEST_FIELDS_MAX).is_ok(),
        },)*]
    };
}

const SERVED: &[Api] = served! {
    // The cluster.
    ApiVersions 0..=4 => api_versions(ApiVersionsRequest) -> ApiVersionsResponse,
    Metadata 0..=13 => metadata(MetadataRequest) -> MetadataResponse,
    DescribeCluster 0..=2 => describe_cluster(DescribeClusterRequest) -> DescribeClusterResponse,
    DescribeTopicPartitions 0..=0 => describe_topic_partitions(DescribeTopicPartitionsRequest) -> DescribeTopicPartitionsResponse,
    ElectLeaders 0..=2 => elect_leaders(ElectLeadersRequest) -> ElectLeadersResponse,
    ListPartitionReassignments 0..=0 => list_partition_reassignments(ListPartitionReassignmentsRequest) -> ListPartitionReassignmentsResponse,

    // Producing.
    Produce 0..=12 => produce(AnyProduceRequest) -> AnyProduceResponse,
    InitProducerId 0..=5 => init_producer_id(InitProducerIdRequest) -> InitProducerIdResponse,

    // Transactions.
    AddPartitionsToTxn 0..=3 => add_partitions_to_txn(AddPartitionsToTxnRequest) -> AddPartitionsToTxnResponse,
    AddOffsetsToTxn 0..=4 => add_offsets_to_txn(AddOffsetsToTxnRequest) -> AddOffsetsToTxnResponse,
    TxnOffsetCommit 0..=5 => txn_offset_commit(TxnOffsetCommitRequest) -> TxnOffsetCommitResponse,
    EndTxn 0..=5 => end_txn(EndTxnRequest) -> EndTxnResponse,
    ListTransactions 0..=2 => list_transactions(ListTransactionsRequest) -> ListTransactionsResponse,
    DescribeTransactions 0..=0 => describe_transactions(DescribeTransactionsRequest) -> DescribeTransactionsResponse,
    DescribeProducers 0..=0 => describe_producers(DescribeProducersRequest) -> DescribeProducersResponse,

    // Fetching.
    Fetch 4..=17 => fetch(FetchRequest) -> FetchResponseWithBatches,
    ListOffsets 1..=10 => list_offsets(ListOffsetsRequest) -> ListOffsetsResponse,
    OffsetForLeaderEpoch 2..=4 => offset_for_leader_epoch(OffsetForLeaderEpochRequest) -> OffsetForLeaderEpochResponse,

    // Groups.
    FindCoordinator 0..=5 => find_coordinator(FindCoordinatorRequest) -> FindCoordinatorResponse,
    JoinGroup 0..=9 => join_group(JoinGroupRequest) -> JoinGroupResponse,
    SyncGroup 0..=5 => sync_group(SyncGroupRequest) -> SyncGroupResponse,
    Heartbeat 0..=4 => heartbeat(HeartbeatRequest) -> HeartbeatResponse,
    LeaveGroup 0..=5 => leave_group(LeaveGroupRequest) -> LeaveGroupResponse,
    OffsetCommit 2..=9 => offset_commit(OffsetCommitRequest) -> OffsetCommitResponse,
    OffsetFetch 1..=9 => offset_fetch(OffsetFetchRequest) -> OffsetFetchResponse,
    OffsetDelete 0..=0 => offset_delete(OffsetDeleteRequest) -> OffsetDeleteResponse,
    DescribeGroups 0..=6 => describe_groups(DescribeGroupsRequest) -> DescribeGroupsResponse,
    ListGroups 0..=5 => list_groups(ListGroupsRequest) -> ListGroupsResponse,
    DeleteGroups 0..=2 => delete_groups(DeleteGroupsRequest) -> DeleteGroupsResponse,
    ConsumerGroupHeartbeat 0..=1 => consumer_group_heartbeat(ConsumerGroupHeartbeatRequest) -> ConsumerGroupHeartbeatResponse,
    ConsumerGroupDescribe 0..=1 => consumer_group_describe(ConsumerGroupDescribeRequest) -> ConsumerGroupDescribeResponse,

    // Share groups.
    ShareGroupHeartbeat 1..=1 => share_group_heartbeat(ShareGroupHeartbeatRequest) -> ShareGroupHeartbeatResponse,
    ShareGroupDescribe 1..=1 => share_group_describe(ShareGroupDescribeRequest) -> ShareGroupDescribeResponse,
    ShareFetch 1..=2 => share_fetch(AnyShareFetchRequest) -> AnyShareFetchResponse,
    ShareAcknowledge 1..=2 => share_acknowledge(AnyShareAcknowledgeRequest) -> AnyShareAcknowledgeResponse,
    DescribeShareGroupOffsets 0..=1 => describe_share_group_offsets(AnyShareOffsetsRequest) -> AnyShareOffsetsResponse,
    AlterShareGroupOffsets 0..=0 => alter_share_group_offsets(AlterShareGroupOffsetsRequest) -> AlterShareGroupOffsetsResponse,
    DeleteShareGroupOffsets 0..=0 => delete_share_group_offsets(DeleteShareGroupOffsetsRequest) -> DeleteShareGroupOffsetsResponse,

    // Topics and settings.
    AlterConfigs 0..=2 => alter_configs(AlterConfigsRequest) -> AlterConfigsResponse,
    CreatePartitions 0..=3 => create_partitions(CreatePartitionsRequest) -> CreatePartitionsResponse,
    CreateTopics 2..=7 => create_topics(CreateTopicsRequest) -> CreateTopicsResponse,
    DeleteRecords 0..=2 => delete_records(DeleteRecordsRequest) -> DeleteRecordsResponse,
    DeleteTopics 1..=6 => delete_topics(DeleteTopicsRequest) -> DeleteTopicsResponse,
    DescribeConfigs 1..=4 => describe_configs(DescribeConfigsRequest) -> DescribeConfigsResponse,
    DescribeLogDirs 1..=4 => describe_log_dirs(DescribeLogDirsRequest) -> DescribeLogDirsResponse,
    IncrementalAlterConfigs 0..=1 => incremental_alter_configs(IncrementalAlterConfigsRequest) -> IncrementalAlterConfigsResponse,
    ListConfigResources 1..=1 => list_config_resources(ListConfigResourcesRequest) -> ListConfigResourcesResponse,

    // Logins and rights.
    SaslHandshake 0..=1 => sasl_handshake(SaslHandshakeRequest) -> SaslHandshakeResponse,
    SaslAuthenticate 0..=2 => sasl_authenticate(SaslAuthenticateRequest) -> SaslAuthenticateResponse,
    DescribeAcls 1..=3 => describe_acls(DescribeAclsRequest) -> DescribeAclsResponse,
    CreateAcls 1..=3 => create_acls(CreateAclsRequest) -> CreateAclsResponse,
    DeleteAcls 1..=3 => delete_acls(DeleteAclsRequest) -> DeleteAclsResponse,
    DescribeClientQuotas 0..=1 => describe_client_quotas(DescribeClientQuotasRequest) -> DescribeClientQuotasResponse,
    DescribeUserScramCredentials 0..=0 => describe_user_scram_credentials(DescribeUserScramCredentialsRequest) -> DescribeUserScramCredentialsResponse,
    AlterUserScramCredentials 0..=0 => alter_user_scram_credentials(AlterUserScramCredentialsRequest) -> AlterUserScramCredentialsResponse,
};

/// Returns true if requests of this API may run at the same time as each other.
pub(crate) const fn overlaps(key: i16) -> bool {
    key == ApiKey::Produce as i16
}

/// Decodes a request. Fails for an API or version that is not advertised, as Kafka does.
pub(crate) async fn start(
    kafka: &KafkaDoor,
    session: &Arc<Session>,
    prefix: Prefix,
    frame: Frame,
) -> Result<Job, Close> {
    let Prefix { key, version, .. } = prefix;
    let Some(api) = find(prefix) else {
        if key != ApiKey::ApiVersions as i16 {
            return Err(Close::Unsupported { key, version });
        }
        let response = codec::encode(&api_versions::unsupported(), 0, prefix.correlation_id)?;
        return Ok(Box::pin(ready(Ok(Some(response)))));
    };
    kafka.requests.add(api.name, version.unsigned_abs());
    session.admit(key).await?;
    let arrival = Arrival {
        kafka,
        session,
        prefix,
        frame,
    };
    let job = (api.start)(arrival).await?;
    Ok(session.while_logged_in(key, job))
}

/// Returns true if a frame names an API and version that the door serves. For the fuzz target.
pub fn is_served(frame: &[u8]) -> bool {
    Prefix::parse(frame).is_ok_and(|prefix| find(prefix).is_some())
}

/// Returns true if a frame holds a valid request. For the fuzz target.
pub fn decode_request(frame: &Bytes) -> bool {
    let Ok(prefix) = Prefix::parse(frame) else {
        return false;
    };
    find(prefix).is_some_and(|api| (api.decodes)(frame, prefix.version))
}

fn find(prefix: Prefix) -> Option<&'static Api> {
    let api = SERVED.iter().find(|api| api.key == prefix.key)?;
    api.versions.contains(&prefix.version).then_some(api)
}

impl<R> From<R> for Reply<R> {
    fn from(response: R) -> Self {
        Self(Ok(Some(response)))
    }
}

impl<R> From<Result<Option<R>, Close>> for Reply<R> {
    fn from(result: Result<Option<R>, Close>) -> Self {
        Self(result)
    }
}
