//! Waits for a local cluster to form: all nodes see each other, and the Raft voters are chosen.

use std::time::{Duration, Instant};

use harness::{formation_obstacle, was_removed};
use http_api::{ClusterAnswer, StatusAnswer};
use model::NodeId;
use sorted::SortedMap;
use terminal::exit::{Failure, Outcome};
use terminal::output::note;

use super::cluster::{LocalCluster, LocalNode};
use super::show::{POLL_INTERVAL, ended, fetch_statuses};

/// Waits until every node sees all nodes alive, a controller, and the full number of voters.
pub async fn wait(cluster: &mut LocalCluster, timeout: Duration) -> Outcome {
    let begun = Instant::now();
    loop {
        let statuses = fetch_statuses(cluster).await;
        if let Some(id) = removed(cluster, &statuses) {
            note(&format!(
                "hark: node {id} was removed from the cluster, and is left out"
            ));
            cluster.mark_removed(id)?;
            continue;
        }

        let Some(obstacle) = obstacle(&statuses, cluster.nodes().count()) else {
            return Ok(());
        };
        if let Some(node) = cluster.nodes().find(|node| !node.is_running()) {
            // A node also exits if it was removed from the cluster. So report the exit as a failure only if a running
            // node sees a controller and a majority, and would therefore know of a removal, or if no node is running.
            let is_known = statuses.values().any(|it| is_current(&it.cluster));
            if is_known || !cluster.nodes().any(LocalNode::is_running) {
                return Err(ended(cluster, node));
            }
        }

        let first = cluster.nodes().next().map_or(NodeId(0), LocalNode::id);
        if begun.elapsed() >= timeout {
            return Err(Failure::timeout(format!(
                "the cluster has not formed within {timeout:?}: {obstacle}; look with `{}` and `{}`",
                cluster.command("status"),
                cluster.command(&format!("logs {}", first.argument()))
            )));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn removed(cluster: &LocalCluster, statuses: &SortedMap<u16, StatusAnswer>) -> Option<NodeId> {
    let mut ended = cluster.nodes().filter(|node| !node.is_running());
    let is_removed = |id: NodeId| {
        let mut clusters = statuses.values().map(|status| &status.cluster);
        clusters.any(|cluster| is_current(cluster) && was_removed(id, cluster))
    };
    ended.find(|node| is_removed(node.id())).map(LocalNode::id)
}

const fn is_current(cluster: &ClusterAnswer) -> bool {
    cluster.controller.is_some() && cluster.has_majority
}

/// Describes what keeps a cluster of `all` nodes from being formed, or returns `None` if it is.
fn obstacle(statuses: &SortedMap<u16, StatusAnswer>, all: usize) -> Option<String> {
    if statuses.len() < all {
        return Some(format!("{} of {all} nodes answer", statuses.len()));
    }
    statuses
        .values()
        .find_map(|it| formation_obstacle(&it.cluster, all))
}
