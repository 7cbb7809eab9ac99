//! Validates a manual replica assignment. The assignment decides only the initial placement of the partitions; the
//! balancer may move them later.

use std::collections::HashSet;

use door_kafka::error::KafkaError;
use door_kafka::session::Context;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::BrokerId;
use model::NodeId;

/// Converts the broker ids of each partition to node ids. Fails unless each partition has exactly `replicas` distinct
/// live nodes.
pub(crate) fn parse<'a>(
    cx: &Context,
    partitions: impl Iterator<Item = &'a Vec<BrokerId>>,
    replicas: usize,
) -> Result<Vec<Vec<NodeId>>, KafkaError> {
    let nodes = cx.client().node_routes()?.nodes.into_iter();
    let live: HashSet<NodeId> = nodes.filter(|it| !it.is_fenced).map(|it| it.id).collect();
    let node = |id: &BrokerId| {
        let node = u16::try_from(id.0).ok().map(NodeId);
        let node = node.filter(|it| live.contains(it));
        node.ok_or_else(|| invalid(format!("broker {} does not exist or is down", id.0)))
    };
    let partition = |ids: &Vec<BrokerId>| {
        if ids.is_empty() || ids.len() != replicas {
            return Err(invalid(
                "all partitions need the same number of replicas, and at least one",
            ));
        }
        let nodes: Vec<NodeId> = ids.iter().map(node).collect::<Result<_, _>>()?;
        if HashSet::<NodeId>::from_iter(nodes.iter().copied()).len() == nodes.len() {
            Ok(nodes)
        } else {
            Err(invalid("a partition names a broker twice"))
        }
    };
    partitions.map(partition).collect()
}

pub(crate) fn invalid(why: impl ToString) -> KafkaError {
    KafkaError::new(ResponseError::InvalidReplicaAssignment, why)
}
