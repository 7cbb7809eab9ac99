//! ListConfigResources, version 1. It lists the brokers, and the topics and groups that the client may describe. Hark
//! has no loggers or client metrics.

use broker::{ListKind, Operation, Resource};
use door_kafka::brokers::brokers;
use door_kafka::session::Context;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_config_resources_response::ConfigResource;
use kafka_protocol::messages::{ListConfigResourcesRequest, ListConfigResourcesResponse};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const GROUP: i8 = 32;
/// The valid resource types, including broker loggers (8) and client metrics (16).
const TYPES: [i8; 5] = [TOPIC, BROKER, 8, 16, GROUP];

pub(super) async fn handle(
    cx: &Context,
    request: ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    let response = ListConfigResourcesResponse::default();
    match list(cx, &request.resource_types).await {
        Ok(resources) => response.with_config_resources(resources),
        Err(code) => response.with_error_code(code.code()),
    }
}

async fn list(cx: &Context, types: &[i8]) -> Result<Vec<ConfigResource>, ResponseError> {
    let client = cx.client();
    let allowed = client.check(Operation::DescribeConfigs, Resource::Cluster);
    allowed.map_err(|_| ResponseError::ClusterAuthorizationFailed)?;
    if !types.iter().all(|it| TYPES.contains(it)) {
        return Err(ResponseError::UnsupportedVersion);
    }

    let is_wanted = |kind: i8| types.is_empty() || types.contains(&kind);
    let mut all = Vec::new();
    if is_wanted(BROKER) {
        let live = brokers(cx)
            .unwrap_or_default()
            .into_iter()
            .filter(|it| !it.is_fenced);
        all.extend(live.map(|it| (BROKER, it.id.0.to_string())));
    }
    if is_wanted(TOPIC) {
        all.extend(
            client
                .topic_names()
                .iter()
                .map(|it| (TOPIC, it.to_string())),
        );
    }
    if is_wanted(GROUP) {
        let _memory = client.reserve_list(ListKind::Groups).await;
        all.extend(
            client
                .groups()
                .await
                .groups
                .into_iter()
                .map(|it| (GROUP, it.name)),
        );
    }

    let resources = all.into_iter().map(|(kind, name)| {
        ConfigResource::default()
            .with_resource_type(kind)
            .with_resource_name(name.into())
    });
    Ok(resources.collect())
}
