//! Metadata, versions 0 to 13.
//!
//! - Leader epochs are reported as -1 (unknown). The real epochs restart at 0 when a topic is replaced by its
//!   successor, as after a change of mode, and clients would ignore metadata with a lower epoch than before.
//! - The node that responds names itself as the controller, because every node accepts administrative requests.
//! - A topic that the request creates is returned at once.

use std::collections::HashSet;

use broker::{ListKind, PartitionRoute, Resource, TopicRoute};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{BrokerId, MetadataRequest, MetadataResponse, TopicName};
use model::NodeId;
use uuid::Uuid;

use crate::brokers::{Broker, brokers, live, own_id};
use crate::convert::{
    authorized_operations, broker_id, cluster_id, kafka_name, topic_id, topic_name, uuid,
};
use crate::error::{CloseReason, KafkaError};
use crate::session::Context;

const FIRST_VERSION_WITH_IDS: i16 = 12;

/// The result of looking up a topic: the leaders and replicas of its partitions, or the response entry with the error.
pub type Found = Result<TopicRoute, MetadataResponseTopic>;

pub(super) async fn handle(
    cx: &Context,
    request: MetadataRequest,
) -> Result<Option<MetadataResponse>, CloseReason> {
    let client = cx.client();
    let _memory;
    let found = match request.topics {
        // A null list asks for all topics. Version 0 cannot encode null, and uses an empty list instead.
        Some(topics) if cx.version > 0 || !topics.is_empty() => {
            find(cx, topics, request.allow_auto_topic_creation).await
        }
        _ => {
            _memory = client.reserve_list(ListKind::Topics).await;
            client.routes().into_iter().map(Ok).collect()
        }
    };

    let mut brokers = brokers(cx).map_err(|denied| CloseReason::Refused(denied.into()))?;
    brokers.retain(|broker| !broker.is_fenced);
    let controller = own_id(cx, &brokers);
    let listed = brokers.iter().filter(|it| it.listed_as == it.id);

    let row = |route: TopicRoute| {
        let mut row = topic_row(&route, &brokers);
        if request.include_topic_authorized_operations {
            let topic = Resource::Topic(&route.name);
            row.topic_authorized_operations = authorized_operations(client, topic);
        }
        row
    };
    let topics = found
        .into_iter()
        .map(|it| it.map_or_else(|failed| failed, row));

    let mut response = MetadataResponse::default()
        .with_topics(topics.collect())
        .with_brokers(listed.map(broker_row).collect())
        .with_cluster_id(client.cluster().map(cluster_id))
        .with_controller_id(broker_id(controller));
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = authorized_operations(client, Resource::Cluster);
    }
    Ok(Some(response))
}

/// Looks up each distinct topic once. As in Kafka, an id takes precedence over a name.
pub async fn find(cx: &Context, topics: Vec<MetadataRequestTopic>, may_create: bool) -> Vec<Found> {
    let mut found = Vec::new();
    let mut names = Vec::new();
    let mut seen = HashSet::new();
    for MetadataRequestTopic { name, topic_id, .. } in topics {
        let name = name.filter(|_| topic_id.is_nil());
        if !seen.insert((topic_id, name.clone())) {
            continue;
        }
        match name.map(|name| (topic_name(&name), name)) {
            Some((Ok(parsed), _)) => names.push(parsed),
            Some((Err(error), name)) => found.push(Err(failed(name, error.code))),
            None => found.push(find_by_id(cx, topic_id)),
        }
    }
    let routes = cx.client().find_routes(&names, may_create).await;
    found.extend(names.iter().zip(routes).map(|(name, route)| {
        route.map_err(|error| match KafkaError::from(error).code {
            ResponseError::NotLeaderOrFollower | ResponseError::RequestTimedOut => {
                failed(kafka_name(name), ResponseError::LeaderNotAvailable)
            }
            code => failed(kafka_name(name), code),
        })
    }));
    found
}

fn find_by_id(cx: &Context, id: Uuid) -> Found {
    if cx.version < FIRST_VERSION_WITH_IDS {
        return Err(failed(TopicName::default(), ResponseError::InvalidRequest).with_topic_id(id));
    }
    let code = match cx.client().route_by_id(topic_id(id)) {
        Ok(Some(route)) => return Ok(route),
        Ok(None) => ResponseError::UnknownTopicId,
        Err(error) => KafkaError::from(error).code,
    };
    Err(failed(TopicName::default(), code)
        .with_name(None)
        .with_topic_id(id))
}

fn failed(name: TopicName, code: ResponseError) -> MetadataResponseTopic {
    MetadataResponseTopic::default()
        .with_name(Some(name))
        .with_error_code(code.code())
}

fn topic_row(route: &TopicRoute, brokers: &[Broker]) -> MetadataResponseTopic {
    let partitions = (0..).zip(&route.partitions);
    let partitions =
        partitions.map(|(index, it)| partition_row(it, brokers).with_partition_index(index));
    MetadataResponseTopic::default()
        .with_name(Some(kafka_name(&route.name)))
        .with_topic_id(uuid(route.id))
        .with_partitions(partitions.collect())
}

pub fn partition_row(route: &PartitionRoute, brokers: &[Broker]) -> MetadataResponsePartition {
    let ids = |nodes: &[NodeId]| nodes.iter().copied().map(broker_id).collect();
    let offline = route
        .replicas
        .iter()
        .filter(|node| live(brokers, **node).is_none());
    let row = MetadataResponsePartition::default()
        .with_replica_nodes(ids(&route.replicas))
        .with_isr_nodes(ids(&route.isr))
        .with_offline_replicas(offline.copied().map(broker_id).collect());
    match route.leader.and_then(|leader| live(brokers, leader)) {
        Some(leader) => row.with_leader_id(broker_id(leader.listed_as)),
        None => row
            .with_leader_id(BrokerId(-1))
            .with_error_code(ResponseError::LeaderNotAvailable.code()),
    }
}

fn broker_row(broker: &Broker) -> MetadataResponseBroker {
    MetadataResponseBroker::default()
        .with_node_id(broker_id(broker.id))
        .with_host(broker.host.clone())
        .with_port(broker.port)
        .with_rack(broker.rack.clone())
}
