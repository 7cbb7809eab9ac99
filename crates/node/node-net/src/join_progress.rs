//! Tracks the registration of this process in the cluster's catalog, and what the registration is waiting for.

use std::sync::Arc;

use catalog::RaftId;
use http_api::PeerAddress;
use model::NodeId;
use parking_lot::Mutex;
use sorted::SortedSet;
use tokio::sync::watch;

const REGISTRATION: &str = "its cluster to register this start";

/// The progress of this process's registration. Clones share the same state.
#[derive(Debug, Clone, Default)]
pub struct JoinProgress(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// The address at which other nodes must connect to this one. An edge node has none.
    address: Option<PeerAddress>,
    stage: watch::Sender<Stage>,
    round: Mutex<ProbeRound>,
}

#[derive(Debug, Default)]
pub struct ProbeRound {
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
    pub fn new(address: Option<PeerAddress>) -> Self {
        Self(Arc::new(Inner {
            address,
            ..Inner::default()
        }))
    }

    pub fn set_round(&self, round: ProbeRound) {
        *self.0.round.lock() = round;
    }

    pub fn has_duplicate(&self) -> bool {
        self.0.round.lock().duplicate.is_some()
    }

    /// Returns true if `node` responded in the latest round of probes. Always true after registration, when gossip
    /// takes over.
    pub(crate) fn has_responded(&self, node: NodeId) -> bool {
        *self.0.stage.borrow() == Stage::Registered || self.0.round.lock().members.contains(&node)
    }

    pub fn set_member(&self) {
        self.reach(Stage::Member);
    }

    pub fn set_registered(&self) {
        self.reach(Stage::Registered);
    }

    pub fn is_readable(&self) -> bool {
        *self.0.stage.borrow() >= Stage::Member
    }

    pub async fn wait_until_readable(&self) {
        let mut stages = self.0.stage.subscribe();
        // Cannot fail: `self` owns the sender.
        let _ = stages.wait_for(|stage| *stage >= Stage::Member).await;
    }

    pub fn has_majority(&self, me: NodeId, voters: &SortedSet<RaftId>) -> bool {
        let (alive, silent) = self.0.round.lock().split(me, voters);
        alive.len() > silent.len()
    }

    /// Describes what the registration is waiting for, or returns `None` once it is done.
    pub fn waits_for(&self, me: NodeId, voters: &SortedSet<RaftId>) -> Option<String> {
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
            return Some(if round.members.is_empty() {
                REGISTRATION.to_owned()
            } else {
                self.waits_for_peers()
            });
        }
        if let Some(reason) = &round.missed_recovery {
            return Some(format!("an operator: {reason}"));
        }
        let silent = Vec::from_iter(silent.into_iter().map(|id| format!("node {id}")));
        Some(format!("a majority of the voters: {}", silent.join(", ")))
    }

    /// Describes what a node is waiting for when it can already reach its cluster. The likely cause of the wait is that
    /// the cluster cannot reach the node.
    pub fn waits_for_peers(&self) -> String {
        match &self.0.address {
            Some(address) => format!(
                "{REGISTRATION}; if this lasts, check that other nodes reach {address} over TCP and UDP, or correct that \
                 address with --advertise"
            ),
            None => REGISTRATION.to_owned(),
        }
    }

    fn reach(&self, reached: Stage) {
        self.0.stage.send_if_modified(|stage| {
            let has_advanced = *stage < reached;
            *stage = reached.max(*stage);
            has_advanced
        });
    }
}
