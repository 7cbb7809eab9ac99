//! When a local cluster has formed: all nodes see each other, and the loss of one is borne.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use harness::{lacks, was_removed};
use http_api::{ClusterAnswer, StatusAnswer};
use model::NodeId;
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::note;

use super::roster::{LocalNode, Roster};
use super::show::{LOOK, ask_all, ended};

/// Waits until every node sees all of them alive under one controller, and as many vote as should.
pub async fn wait(roster: &mut Roster, patience: Duration) -> Outcome {
    let begun = Instant::now();
    loop {
        let statuses = ask_all(roster).await;
        if let Some(id) = removed(roster, &statuses) {
            note(&format!(
                "hark: node {id} was removed from the cluster, and is left out"
            ));
            roster.leave_out(id)?;
            continue;
        }
        let Some(lack) = lack(&statuses, roster.nodes().count()) else {
            return Ok(());
        };
        if let Some(node) = roster.nodes().find(|node| !node.is_running()) {
            // The others may say in a moment that it is no member any more.
            let is_known = statuses.values().any(|it| can_tell(&it.cluster));
            if is_known || !roster.nodes().any(LocalNode::is_running) {
                return Err(ended(roster, node));
            }
        }
        let first = roster.nodes().next().map_or(NodeId(0), LocalNode::id);
        if begun.elapsed() >= patience {
            return Err(Failure::new(
                Exit::Timeout,
                format!(
                    "the cluster has not formed within {patience:?}: {lack}; look with `{}` and `{}`",
                    roster.command("status"),
                    roster.command(&format!("logs {}", first.argument()))
                ),
            ));
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// A node that has ended because it is no member any more.
fn removed(roster: &Roster, statuses: &BTreeMap<u16, StatusAnswer>) -> Option<NodeId> {
    let mut ended = roster.nodes().filter(|node| !node.is_running());
    let is_removed = |id: NodeId| {
        let mut clusters = statuses.values().map(|status| &status.cluster);
        clusters.any(|cluster| can_tell(cluster) && was_removed(id, cluster))
    };
    ended.find(|node| is_removed(node.id())).map(LocalNode::id)
}

/// Whether a node knows who belongs to the cluster now.
const fn can_tell(cluster: &ClusterAnswer) -> bool {
    cluster.controller.is_some() && cluster.has_majority
}

/// What a cluster of this many nodes still lacks, by what they answered; nothing once it has formed.
fn lack(statuses: &BTreeMap<u16, StatusAnswer>, all: usize) -> Option<String> {
    if statuses.len() < all {
        return Some(format!("{} of {all} nodes answer", statuses.len()));
    }
    statuses.values().find_map(|it| lacks(&it.cluster, all))
}
