//! Decides whether a majority of the Raft voters is reachable. Without one, the catalog cannot change.

use control::Status;
use model::NodeId;
use sorted::SortedSet;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumMonitor {
    pub silent: Vec<NodeId>,
    pub answers: bool,
}

impl QuorumMonitor {
    /// Evaluates the voters in `status`. `is_led` is true if this node hears from a controller. If it is false, only
    /// the controller itself reports a majority, regardless of `is_silent`.
    pub fn of(status: &Status, is_led: bool, is_silent: impl Fn(NodeId) -> bool) -> Self {
        let voters: SortedSet<NodeId> = status.voters.iter().map(|voter| voter.node()).collect();
        let all = voters.len();
        let silent: Vec<NodeId> = voters.into_iter().filter(|id| is_silent(*id)).collect();
        // If this node is the controller, the voters' Raft acknowledgements already prove a majority.
        let decides = status.controller.is_some() && status.controller == status.me;
        Self {
            answers: decides || all == 0 || (is_led && 2 * silent.len() < all),
            silent,
        }
    }
}

/// The message for an edge node that reaches too few hubs. This is a normal condition, not a fault.
pub const AWAY: &str = "this edge node is away from its cluster. It serves gossip topics, and sends their messages when it is connected again";

/// The advice for a cluster of two hubs, of which only one votes.
pub const PAIR_ADVICE: &str = "To survive the failure of either of two nodes, add a third one, or use gossip mode: \
    --default-mode gossip on both for new topics, and `hark topic mode TOPIC gossip` while both run for existing ones";

/// Describes a lost majority: the silent voters, the operations that still work, and how to recover.
pub fn lost(silent: &[NodeId]) -> String {
    let down = match silent {
        [] => "this node hears too few of them, or its own disk hangs".to_owned(),
        [one] => format!("node {one} is down"),
        [others @ .., last] => {
            let others: Vec<String> = others.iter().map(ToString::to_string).collect();
            format!("nodes {} and {last} are down", others.join(", "))
        }
    };
    format!(
        "no majority of the voters answers: {down}. Nodes that run still serve readers. They take messages for \
         partitions of which all in-sync copies are up, and for gossip topics. If the others are lost \
         permanently, see `hark node recover`. Topics and nodes cannot be changed until a majority answers"
    )
}
