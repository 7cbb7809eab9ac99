//! Chooses preferred leaders.

use alloc::vec::Vec;
use core::cmp::Reverse;

use model::NodeId;

use super::Candidate;
use super::share::Shares;
use crate::hash;

/// Picks the preferred leader of one partition at a time, and tracks the resulting load.
#[derive(Debug)]
pub(super) struct Homes {
    nodes: Vec<Host>,
    /// The shares of all leaderships in the cluster.
    leads: Shares,
    /// The shares of the leaderships assigned by this picker.
    given: Shares,
}

#[derive(Debug, Clone, Copy)]
struct Host {
    id: NodeId,
    leads: usize,
    given: usize,
    room: usize,
}

impl Homes {
    /// Creates a picker for `count` partitions.
    pub(super) fn new(candidates: &[Candidate<'_>], homes: usize) -> Self {
        let nodes: Vec<_> = candidates.iter().map(Host::from).collect();
        Self {
            leads: Shares::new(nodes.iter().map(|node| node.leads), homes),
            given: Shares::new(nodes.iter().map(|_| 0), homes),
            nodes,
        }
    }

    /// Returns the candidate index of the next partition's leader, or `None` if no node has room.
    pub(super) fn next(&mut self, key: u64) -> Option<usize> {
        let (leads, given) = (self.leads, self.given);
        let nodes = self.nodes.iter_mut().enumerate();
        let with_room = nodes.filter(|(_, node)| node.room > 0);
        let (at, home) = with_room.min_by_key(|(_, node)| {
            (
                given.excess(node.given),
                leads.excess(node.leads),
                Reverse(hash::affinity(key, node.id)),
            )
        })?;
        self.leads.give(home.leads);
        self.given.give(home.given);
        home.leads += 1;
        home.given += 1;
        home.room -= 1;
        Some(at)
    }
}

impl From<&Candidate<'_>> for Host {
    fn from(candidate: &Candidate<'_>) -> Self {
        Self {
            id: candidate.member.id,
            leads: candidate.leads,
            given: 0,
            room: candidate.room,
        }
    }
}
