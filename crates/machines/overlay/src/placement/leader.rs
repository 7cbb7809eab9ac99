//! Chooses preferred leaders.

use alloc::vec::Vec;
use core::cmp::Reverse;

use model::NodeId;

use super::Candidate;
use super::share::EvenDivision;
use crate::hash;

/// Picks the preferred leader of one partition at a time, and tracks the resulting load.
#[derive(Debug)]
pub(super) struct LeaderPicker {
    nodes: Vec<LeaderLoad>,
    /// The even division of all leaderships in the cluster, including the existing ones.
    leads: EvenDivision,
    /// The even division of the leaderships that this picker assigns.
    given: EvenDivision,
}

#[derive(Debug, Clone, Copy)]
struct LeaderLoad {
    id: NodeId,
    leads: usize,
    given: usize,
    room: usize,
}

impl LeaderPicker {
    pub(super) fn new(candidates: &[Candidate<'_>], count: usize) -> Self {
        let nodes: Vec<_> = candidates.iter().map(LeaderLoad::from).collect();
        Self {
            leads: EvenDivision::new(nodes.iter().map(|node| node.leads), count),
            given: EvenDivision::new(nodes.iter().map(|_| 0), count),
            nodes,
        }
    }

    /// Returns the candidate index of the next partition's leader, or `None` if no node has room.
    pub(super) fn next(&mut self, key: u64) -> Option<usize> {
        let leads = self.leads;
        let given = self.given;
        let nodes = self.nodes.iter_mut().enumerate();
        let with_room = nodes.filter(|(_, node)| node.room > 0);
        let (at, leader) = with_room.min_by_key(|(_, node)| {
            (
                given.excess(node.given),
                leads.excess(node.leads),
                Reverse(hash::affinity(key, node.id)),
            )
        })?;
        self.leads.give(leader.leads);
        self.given.give(leader.given);
        leader.leads += 1;
        leader.given += 1;
        leader.room -= 1;
        Some(at)
    }
}

impl From<&Candidate<'_>> for LeaderLoad {
    fn from(candidate: &Candidate<'_>) -> Self {
        Self {
            id: candidate.member.id,
            leads: candidate.leads,
            given: 0,
            room: candidate.room,
        }
    }
}
