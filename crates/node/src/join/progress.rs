//! How far this process has come with its cluster, and whom it waits for.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::RaftId;
use model::NodeId;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::PeerAddress;

/// Node ids are shown in binary with at least this many digits, as in `hark node list`.
const ID_DIGITS_MIN: usize = 3;

/// How far this process has come with its cluster. Clones are the same.
#[derive(Debug, Clone, Default)]
pub(crate) struct Progress(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    stage: watch::Sender<Stage>,
    heard: Mutex<Heard>,
}

/// Who answered when all were last asked.
#[derive(Debug, Default)]
pub(crate) struct Heard {
    /// The members.
    pub members: BTreeSet<NodeId>,
    /// Where another process answered that has the same data directory, and is not registered either, as
    /// far as is known.
    pub duplicate: Option<PeerAddress>,
    /// What to do, when one answered whose cluster is this node's after a recovery.
    pub missed_recovery: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
enum Stage {
    /// It may be no member, or one that is not wanted.
    #[default]
    Joining,
    /// It was a member when it ended, and nobody who answers knows better.
    Member,
    /// The cluster has registered this start.
    Registered,
}

impl Heard {
    /// Returns the voters that answered, including `me`, and the others.
    fn split(&self, me: NodeId, voters: &BTreeSet<RaftId>) -> (Vec<NodeId>, Vec<NodeId>) {
        let voters: BTreeSet<NodeId> = voters.iter().map(|voter| voter.node()).collect();
        let is_heard = |node: &NodeId| *node == me || self.members.contains(node);
        voters.into_iter().partition(is_heard)
    }
}

impl Progress {
    /// Everybody was asked, and these answered.
    pub(crate) fn set_heard(&self, heard: Heard) {
        *self.0.heard.lock() = heard;
    }

    /// Whether another process that answered has the same data directory.
    pub(crate) fn has_duplicate(&self) -> bool {
        self.0.heard.lock().duplicate.is_some()
    }

    /// Whether a member answered when all were last asked; after the registration gossip knows better.
    pub(crate) fn has_heard(&self, node: NodeId) -> bool {
        *self.0.stage.borrow() == Stage::Registered || self.0.heard.lock().members.contains(&node)
    }

    /// This node was a member, and nobody who answered knows better.
    pub(crate) fn set_member(&self) {
        self.reach(Stage::Member);
    }

    /// The cluster has registered this start, and the data directory has it.
    pub(crate) fn set_registered(&self) {
        self.reach(Stage::Registered);
    }

    /// Returns whether clients may already be answered.
    pub(crate) fn is_readable(&self) -> bool {
        *self.0.stage.borrow() >= Stage::Member
    }

    /// Returns once clients may be answered with what is here.
    pub(crate) async fn may_be_read(&self) {
        let mut stages = self.0.stage.subscribe();
        // The sender lives as long as this.
        let _ = stages.wait_for(|stage| *stage >= Stage::Member).await;
    }

    /// Returns whether most voters answered when all were last asked.
    pub(crate) fn has_majority(&self, me: NodeId, voters: &BTreeSet<RaftId>) -> bool {
        let (alive, silent) = self.0.heard.lock().split(me, voters);
        alive.len() > silent.len()
    }

    /// What has to come before this start is registered; none once it is.
    pub(crate) fn waits_for(&self, me: NodeId, voters: &BTreeSet<RaftId>) -> Option<String> {
        if *self.0.stage.borrow() == Stage::Registered {
            return None;
        }
        let heard = self.0.heard.lock();
        if let Some(duplicate) = &heard.duplicate {
            return Some(format!(
                "the process at {duplicate} to end, which has the same data directory or a copy of it"
            ));
        }
        let (alive, silent) = heard.split(me, voters);
        if alive.len() > silent.len() {
            return Some("its cluster to register this start".to_owned());
        }
        if let Some(reason) = &heard.missed_recovery {
            return Some(format!("an operator: {reason}"));
        }
        let binary = |id: NodeId| id.binary(ID_DIGITS_MIN).to_string();
        let silent: Vec<String> = silent.into_iter().map(binary).collect();
        Some(format!("a majority of the voters: {}", silent.join(", ")))
    }

    fn reach(&self, reached: Stage) {
        self.0.stage.send_if_modified(|stage| {
            let is_news = *stage < reached;
            *stage = reached.max(*stage);
            is_news
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn heard(members: &[u16]) -> Heard {
        Heard {
            members: members.iter().copied().map(NodeId).collect(),
            ..Heard::default()
        }
    }

    #[tokio::test]
    async fn it_says_whom_it_waits_for() {
        let voters: BTreeSet<RaftId> = [1, 3, 5].map(|id| RaftId::new(NodeId(id), 0)).into();
        let progress = Progress::default();
        let waits = || progress.waits_for(NodeId(1), &voters);
        let alone = Some("a majority of the voters: 011, 101");
        assert_eq!(waits().as_deref(), alone);
        progress.set_heard(heard(&[9]));
        progress.set_member();
        progress.may_be_read().await;
        assert_eq!(waits().as_deref(), alone);
        progress.set_heard(heard(&[5]));
        assert_eq!(
            waits().as_deref(),
            Some("its cluster to register this start")
        );
        progress.set_heard(Heard {
            missed_recovery: Some("rejoin".to_owned()),
            ..heard(&[])
        });
        assert_eq!(waits().as_deref(), Some("an operator: rejoin"));
        progress.set_heard(Heard {
            duplicate: "10.0.0.1:7946".parse().ok(),
            ..heard(&[3, 5])
        });
        let names_it = waits().is_some_and(|what| what.contains("the process at 10.0.0.1:7946"));
        assert!(progress.has_duplicate() && names_it);
        progress.set_registered();
        assert_eq!(waits(), None);
        progress.set_heard(heard(&[]));
        assert_eq!(waits(), None, "there is no way back");
    }
}
