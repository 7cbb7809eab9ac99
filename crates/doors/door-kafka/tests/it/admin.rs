//! The APIs that administer topics and their settings.

mod configs;
mod partitions;
mod rights;
mod topics;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest,
    DescribeConfigsRequest, IncrementalAlterConfigsRequest,
};
use uuid::Uuid;

use crate::server::{Connection, text, topic};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
pub(crate) const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

type Failure = Option<ResponseError>;

fn failure(code: i16) -> Failure {
    ResponseError::try_from_code(code)
}

fn new_topic(name: &str, partitions: i32, configs: &[(&str, &str)]) -> CreatableTopic {
    let config = |(name, value): &(&str, &str)| {
        CreatableTopicConfig::default()
            .with_name(text(name))
            .with_value(Some(text(value)))
    };
    CreatableTopic::default()
        .with_name(topic(name))
        .with_num_partitions(partitions)
        .with_replication_factor(-1)
        .with_configs(configs.iter().map(config).collect())
}

fn creation(topic: CreatableTopic) -> CreateTopicsRequest {
    CreateTopicsRequest::default().with_topics(vec![topic])
}

fn deletion(name: Option<&str>, id: Uuid) -> DeleteTopicsRequest {
    let row = DeleteTopicState::default()
        .with_name(name.map(topic))
        .with_topic_id(id);
    DeleteTopicsRequest::default().with_topics(vec![row])
}

fn growth(name: &str, count: i32) -> CreatePartitionsRequest {
    let row = CreatePartitionsTopic::default()
        .with_name(topic(name))
        .with_count(count);
    CreatePartitionsRequest::default().with_topics(vec![row.with_assignments(None)])
}

fn description(kind: i8, name: &str) -> DescribeConfigsRequest {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configuration_keys(None);
    DescribeConfigsRequest::default().with_resources(vec![resource])
}

fn alteration(
    kind: i8,
    name: &str,
    changes: &[(&str, i8, &str)],
) -> IncrementalAlterConfigsRequest {
    let change = |(name, operation, value): &(&str, i8, &str)| {
        AlterableConfig::default()
            .with_name(text(name))
            .with_config_operation(*operation)
            .with_value((*operation != DELETE).then(|| text(value)))
    };
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configs(changes.iter().map(change).collect());
    IncrementalAlterConfigsRequest::default().with_resources(vec![resource])
}

pub(crate) async fn create(
    connection: &mut Connection,
    name: &str,
    configs: &[(&str, &str)],
) -> Failure {
    let request = creation(new_topic(name, -1, configs));
    failure(connection.call(7, &request).await.topics[0].error_code)
}

pub(crate) async fn alter(
    connection: &mut Connection,
    name: &str,
    changes: &[(&str, i8, &str)],
) -> Failure {
    let response = connection.call(1, &alteration(TOPIC, name, changes)).await;
    failure(response.responses.first().unwrap().error_code)
}

/// Returns the settings that a topic overrides, as `name=value`.
async fn overrides(connection: &mut Connection, name: &str) -> Vec<String> {
    let response = connection.call(4, &description(TOPIC, name)).await;
    let result = &response.results[0];
    assert_eq!(result.error_code, 0);
    let own = result.configs.iter().filter(|it| it.config_source == 1);
    Vec::from_iter(own.map(|it| format!("{}={}", it.name, it.value.as_ref().unwrap())))
}

async fn trim(
    connection: &mut Connection,
    version: i16,
    name: &str,
    index: i32,
    offset: i64,
) -> Result<i64, ResponseError> {
    let partition = DeleteRecordsPartition::default()
        .with_partition_index(index)
        .with_offset(offset);
    let row = DeleteRecordsTopic::default()
        .with_name(topic(name))
        .with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default().with_topics(vec![row]);
    let response = connection.call(version, &request).await;
    let row = &response.topics[0].partitions[0];
    failure(row.error_code).map_or(Ok(row.low_watermark), Err)
}
