//! FindCoordinator, versions 0 to 5.
//!
//! Only groups have coordinators. A transactional id gets `CLUSTER_AUTHORIZATION_FAILED`: it is the one error at which
//! both Java and librdkafka stop at once and show the message. They would retry others, or show only their own text.

use broker::GroupError;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{BrokerId, FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;
use model::NodeId;

use crate::brokers::{brokers, live};
use crate::convert::broker_id;
use crate::error::KafkaError;
use crate::membership::group_code;
use crate::session::Context;

const FIRST_BATCHED_VERSION: i16 = 4;
const GROUP_KEY: i8 = 0;
const TRANSACTION_KEY: i8 = 1;

pub(super) async fn handle(
    cx: &Context,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let response = FindCoordinatorResponse::default();
    if cx.version >= FIRST_BATCHED_VERSION {
        let found = find(cx, request.key_type, request.coordinator_keys).await;
        return response.with_coordinators(found);
    }
    let found = find(cx, request.key_type, vec![request.key]).await.pop();
    let found = found.unwrap_or_default();
    response
        .with_error_code(found.error_code)
        .with_error_message(found.error_message)
        .with_node_id(found.node_id)
        .with_host(found.host)
        .with_port(found.port)
}

async fn find(cx: &Context, key_type: i8, keys: Vec<StrBytes>) -> Vec<Coordinator> {
    let found = match key_type {
        GROUP_KEY => find_groups(cx, &keys).await,
        _ => vec![failed(&unsupported(key_type)); keys.len()],
    };
    let found = found.into_iter().zip(keys);
    // Copied, because a slice would keep the request's frame alive.
    let named = |(it, key): (Coordinator, StrBytes)| it.with_key(key.to_string().into());
    found.map(named).collect()
}

async fn find_groups(cx: &Context, keys: &[StrBytes]) -> Vec<Coordinator> {
    let names: Vec<&str> = keys.iter().map(StrBytes::as_str).collect();
    let nodes = cx.client().group_coordinators(&names).await;
    let brokers = brokers(cx).unwrap_or_default();
    let coordinator = |node: Result<NodeId, GroupError>| match node.map(|id| live(&brokers, id)) {
        Ok(Some(broker)) => Coordinator::default()
            .with_error_message(None)
            .with_node_id(broker_id(broker.listed_as))
            .with_host(broker.host.clone())
            .with_port(broker.port),
        Ok(None) => {
            let why = "the group's coordinator is down; try again";
            failed(&KafkaError::new(
                ResponseError::CoordinatorNotAvailable,
                why,
            ))
        }
        Err(error) => failed(&KafkaError::new(group_code(&error), error)),
    };
    nodes.into_iter().map(coordinator).collect()
}

fn unsupported(key_type: i8) -> KafkaError {
    match key_type {
        TRANSACTION_KEY => KafkaError::new(
            ResponseError::ClusterAuthorizationFailed,
            "Hark does not support transactions; remove transactional.id from the client's settings",
        ),
        _ => KafkaError::new(
            ResponseError::InvalidRequest,
            "Hark has coordinators only for consumer groups, and does not support share groups",
        ),
    }
}

fn failed(error: &KafkaError) -> Coordinator {
    Coordinator::default()
        .with_error_code(error.code.code())
        .with_error_message(Some(error.message.clone()))
        .with_node_id(BrokerId(-1))
        .with_port(-1)
}
