//! Text and JSON output of `hark node recover`.

use std::path::Path;

use catalog::RaftId;
use control::StoppedNode;
use model::{ClusterId, NodeId};
use serde::Serialize;
use terminal::output::Table;
use terminal::text::{ID_DIGITS_MIN, counted, yes_or_no};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RecoveryAction {
    /// Restart the cluster with this node as the only voter.
    Recover,
    /// Join the cluster that was recovered from another node.
    Rejoin(ClusterId),
    /// Join the cluster that was restored from a backup, as a new edge node.
    JoinRestored(ClusterId),
}

/// A surviving node's view of its cluster.
#[derive(Debug, Serialize)]
pub(super) struct RecoveryReport {
    id: u16,
    data: String,
    cluster: String,
    /// `None` if the node's Raft log is empty.
    last_entry: Option<EntryReport>,
    /// The highest Raft log index known to be committed.
    agreed: Option<u64>,
    revision: u64,
    topics: usize,
    nodes: Vec<NodeReport>,
    /// The new cluster id, or `None` in a dry run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) becomes: Option<String>,
}

/// The id of the last Raft log entry. Compare the fields in order: the greater id has the more recent log.
#[derive(Debug, Serialize)]
struct EntryReport {
    term: u64,
    leader: u16,
    position: u64,
}

#[derive(Debug, Serialize)]
struct NodeReport {
    id: u16,
    votes: bool,
    partitions: usize,
    peer: String,
    http: String,
}

impl RecoveryReport {
    pub(super) fn of(data: &Path, survivor: &StoppedNode) -> Self {
        let member = survivor.member();
        let catalog = survivor.catalog();
        let votes = |id: RaftId| survivor.voters().contains(&id);
        let nodes = catalog.nodes().map(|node| NodeReport {
            id: node.id.0,
            votes: votes(node.raft_id()),
            partitions: catalog.load(node.id).leads,
            peer: node.addresses.peer.clone(),
            http: node.addresses.http.clone(),
        });

        Self {
            id: member.raft_id.node().0,
            data: data.display().to_string(),
            cluster: member.cluster.to_string(),
            last_entry: survivor.last_entry().map(|last| EntryReport {
                term: last.term,
                leader: last.leader.node().0,
                position: last.position,
            }),
            agreed: survivor.agreed(),
            revision: catalog.revision(),
            topics: catalog.topics().filter(|it| !it.name.is_internal()).count(),
            nodes: nodes.collect(),
            becomes: None,
        }
    }

    pub(super) fn text(&self, action: RecoveryAction) -> String {
        let about = self.summary_table().text();
        let nodes = self.nodes_table().text();
        let loss = match action {
            RecoveryAction::Recover => RECOVER_LOSS,
            RecoveryAction::Rejoin(_) => REJOIN_LOSS,
            RecoveryAction::JoinRestored(_) => JOIN_RESTORED_LOSS,
        };
        format!("{about}\n\n{nodes}\n\n{loss}")
    }

    fn summary_table(&self) -> Table {
        let id = NodeId(self.id);
        let name = format!("{id} ({})", id.binary(ID_DIGITS_MIN));
        let last = match &self.last_entry {
            Some(it) => format!(
                "term {}, leader {}, position {}",
                it.term, it.leader, it.position
            ),
            None => "none".to_owned(),
        };
        let agreed = match self.agreed {
            Some(agreed) => format!("up to position {agreed} at least"),
            None => "nothing, as far as this node knows".to_owned(),
        };
        let topics = counted(self.topics as u64, "topic");
        let mut table = Table::new(&["NODE", &name]);
        table.row(["data", &self.data]);
        table.row(["cluster", &self.cluster]);
        table.row(["last entry", &last]);
        table.row(["agreed on", &agreed]);
        table.row(["catalog", &format!("revision {}, {topics}", self.revision)]);
        table
    }

    fn nodes_table(&self) -> Table {
        let mut table = Table::new(&["ID", "VOTES", "PARTITIONS", "HTTP", "PEER"]);
        for node in &self.nodes {
            table.row([
                node.id.to_string(),
                yes_or_no(node.votes).to_owned(),
                node.partitions.to_string(),
                node.http.clone(),
                node.peer.clone(),
            ]);
        }
        table
    }

    /// Returns the operator's next steps, after a dry run or after the change.
    pub(super) fn next_steps(&self, action: RecoveryAction) -> String {
        match (&self.becomes, action) {
            (None, RecoveryAction::Recover) => RECOVER_STEPS.to_owned(),
            (None, RecoveryAction::Rejoin(_) | RecoveryAction::JoinRestored(_)) => {
                "Nothing is changed yet. Repeat it with --yes.".to_owned()
            }
            (Some(_), RecoveryAction::Rejoin(_) | RecoveryAction::JoinRestored(_)) => {
                "Done. Start this node with `hark serve` as usual.".to_owned()
            }
            (Some(cluster), RecoveryAction::Recover) => format!(
                "Done. The cluster is {cluster} from now on, and this node its only voter.\n\
                 1. Start this node with `hark serve` as usual.\n\
                 2. Stop every other survivor, run this on it, and start it as usual:\n   \
                    hark node recover --rejoin {cluster} --yes --data DIR\n\
                 3. For each lost node run `hark node replace ID --lose-partitions --yes`, and start it with --id ID and\n   \
                    an empty directory; or `hark node remove ID --lose-partitions --yes`. Until then its partitions are unavailable.\n   \
                    Consumer groups that it coordinated start over: their committed offsets are lost with it."
            ),
        }
    }
}

const RECOVER_LOSS: &str = "\
A recovery makes this node the only voter. It is for a cluster that has lost a majority of its voters permanently.
What may be lost: committed changes that did not reach this node. Recently created topics may be missing,
deleted ones may be back, and settings, users and nodes may be as they were before. Records stay where they are:
each node keeps those of its partitions, and those of lost nodes are gone with them.";

const REJOIN_LOSS: &str = "\
This node replaces its catalog with that of the cluster. It keeps its id and its records;
those of a topic that the cluster does not know are kept, and not served. An edge node uploads them instead,
and all other gossip messages that the cluster has lost.";

const JOIN_RESTORED_LOSS: &str = "\
This edge node joins the restored cluster as a new node, so its next start needs the hubs. It then uploads the gossip
messages that the backup lacks, and keeps its subscriptions and delayed messages. Its groups and MQTT sessions continue
from the backup.";

const RECOVER_STEPS: &str = "\
Nothing is changed yet.
1. Stop all survivors, and run this command on each. Choose the one whose last entry has the highest term; of
   equal terms, the highest leader; of equal leaders, the highest position.
2. Repeat it there, and only there, with --yes. It says how the others rejoin.";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commands_for_lost_nodes_can_be_typed_as_they_stand() {
        let answer = RecoveryReport {
            id: 1,
            data: "d".to_owned(),
            cluster: "old".to_owned(),
            last_entry: None,
            agreed: None,
            revision: 1,
            topics: 0,
            nodes: Vec::new(),
            becomes: Some("new".to_owned()),
        };
        let steps = answer.next_steps(RecoveryAction::Recover);
        let page = include_str!("../../../../../../docs/recovery.md");
        for text in [steps.as_str(), page] {
            let given_up = text.matches("ID --lose-partitions").count();
            assert_eq!(given_up, 2, "{text}");
            let confirmed = text.matches("ID --lose-partitions --yes`").count();
            assert_eq!(confirmed, given_up, "{text}");
        }
    }
}
