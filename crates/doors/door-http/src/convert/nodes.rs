//! Conversions for the ids and names of nodes.

use broker::Client;
use http_api::NodeNameMap;
use model::NodeId;

/// Returns the node names that are unique in the cluster.
pub fn node_names(client: &Client) -> NodeNameMap {
    let names = client.node_names().unambiguous().into_iter();
    let mut map = NodeNameMap::default();
    map.0.extend(names.map(|(node, name)| (node.0, name)));
    map
}

pub fn numbers(nodes: &[NodeId]) -> Vec<u16> {
    nodes.iter().map(|node| node.0).collect()
}
