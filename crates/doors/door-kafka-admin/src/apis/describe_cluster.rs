//! DescribeCluster, versions 0 to 2.
//!
//! Every node accepts administrative requests, so the node that responds names itself as the controller.

use std::future::{Ready, ready};

use broker::Resource;
use door_kafka::brokers::{Broker, brokers, own_id};
use door_kafka::convert::{authorized_operations, broker_id, cluster_id};
use door_kafka::error::KafkaError;
use door_kafka::session::Context;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};

const BROKER_ENDPOINTS: i8 = 1;
const CONTROLLER_ENDPOINTS: i8 = 2;

pub(super) fn handle(
    cx: &Context,
    request: DescribeClusterRequest,
) -> Ready<DescribeClusterResponse> {
    ready(describe(cx, &request).unwrap_or_else(|error| {
        let error = error.denied_as(ResponseError::ClusterAuthorizationFailed);
        DescribeClusterResponse::default()
            .with_error_code(error.code.code())
            .with_error_message(Some(error.message))
    }))
}

fn describe(
    cx: &Context,
    request: &DescribeClusterRequest,
) -> Result<DescribeClusterResponse, KafkaError> {
    let wrong_endpoint = match request.endpoint_type {
        BROKER_ENDPOINTS => None,
        CONTROLLER_ENDPOINTS => Some(ResponseError::MismatchedEndpointType),
        _ => Some(ResponseError::UnsupportedEndpointType),
    };
    if let Some(code) = wrong_endpoint {
        let why = "Hark has no separate controllers; connect with a bootstrap server";
        return Err(KafkaError::new(code, why));
    }
    let client = cx.client();
    let mut brokers = brokers(cx)?;
    let controller = own_id(cx, &brokers);
    brokers.retain(|broker| broker.listed_as == broker.id);
    brokers.retain(|broker| request.include_fenced_brokers || !broker.is_fenced);
    let mut response = DescribeClusterResponse::default()
        .with_cluster_id(client.cluster().map(cluster_id).unwrap_or_default())
        .with_controller_id(broker_id(controller))
        .with_brokers(brokers.into_iter().map(described).collect());
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = authorized_operations(client, Resource::Cluster);
    }
    Ok(response)
}

fn described(broker: Broker) -> DescribeClusterBroker {
    DescribeClusterBroker::default()
        .with_broker_id(broker_id(broker.id))
        .with_host(broker.host)
        .with_port(broker.port)
        .with_rack(broker.rack)
        .with_is_fenced(broker.is_fenced)
}
