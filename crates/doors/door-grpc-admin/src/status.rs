//! The `Status` method: the state of this node, and its view of the cluster.

use broker::NodeNames;
use broker::environment::NodeOverview;
use door::Door;
use door_grpc::error::GrpcError;
use door_grpc::fields;
use grpc_api::{Node, StatusRequest, StatusResponse};
use model::TopicName;

pub(crate) async fn status(door: &Door, _: StatusRequest) -> Result<StatusResponse, GrpcError> {
    let client = door.client();
    let monitor = door.client().describe_cluster()?;
    let status = client.visible_status(&monitor);
    let cluster = monitor.overview();
    let names = monitor.node_names();
    let nodes = cluster.nodes.into_iter().map(|it| node(it, &names));
    let texts = |topics: &[TopicName]| topics.iter().map(TopicName::to_string).collect();

    Ok(StatusResponse {
        node: door.name().to_owned(),
        id: fields::node(status.node),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        health: status.store.condition.as_str().to_owned(),
        waits_for: status.waits_for.unwrap_or_default(),
        login: client.login_mode().as_str().to_owned(),
        tls: door.tls_mode().to_owned(),
        warnings: door.warnings(),
        time: client.now().as_millis(),
        started: status.started.as_millis(),
        topics: status.topics as u64,
        partitions: status.partitions.all as u64,
        partitions_led: status.partitions.led as u64,
        partitions_lacking: status.partitions.lacking as u64,
        partitions_unavailable: status.partitions.unavailable as u64,
        connections: door.listener().connections(),
        cluster: cluster.cluster.map(|id| id.to_string()).unwrap_or_default(),
        controller: cluster.controller.map(fields::node),
        has_majority: cluster.has_majority,
        nodes: nodes.collect(),
        recent_reads: texts(&status.recent_reads),
        subscriptions: texts(&status.subscriptions),
    })
}

fn node(node: NodeOverview, names: &NodeNames) -> Node {
    Node {
        id: fields::node(node.id),
        name: names.of(node.id).unwrap_or_default().to_owned(),
        http: node.registered.addresses.http.clone(),
        liveness: node.liveness.as_str().to_owned(),
        role: node.role.as_str().to_owned(),
        state: node.registered.state.as_str().to_owned(),
        version: node.release.unwrap_or_default(),
        rack: node.registered.rack.clone().unwrap_or_default(),
    }
}
