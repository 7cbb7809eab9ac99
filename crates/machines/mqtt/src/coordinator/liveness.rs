//! Detects connections that have ended without a disconnect request, mainly those of a dead node.
//!
//! A *round* is a check that runs every [`ROUND_INTERVAL`]. A node's silence is counted in rounds rather than in
//! elapsed time, so that a stall of the coordinator itself does not mark a whole device fleet as offline.

use alloc::vec::Vec;
use core::time::Duration;

use model::{NodeId, Timestamp, mix};
use sorted::{SortedMap, SortedSet};

use super::{Coordinator, Disconnection, Reply};
use crate::NodeRun;

pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
pub const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// The number of silent rounds after which a node that seems down, or has restarted, loses its connections.
const ROUNDS_IF_DOWN: u32 = 10;
/// The number of silent rounds after which a node that seems up loses its connections. It is higher, because a slow
/// network may delay the node's heartbeats.
const ROUNDS_IF_UP: u32 = 60;

#[derive(Debug)]
pub(super) struct LivenessTracker {
    own: NodeRun,
    silent_rounds: SortedMap<NodeRun, u32>,
    /// For each node, the [`NodeRun::boot`] in its latest request, and the time of that request. Another value than a
    /// connection's shows that the node has restarted.
    boots: SortedMap<NodeId, (u64, Timestamp)>,
}

/// Returns an order-independent digest of a node's connection numbers.
pub fn digest(numbers: impl Iterator<Item = u64>) -> u64 {
    numbers.fold(0, |sum, number| sum.wrapping_add(mix(!number)))
}

impl LivenessTracker {
    pub(super) const fn new(own: NodeRun) -> Self {
        Self {
            own,
            silent_rounds: SortedMap::new(),
            boots: SortedMap::new(),
        }
    }

    pub(super) const fn own(&self) -> NodeRun {
        self.own
    }

    pub(super) fn hear(&mut self, owner: NodeRun, time: Timestamp) {
        self.silent_rounds.remove(&owner);
        self.boots.insert(owner.node, (owner.boot, time));
    }

    pub(super) fn last_heard(&self, owner: NodeRun) -> Option<Timestamp> {
        let heard = self.boots.get(&owner.node);
        heard.filter(|it| it.0 == owner.boot).map(|it| it.1)
    }

    /// Counts one more silent round for a node, and returns true if its connections now count as lost.
    fn is_lost(&mut self, owner: NodeRun, down: &[NodeId]) -> bool {
        let has_restarted = self
            .boots
            .get(&owner.node)
            .is_some_and(|it| it.0 != owner.boot);
        let rounds = self.silent_rounds.entry(owner).or_default();
        *rounds += 1;
        if has_restarted || down.contains(&owner.node) {
            *rounds > ROUNDS_IF_DOWN
        } else {
            *rounds > ROUNDS_IF_UP
        }
    }
}

impl Coordinator {
    pub(super) fn on_heartbeat(&mut self, owner: NodeRun, theirs: u64) -> Reply {
        self.liveness.hear(owner, self.time);
        let numbers = self.table.connections_of(owner).map(|(number, _)| *number);
        Reply::Verdict(digest(numbers) == theirs)
    }

    pub(super) fn reconcile(&mut self, owner: NodeRun, below: u64, open: Vec<u64>) -> Reply {
        let mut unknown = SortedSet::from_iter(open);
        let mut closed = Vec::new();
        for (number, client) in self.table.connections_of(owner) {
            if !unknown.remove(number) && *number < below {
                closed.push(client.clone());
            }
        }
        closed
            .iter()
            .for_each(|it| self.go_offline(it, Disconnection::default()));
        Reply::Unknown(unknown.into_iter().collect())
    }

    pub(super) fn on_round(&mut self, down: &[NodeId]) {
        let owners = Vec::from_iter(self.table.owners().filter(|it| *it != self.liveness.own));
        self.liveness
            .silent_rounds
            .retain(|it, _| owners.contains(it));
        for owner in owners {
            if self.liveness.is_lost(owner, down) {
                self.lose_owner(owner);
            }
        }
    }

    pub(super) fn lose_owner(&mut self, owner: NodeRun) {
        self.reconcile(owner, u64::MAX, Vec::new());
    }
}
