//! FindCoordinator, versions 0 to 5.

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
use crate::transactional::transaction_code;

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
    let nodes = match key_type {
        GROUP_KEY => find_groups(cx, &keys).await,
        TRANSACTION_KEY => keys.iter().map(|key| find_transaction(cx, key)).collect(),
        _ => {
            let why = "Hark has coordinators only for consumer groups and transactions";
            vec![Err(KafkaError::new(ResponseError::InvalidRequest, why)); keys.len()]
        }
    };

    let brokers = brokers(cx).unwrap_or_default();
    let coordinator = |node: Result<NodeId, KafkaError>| match node.map(|id| live(&brokers, id)) {
        Ok(Some(broker)) => Coordinator::default()
            .with_error_message(None)
            .with_node_id(broker_id(broker.listed_as))
            .with_host(broker.host.clone())
            .with_port(broker.port),
        Ok(None) => failed(&KafkaError::new(
            ResponseError::CoordinatorNotAvailable,
            "the coordinator is down; try again",
        )),
        Err(error) => failed(&error),
    };

    let found = nodes.into_iter().map(coordinator).zip(keys);
    // Copied, because a slice would keep the request's frame alive.
    let named = |(it, key): (Coordinator, StrBytes)| it.with_key(key.to_string().into());
    found.map(named).collect()
}

async fn find_groups(cx: &Context, keys: &[StrBytes]) -> Vec<Result<NodeId, KafkaError>> {
    let names: Vec<&str> = keys.iter().map(StrBytes::as_str).collect();
    let nodes = cx.client().group_coordinators(&names).await.into_iter();
    nodes
        .map(|node| node.map_err(|error| KafkaError::new(group_code(&error), error)))
        .collect()
}

fn find_transaction(cx: &Context, key: &str) -> Result<NodeId, KafkaError> {
    let id = crate::transactional::new_id(key)
        .map_err(|error| KafkaError::new(ResponseError::InvalidRequest, error))?;
    let node = cx.client().transaction_coordinator(&id);
    node.map_err(|error| KafkaError::new(transaction_code(&error, true), error))
}

fn failed(error: &KafkaError) -> Coordinator {
    Coordinator::default()
        .with_error_code(error.code.code())
        .with_error_message(Some(error.message.clone()))
        .with_node_id(BrokerId(-1))
        .with_port(-1)
}
