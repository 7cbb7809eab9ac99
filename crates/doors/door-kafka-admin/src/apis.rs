//! The table of the APIs for administration. Each API has a file.

// The cluster.
mod describe_cluster;
mod describe_topic_partitions;
mod elect_leaders;
mod list_partition_reassignments;

// Transactions.
mod describe_producers;
mod describe_transactions;
mod list_transactions;

// Groups.
mod consumer_group_describe;
mod delete_groups;
mod describe_groups;
mod list_groups;
mod offset_delete;

// Share groups.
mod alter_share_group_offsets;
mod delete_share_group_offsets;
mod describe_share_group_offsets;
mod share_group_describe;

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

// Users and rights.
mod alter_client_quotas;
mod alter_user_scram_credentials;
mod create_acls;
mod delete_acls;
mod describe_acls;
mod describe_client_quotas;
mod describe_user_scram_credentials;

use door_kafka::apis::Api;
use door_kafka::{ApiTable, served};

/// The requests and responses that the table names.
mod messages {
    pub(super) use door_kafka::share::messages::{AnyShareOffsetsRequest, AnyShareOffsetsResponse};
    pub(super) use kafka_protocol::messages::*;
}

/// All APIs of a node: the APIs of the data path, and those of this crate.
pub static APIS: ApiTable = ApiTable::with_admin(ADMIN_APIS);

static ADMIN_APIS: &[Api] = served! {
    // The cluster.
    DescribeCluster 0..=2 => describe_cluster(DescribeClusterRequest) -> DescribeClusterResponse,
    DescribeTopicPartitions 0..=0 => describe_topic_partitions(DescribeTopicPartitionsRequest) -> DescribeTopicPartitionsResponse,
    ElectLeaders 0..=2 => elect_leaders(ElectLeadersRequest) -> ElectLeadersResponse,
    ListPartitionReassignments 0..=0 => list_partition_reassignments(ListPartitionReassignmentsRequest) -> ListPartitionReassignmentsResponse,

    // Transactions.
    ListTransactions 0..=2 => list_transactions(ListTransactionsRequest) -> ListTransactionsResponse,
    DescribeTransactions 0..=0 => describe_transactions(DescribeTransactionsRequest) -> DescribeTransactionsResponse,
    DescribeProducers 0..=0 => describe_producers(DescribeProducersRequest) -> DescribeProducersResponse,

    // Groups.
    OffsetDelete 0..=0 => offset_delete(OffsetDeleteRequest) -> OffsetDeleteResponse,
    DescribeGroups 0..=6 => describe_groups(DescribeGroupsRequest) -> DescribeGroupsResponse,
    ListGroups 0..=5 => list_groups(ListGroupsRequest) -> ListGroupsResponse,
    DeleteGroups 0..=2 => delete_groups(DeleteGroupsRequest) -> DeleteGroupsResponse,
    ConsumerGroupDescribe 0..=1 => consumer_group_describe(ConsumerGroupDescribeRequest) -> ConsumerGroupDescribeResponse,

    // Share groups.
    ShareGroupDescribe 1..=1 => share_group_describe(ShareGroupDescribeRequest) -> ShareGroupDescribeResponse,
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

    // Users and rights.
    DescribeAcls 1..=3 => describe_acls(DescribeAclsRequest) -> DescribeAclsResponse,
    CreateAcls 1..=3 => create_acls(CreateAclsRequest) -> CreateAclsResponse,
    DeleteAcls 1..=3 => delete_acls(DeleteAclsRequest) -> DeleteAclsResponse,
    DescribeClientQuotas 0..=1 => describe_client_quotas(DescribeClientQuotasRequest) -> DescribeClientQuotasResponse,
    AlterClientQuotas 0..=1 => alter_client_quotas(AlterClientQuotasRequest) -> AlterClientQuotasResponse,
    DescribeUserScramCredentials 0..=0 => describe_user_scram_credentials(DescribeUserScramCredentialsRequest) -> DescribeUserScramCredentialsResponse,
    AlterUserScramCredentials 0..=0 => alter_user_scram_credentials(AlterUserScramCredentialsRequest) -> AlterUserScramCredentialsResponse,
};
