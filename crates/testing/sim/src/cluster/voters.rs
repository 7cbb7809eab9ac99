//! Checks the voters and the leader of a cluster that has converged.

use catalog::{Catalog, NodeState, RaftId};
use model::{NodeId, limits};
use sorted::{SortedMap, SortedSet};

use super::check::{B3, V2};
use crate::check::{Violation, ensure};

/// Checks that the voter set is complete (B3), and that the highest eligible voter leads (V2).
pub(super) fn check_voters_and_leader(
    catalog: &Catalog,
    serving: &SortedSet<NodeId>,
    voters: &SortedSet<RaftId>,
    leader: Option<RaftId>,
) -> Result<(), Violation> {
    let is_registered = |voter: &RaftId| catalog.nodes().any(|node| node.raft_id() == *voter);
    let unknown = voters.iter().find(|voter| !is_registered(voter));
    ensure(unknown.is_none(), B3, || {
        format!("{unknown:?} is a voter but not a registered node")
    })?;

    let active = catalog
        .nodes()
        .filter(|node| node.state == NodeState::Active);
    let eligible: Vec<NodeId> = active
        .map(|node| node.id)
        .filter(|id| serving.contains(id))
        .collect();
    let voting = voters.iter().map(|voter| voter.node());
    let voting = voting.filter(|id| eligible.contains(id));
    let live = voting.clone().count();
    let wanted = voters_wanted(catalog, &eligible);
    let is_complete = live >= wanted && voters.len() <= limits::VOTERS_MAX;
    ensure(is_complete, B3, || {
        format!("{live} of {eligible:?} vote, and {wanted} should: {voters:?}")
    })?;

    let leader = leader.map(RaftId::node);
    let highest = voting.max();
    ensure(leader == highest || highest.is_none(), V2, || {
        format!("{leader:?} leads, and {highest:?} should")
    })
}

/// Returns the number of voters that these nodes should have. At most three are required if any choice of five would
/// put three in one rack.
fn voters_wanted(catalog: &Catalog, eligible: &[NodeId]) -> usize {
    let mut sizes = SortedMap::<&str, usize>::new();
    for rack in eligible
        .iter()
        .filter_map(|id| catalog.node(*id)?.rack.as_deref())
    {
        *sizes.entry(rack).or_default() += 1;
    }
    let surplus: usize = sizes.values().map(|size| size.saturating_sub(2)).sum();
    let wanted = limits::voters_among(eligible.len());
    if eligible.len() - surplus < limits::VOTERS_MAX {
        wanted.min(3)
    } else {
        wanted
    }
}
