//! Chooses the next voter set: an odd number of nodes, differing from the current set by at most two.
//!
//! An even number of voters tolerates no more failures than the next lower odd number, and has one more node that can
//! fail. So voters are added in pairs, swapped one for one, or removed in pairs, which gives 1, 3 or 5 voters.
//!
//! Voters are spread over the racks. Three voters are preferred to five if three would keep a majority after the loss
//! of any one rack, and five would not.

use std::cmp::Reverse;

use catalog::RaftId;
use model::limits;
use sorted::{Order as _, SortedSet};

use super::evaluate::ClusterEvaluation;

/// The condition of a voter. If several variants apply, the first one counts. Voters with an earlier variant are
/// demoted first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum VoterCondition {
    /// The node was removed, has become an edge node, or its disk was declared lost. Its vote can no longer be relied
    /// on.
    Gone,
    /// Fenced and down.
    Down,
    /// Draining. It may or may not be reachable.
    Leaving,
    /// Not known to be alive.
    Unseen,
    /// Alive, but lagging or still fenced.
    Behind,
    /// Active, unfenced, alive and caught up.
    Fit,
}

impl ClusterEvaluation<'_> {
    /// Returns the next voter set, if a change is due and safe. Joint consensus needs a majority of both sets, and
    /// cannot be rolled back.
    pub(super) fn next_voters(&self) -> Option<SortedSet<RaftId>> {
        let voters = &self.facts.voters;
        // A leader that is not a voter is about to step down.
        if !voters.contains(&self.facts.me) {
            return None;
        }
        let next = if is_odd(voters.len()) {
            let swapped = self.swapped().or_else(|| self.grown());
            let resized = swapped.or_else(|| self.shrunk());
            resized.or_else(|| self.spread()).or_else(|| self.thinned())
        } else {
            self.evened()
        }?;
        (self.has_majority(voters) && self.can_lose_one(&next)).then_some(next)
    }

    /// Replaces a voter that is removed, down or draining with a spare learner.
    fn swapped(&self) -> Option<SortedSet<RaftId>> {
        let out = self.others().into_iter().next();
        let out = out.filter(|voter| self.should_replace(*voter))?;
        let mut next = self.facts.voters.clone();
        next.remove(&out);
        next.insert(self.best_spare(&next)?);
        Some(next)
    }

    fn grown(&self) -> Option<SortedSet<RaftId>> {
        let mut next = self.facts.voters.clone();
        if limits::voters_among(self.fit().count()) < next.len() + 2 {
            return None;
        }
        for _ in 0..2 {
            next.insert(self.best_spare(&next)?);
        }
        let can_do_better = self.survives_any_rack(&self.facts.voters) || self.spread().is_some();
        (self.survives_any_rack(&next) || !can_do_better).then_some(next)
    }

    /// Moves a vote from the most crowded rack to a rack with at least two voters fewer.
    ///
    /// Does nothing with fewer than three racks. With two racks, one of them has the majority anyway, and a voter in
    /// the remote rack would only make the quorum depend on the link between the racks.
    fn spread(&self) -> Option<SortedSet<RaftId>> {
        let racks = self
            .fit()
            .map(|node| node.rack.as_deref().ok_or(node.raft_id));
        if SortedSet::from_iter(racks).len() < 3 {
            return None;
        }
        let voters = &self.facts.voters;
        let out = self.most_crowded(voters)?;
        let mut next = without(voters, &[out]);
        let spare = self.best_spare(&next)?;
        next.insert(spare);
        (self.in_rack_of(spare, voters) + 1 < self.in_rack_of(out, voters)).then_some(next)
    }

    /// Drops two voters if the current set would lose its majority with the loss of some rack, and the smaller set
    /// would survive the loss of any rack.
    fn thinned(&self) -> Option<SortedSet<RaftId>> {
        let mut next = self.facts.voters.clone();
        if self.survives_any_rack(&next) {
            return None;
        }
        for _ in 0..2 {
            next.remove(&self.most_crowded(&next)?);
        }
        (next.len() > 1 && self.survives_any_rack(&next)).then_some(next)
    }

    /// Returns the voter to demote from the rack with the most voters. Never returns this node.
    fn most_crowded(&self, voters: &SortedSet<RaftId>) -> Option<RaftId> {
        let others = self.others().into_iter().filter(|it| voters.contains(it));
        others.min_by_key(|voter| Reverse(self.in_rack_of(*voter, voters)))
    }

    /// Returns whether the voters keep a majority after the loss of any one rack.
    fn survives_any_rack(&self, voters: &SortedSet<RaftId>) -> bool {
        let mut sizes = voters.iter().map(|it| self.in_rack_of(*it, voters).max(1));
        sizes.all(|size| size * 2 < voters.len())
    }

    /// Drops two voters in two cases: a voter is permanently gone and there is no spare learner, or there are too many
    /// voters. A voter that is only down keeps its vote, because it may return.
    fn shrunk(&self) -> Option<SortedSet<RaftId>> {
        let voters = &self.facts.voters;
        let others = self.others();
        let first = others.first()?;
        let second = others.get(1)?;
        let is_due =
            self.condition(*first) == VoterCondition::Gone || voters.len() > limits::VOTERS_MAX;
        is_due.then(|| without(voters, &[*first, *second]))
    }

    /// Adds or drops one voter to make the count odd.
    fn evened(&self) -> Option<SortedSet<RaftId>> {
        let voters = &self.facts.voters;
        let worst = self.others().into_iter().next()?;
        let should_replace = self.should_replace(worst);
        // A draining leader must transfer leadership first; the next leader then demotes it.
        if !should_replace && self.leaves(self.facts.me) {
            return None;
        }
        match self.best_spare(voters).filter(|_| !should_replace) {
            Some(spare) => Some(voters | &SortedSet::from([spare])),
            None => Some(without(voters, &[worst])),
        }
    }

    /// Returns the other voters in the order of demotion: worst condition, then most crowded rack, then lowest id.
    fn others(&self) -> Vec<RaftId> {
        let voters = &self.facts.voters;
        let mut others = without(voters, &[self.facts.me])
            .into_iter()
            .collect::<Vec<_>>();
        others.order_by_key(|voter| {
            let in_rack = self.in_rack_of(*voter, voters);
            (self.condition(*voter), Reverse(in_rack), voter.node())
        });
        others
    }

    /// Returns the best learner to promote: from the rack with the fewest voters, then with the highest id.
    fn best_spare(&self, voters: &SortedSet<RaftId>) -> Option<RaftId> {
        if voters.len() >= limits::VOTERS_MAX {
            return None;
        }
        let spares = self.fit().map(|node| node.raft_id);
        let spares =
            spares.filter(|node| self.facts.learners.contains(node) && !voters.contains(node));
        let spares = spares.filter(|node| self.answers(*node));
        spares.max_by_key(|node| (Reverse(self.in_rack_of(*node, voters)), node.node()))
    }

    /// Counts the voters in the rack of `node`. Returns 0 if the node has no rack.
    fn in_rack_of(&self, node: RaftId, voters: &SortedSet<RaftId>) -> usize {
        let rack = |node: RaftId| self.node(node).and_then(|node| node.rack.as_deref());
        let Some(mine) = rack(node) else {
            return 0;
        };
        let same = voters.iter().filter(|voter| rack(**voter) == Some(mine));
        same.count()
    }

    fn should_replace(&self, voter: RaftId) -> bool {
        self.condition(voter) <= VoterCondition::Leaving
    }

    fn condition(&self, voter: RaftId) -> VoterCondition {
        if self.node(voter).is_none_or(|node| node.is_edge) {
            VoterCondition::Gone
        } else if self.is_down(voter) {
            VoterCondition::Down
        } else if self.leaves(voter) {
            VoterCondition::Leaving
        } else if !self.lives(voter) {
            VoterCondition::Unseen
        } else if self.fit().all(|node| node.raft_id != voter) {
            VoterCondition::Behind
        } else {
            VoterCondition::Fit
        }
    }

    fn has_majority(&self, voters: &SortedSet<RaftId>) -> bool {
        self.answering(voters) * 2 > voters.len()
    }

    /// Returns whether `voters` would keep a responsive majority after one more failure. The margin is needed because
    /// such a failure may already have happened undetected. A sole voter only needs to respond.
    fn can_lose_one(&self, voters: &SortedSet<RaftId>) -> bool {
        let spare = usize::from(voters.len() > 1);
        self.answering(voters).saturating_sub(spare) * 2 > voters.len()
    }

    /// Counts the voters that are alive and respond to Raft. Gossip alone is not enough: it takes seconds to detect a
    /// failure, and may see a node that this leader cannot reach.
    fn answering(&self, voters: &SortedSet<RaftId>) -> usize {
        let answers = |voter: &&RaftId| self.lives(**voter) && self.answers(**voter);
        voters.iter().filter(answers).count()
    }
}

const fn is_odd(count: usize) -> bool {
    count % 2 == 1
}

fn without(voters: &SortedSet<RaftId>, out: &[RaftId]) -> SortedSet<RaftId> {
    let stays = |voter: &RaftId| !out.contains(voter);
    voters.iter().copied().filter(stays).collect()
}
