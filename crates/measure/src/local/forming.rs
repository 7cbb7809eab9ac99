//! When a local cluster has formed: all nodes see each other, and the loss of one is borne.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use door_http::dto::{ClusterAnswer, StatusAnswer};
use model::NodeId;
use model::limits::voters_among;
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::note;

use super::roster::{LocalNode, Roster};
use super::show::{LOOK, ask_all, ended};

/// Waits until every node sees all of them alive under one controller, and as many vote as should.
pub(crate) async fn wait(roster: &mut Roster, patience: Duration) -> Outcome {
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

/// The id of a removed node is never free again; that of one that has not joined yet is.
fn was_removed(id: NodeId, cluster: &ClusterAnswer) -> bool {
    let is_member = cluster.nodes.iter().any(|node| node.id == id.0);
    !is_member && cluster.free_id.is_none_or(|free| free > id.0)
}

/// What a cluster of this many nodes still lacks, by what they answered; nothing once it has formed.
fn lack(statuses: &BTreeMap<u16, StatusAnswer>, all: usize) -> Option<String> {
    if statuses.len() < all {
        return Some(format!("{} of {all} nodes answer", statuses.len()));
    }
    statuses
        .iter()
        .find_map(|(id, status)| lack_seen(*id, &status.cluster, all))
}

fn lack_seen(id: u16, cluster: &ClusterAnswer, all: usize) -> Option<String> {
    let count = |is: fn(&door_http::dto::NodeAnswer) -> bool| {
        cluster.nodes.iter().filter(|node| is(node)).count()
    };
    let alive = count(|node| node.liveness == "alive");
    // Nodes that were added by hand are no part of the local cluster.
    if alive < all {
        return Some(format!("node {id} sees {alive} of {all} nodes alive"));
    }
    if cluster.controller.is_none() {
        return Some(format!("node {id} knows no controller"));
    }
    // A node that drains, or is fenced, gets no vote.
    let fit = count(|node| node.liveness == "alive" && node.state == "active" && !node.fenced);
    let (voters, wanted) = (count(|node| node.role == "voter"), voters_among(fit));
    if voters < wanted {
        return Some(format!("{voters} of {wanted} voters are chosen"));
    }
    cluster
        .voters_changing
        .then(|| "a change of the voters is under way".to_owned())
}

#[cfg(test)]
mod tests {
    use door_http::dto::NodeAnswer;

    use super::*;

    fn node(id: u16, role: &'static str) -> NodeAnswer {
        NodeAnswer {
            id,
            corner: String::new(),
            liveness: "alive".into(),
            since: 0,
            round_trip_us: None,
            version: None,
            health: None,
            disk: None,
            controller: id == 0,
            role: role.into(),
            state: "active".into(),
            fenced: false,
            neighbours: Vec::new(),
            peer: String::new(),
            http: String::new(),
            rack: None,
            slot: 0,
            incarnation: 1,
        }
    }

    fn cluster(roles: [&'static str; 3]) -> ClusterAnswer {
        ClusterAnswer {
            id: 0,
            cluster: None,
            controller: Some(0),
            term: 1,
            revision: 1,
            free_id: None,
            voters_changing: false,
            has_majority: true,
            silent_voters: Vec::new(),
            nodes: (0..).zip(roles).map(|(id, role)| node(id, role)).collect(),
        }
    }

    #[test]
    fn a_cluster_has_formed_when_it_bears_a_loss() {
        let voting = || cluster(["voter"; 3]);
        let lack = |cluster: ClusterAnswer| lack_seen(0, &cluster, 3);
        assert_eq!(lack(voting()), None);
        let first_alone = cluster(["voter", "learner", "learner"]);
        assert_eq!(
            lack(first_alone.clone()).as_deref(),
            Some("1 of 3 voters are chosen")
        );
        let changing = ClusterAnswer {
            voters_changing: true,
            ..voting()
        };
        assert!(lack(changing).unwrap().contains("under way"));
        let leaderless = ClusterAnswer {
            controller: None,
            ..voting()
        };
        assert!(lack(leaderless).unwrap().contains("no controller"));
        // One vote is all that two nodes have when the third drains.
        let mut draining = first_alone;
        draining.nodes[2].state = "draining".into();
        assert_eq!(lack(draining), None);
        // A node that was removed, one that never came, and one more than the local cluster has.
        let two = ClusterAnswer {
            free_id: Some(5),
            ..voting()
        };
        assert!(was_removed(NodeId(3), &two) && !was_removed(NodeId(1), &two));
        assert!(!was_removed(NodeId(5), &two));
        assert_eq!(lack_seen(0, &two, 2), None);
        let mut down = voting();
        down.nodes[1].liveness = "down".into();
        assert!(lack(down).unwrap().contains("2 of 3 nodes alive"));
    }
}
