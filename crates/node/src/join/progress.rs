//! Tracks how far this boot has come with its registration, and what it is waiting for.

use std::sync::Arc;

use catalog::RaftId;
use model::NodeId;
use parking_lot::Mutex;
use sorted::SortedSet;
use tokio::sync::watch;

use crate::PeerAddress;

/// Clones share the same state.
#[derive(Debug, Clone, Default)]
pub(crate) struct JoinProgress(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    stage: watch::Sender<Stage>,
    round: Mutex<ProbeRound>,
}

#[derive(Debug, Default)]
pub(crate) struct ProbeRound {
    pub members: SortedSet<NodeId>,
    /// The address of another process with the same storage id that is not known to be registered.
    pub duplicate: Option<PeerAddress>,
    /// Instructions for the operator, if the cluster was recovered without this node.
    pub missed_recovery: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
enum Stage {
    /// Membership is unconfirmed: the node is new, or may still be rejected.
    #[default]
    Joining,
    /// The node was a member when it last stopped, and no responding peer disputes that. Readers may be served.
    Member,
    Registered,
}

impl ProbeRound {
    /// Splits the voters into those that responded, including `me`, and the silent ones.
    fn split(&self, me: NodeId, voters: &SortedSet<RaftId>) -> (Vec<NodeId>, Vec<NodeId>) {
        let voters: SortedSet<NodeId> = voters.iter().map(|voter| voter.node()).collect();
        let has_responded = |node: &NodeId| *node == me || self.members.contains(node);
        voters.into_iter().partition(has_responded)
    }
}

impl JoinProgress {
    pub(crate) fn set_round(&self, round: ProbeRound) {
        *self.0.round.lock() = round;
    }

    pub(crate) fn has_duplicate(&self) -> bool {
        self.0.round.lock().duplicate.is_some()
    }

    /// Returns true if `node` responded in the latest round. Always true after registration, when gossip takes over.
    pub(crate) fn has_responded(&self, node: NodeId) -> bool {
        *self.0.stage.borrow() == Stage::Registered || self.0.round.lock().members.contains(&node)
    }

    pub(crate) fn set_member(&self) {
        self.reach(Stage::Member);
    }

    pub(crate) fn set_registered(&self) {
        self.reach(Stage::Registered);
    }

    pub(crate) fn is_readable(&self) -> bool {
        *self.0.stage.borrow() >= Stage::Member
    }

    pub(crate) async fn wait_until_readable(&self) {
        let mut stages = self.0.stage.subscribe();
        // Cannot fail: `self` owns the sender.
        let _ = stages.wait_for(|stage| *stage >= Stage::Member).await;
    }

    pub(crate) fn has_majority(&self, me: NodeId, voters: &SortedSet<RaftId>) -> bool {
        let (alive, silent) = self.0.round.lock().split(me, voters);
        alive.len() > silent.len()
    }

    /// Describes what the registration is waiting for, or returns `None` once it is done.
    pub(crate) fn waits_for(&self, me: NodeId, voters: &SortedSet<RaftId>) -> Option<String> {
        if *self.0.stage.borrow() == Stage::Registered {
            return None;
        }
        let round = self.0.round.lock();
        if let Some(duplicate) = &round.duplicate {
            return Some(format!(
                "the process at {duplicate} to end, which has the same data directory or a copy of it"
            ));
        }
        let (alive, silent) = round.split(me, voters);
        if alive.len() > silent.len() {
            return Some("its cluster to register this start".to_owned());
        }
        if let Some(reason) = &round.missed_recovery {
            return Some(format!("an operator: {reason}"));
        }
        let silent = Vec::from_iter(silent.into_iter().map(|id| format!("node {id}")));
        Some(format!("a majority of the voters: {}", silent.join(", ")))
    }

    fn reach(&self, reached: Stage) {
        self.0.stage.send_if_modified(|stage| {
            let has_advanced = *stage < reached;
            *stage = reached.max(*stage);
            has_advanced
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round(members: &[u16]) -> ProbeRound {
        ProbeRound {
            members: members.iter().copied().map(NodeId).collect(),
            ..ProbeRound::default()
        }
    }

    #[tokio::test]
    async fn a_joining_node_says_what_it_waits_for() {
        let voters: SortedSet<RaftId> = [1, 3, 5].map(|id| RaftId::new(NodeId(id), 0)).into();
        let progress = JoinProgress::default();
        let waits = || progress.waits_for(NodeId(1), &voters);
        let alone = Some("a majority of the voters: node 3, node 5");
        assert_eq!(waits().as_deref(), alone);
        progress.set_round(round(&[9]));
        progress.set_member();
        progress.wait_until_readable().await;
        assert_eq!(waits().as_deref(), alone);
        progress.set_round(round(&[5]));
        assert_eq!(
            waits().as_deref(),
            Some("its cluster to register this start")
        );
        progress.set_round(ProbeRound {
            missed_recovery: Some("rejoin".to_owned()),
            ..round(&[])
        });
        assert_eq!(waits().as_deref(), Some("an operator: rejoin"));
        progress.set_round(ProbeRound {
            duplicate: "10.0.0.1:7946".parse().ok(),
            ..round(&[3, 5])
        });
        let names_it = waits().is_some_and(|what| what.contains("the process at 10.0.0.1:7946"));
        assert!(progress.has_duplicate() && names_it);
        progress.set_registered();
        assert_eq!(waits(), None);
        progress.set_round(round(&[]));
        assert_eq!(waits(), None, "registration is permanent");
    }
}
