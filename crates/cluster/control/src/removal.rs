//! Refuses to remove a voter, or to forget its disk, if the cluster would lose its quorum.

use std::collections::BTreeSet;

use catalog::{Command, RaftId, Refusal};
use model::NodeId;
use openraft::async_runtime::WatchReceiver;

use crate::control::{Inner, RaftNode};
use crate::status::answering;

impl Inner {
    /// Returns the reason why the leader must not propose `command`, if there is one.
    pub(crate) fn check_removal(&self, running: &RaftNode, command: &Command) -> Option<Refusal> {
        let (Command::RemoveNode { id, .. } | Command::ForgetDisk { id, .. }) = command.unguarded()
        else {
            return None;
        };
        self.is_needed(running, *id).then(|| {
            Refusal::Invalid(format!(
                "without the vote of node {id} the cluster has no majority; drain it first and \
                 wait until another node votes, or start the nodes that are down"
            ))
        })
    }

    /// Returns true if the voters other than `id` have no responsive majority. Node `id` itself does not count: a node
    /// that is removed, or whose disk is forgotten, is cut off immediately, so it could not vote for its own
    /// replacement.
    ///
    /// It does not matter whether node `id` is up. A command that is proposed without a quorum stays in the log, and
    /// would commit with that node's vote when it returns.
    fn is_needed(&self, running: &RaftNode, id: NodeId) -> bool {
        let catalog = self.views.catalog.borrow().clone();
        let is_last = catalog.nodes().count() <= 1;
        let Some(node) = catalog.node(id).filter(|_| !is_last) else {
            return false;
        };
        let given_up = node.raft_id();
        let metrics = running.raft.metrics().borrow_watched().clone();
        let answering = answering(&metrics, self.timings().election_max);
        // Do not count a voter that was removed earlier, although it may still respond and still be in the Raft
        // configuration.
        let is_current = |voter: RaftId| {
            let node = catalog.node(voter.node());
            node.is_some_and(|node| node.raft_id() == voter)
        };
        let stays = |voter: RaftId| {
            let answers = voter == running.me || answering.contains(&voter);
            voter != given_up && answers && is_current(voter)
        };
        let is_stuck_without = |voters: &BTreeSet<u64>| {
            let left = voters.iter().filter(|voter| stays(RaftId(**voter)));
            voters.contains(&given_up.0) && left.count() * 2 <= voters.len()
        };
        let sets = metrics.membership_config.membership().get_joint_config();
        sets.iter().any(is_stuck_without)
    }
}
