//! CreateTopics, versions 2 to 7.
//!
//! - The names of Hark's and Kafka's internal topics are refused.
//! - The response is sent once this node knows the new topics. The request's timeout is ignored.
//! - `hark.mode=gossip` creates a gossip topic. A request with no `hark.mode`, partition count or replica assignment
//!   gets the node's default mode, which may be gossip.

use broker::{
    ChangeMode, ConfiguredTopic, Operation, Resource, TopicConfiguration, TopicDefinition,
};
use door_kafka::convert::{topic_name, uuid};
use door_kafka::error::{KafkaError, invalid_request, status};
use door_kafka::session::Context;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult,
};
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};
use kafka_protocol::protocol::StrBytes;
use model::{Mode, NodeId, TopicName};

use crate::assignment;
use crate::configs::RESOURCE_BYTES;
use crate::configs::topic::{Overrides, SettingChange, entries};
use crate::items::{ItemSequence, distinct, intent};

const FIRST_VERSION_WITH_CONFIGS: i16 = 5;
/// The maximum number of topics in one request. Kafka has the same limit for partitions. It also bounds the size of the
/// response, which lists the settings of each topic.
const TOPICS_MAX: usize = 10_000;

pub(super) async fn handle(cx: &Context, request: CreateTopicsRequest) -> CreateTopicsResponse {
    let intent = intent(request.validate_only);
    let mut sequence = ItemSequence::default();
    let excess = (request.topics.len() > TOPICS_MAX).then(|| {
        let why = format!("a request creates at most {TOPICS_MAX} topics");
        KafkaError::new(ResponseError::PolicyViolation, why)
    });
    let mut outcomes = Vec::new();
    for (topic, unique) in distinct(request.topics, |topic| topic.name.clone()) {
        let outcome = match excess.clone().or_else(|| unique.err()) {
            None => sequence.run(create(cx, &topic, intent)).await,
            Some(error) => Err(error),
        };
        outcomes.push((topic.name, outcome));
    }
    let created = outcomes.iter().filter(|it| it.1.is_ok()).count();
    let budget = cx.door.budget();
    let _memory = budget.response_memory(created * RESOURCE_BYTES).await;
    let rows = outcomes.into_iter().map(|(name, outcome)| {
        let (code, message) = status(&outcome);
        let row = outcome.map(|(name, topic)| created_row(cx, &name, &topic));
        let row = row.unwrap_or_default().with_name(name);
        row.with_error_code(code).with_error_message(message)
    });
    CreateTopicsResponse::default().with_topics(rows.collect())
}

async fn create(
    cx: &Context,
    topic: &CreatableTopic,
    intent: ChangeMode,
) -> Result<(TopicName, ConfiguredTopic), KafkaError> {
    let name = topic_name(&topic.name)?;
    cx.client()
        .check(Operation::Create, Resource::Topic(&name))?;

    let configuration = configuration(cx, topic)
        .map_err(|why| KafkaError::new(ResponseError::InvalidConfig, why))?;
    let assignment = parse_assignment(cx, topic, configuration.mode)?;

    let count = |count: usize| i32::try_from(count).unwrap_or(i32::MAX);
    let (partitions, replicas) = match assignment.first() {
        Some(first) => (count(assignment.len()), count(first.len())),
        None => (topic.num_partitions, topic.replication_factor.into()),
    };
    let replication_factor = positive(
        replicas,
        ResponseError::InvalidReplicationFactor,
        "the replication factor",
    )?;

    let definition = TopicDefinition {
        name: name.clone(),
        partitions: positive(
            partitions,
            ResponseError::InvalidPartitions,
            "the number of partitions",
        )?,
        replication_factor,
        assignment,
        configuration,
    };
    Ok((name, cx.client().define_topic(definition, intent).await?))
}

/// Returns the replicas of each partition, in partition order. The list is empty if the request has no assignment.
fn parse_assignment(
    cx: &Context,
    topic: &CreatableTopic,
    mode: Mode,
) -> Result<Vec<Vec<NodeId>>, KafkaError> {
    let Some(first) = topic.assignments.first() else {
        return Ok(Vec::new());
    };
    if (topic.num_partitions, topic.replication_factor) != (-1, -1) {
        return Err(invalid_request(
            "with a replica assignment, the partitions and the replication factor must be -1",
        ));
    }
    if mode == Mode::Gossip {
        return Err(assignment::invalid(
            "a gossip topic takes no replica assignment",
        ));
    }

    let mut rows = vec![None; topic.assignments.len()];
    for row in &topic.assignments {
        if let Some(place) = rows.get_mut(row.partition_index.cast_unsigned() as usize) {
            *place = Some(&row.broker_ids);
        }
    }
    if rows.contains(&None) {
        return Err(assignment::invalid(
            "the partitions must be numbered from 0, without a gap",
        ));
    }

    assignment::parse(cx, rows.into_iter().flatten(), first.broker_ids.len())
}

fn configuration(cx: &Context, topic: &CreatableTopic) -> Result<TopicConfiguration, String> {
    let mut overrides = Overrides::default();
    for config in &topic.configs {
        let null = || format!("null value not supported for {}", config.name);
        overrides.apply(
            &config.name,
            &SettingChange::Set(config.value.clone().ok_or_else(null)?),
        )?;
    }
    let mut configuration =
        overrides.store(&Overrides::default(), TopicConfiguration::default())?;
    if !overrides.has_mode() && topic.num_partitions == -1 && topic.assignments.is_empty() {
        configuration.mode = cx.client().default_mode();
    }
    Ok(configuration)
}

/// Converts a count in which -1 stands for the node's default.
fn positive<T: TryFrom<i32>>(
    count: i32,
    code: ResponseError,
    what: &str,
) -> Result<Option<T>, KafkaError> {
    match T::try_from(count) {
        Ok(converted) if count > 0 => Ok(Some(converted)),
        _ if count == -1 => Ok(None),
        _ => Err(KafkaError::new(
            code,
            format!("{what} must be larger than 0, or -1 for the default"),
        )),
    }
}

fn created_row(cx: &Context, name: &TopicName, topic: &ConfiguredTopic) -> CreatableTopicResult {
    let row = CreatableTopicResult::default().with_topic_id(topic.id.map(uuid).unwrap_or_default());
    if cx.version < FIRST_VERSION_WITH_CONFIGS {
        return row;
    }
    let client = cx.client();
    let resource = Resource::Topic(name);
    if client.check(Operation::DescribeConfigs, resource).is_err() {
        return row.with_topic_config_error_code(ResponseError::TopicAuthorizationFailed.code());
    }
    let configs = entries(topic).map(|entry| {
        CreatableTopicConfigs::default()
            .with_name(StrBytes::from_static_str(entry.value.name))
            .with_value(Some(entry.value.text))
            .with_config_source(entry.value.source as i8)
    });
    row.with_num_partitions(topic.partitions.cast_signed())
        .with_replication_factor(topic.replication_factor.cast_signed())
        .with_configs(Some(configs.collect()))
}
