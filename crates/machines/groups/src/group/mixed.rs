//! Assigns partitions in a *mixed* group, which has several kinds of member, and in every group with reconciling
//! members.
//!
//! A `ByClient` or reconciling member reads partition *n* of a topic and of all its predecessors as one partition. So
//! the unit of assignment is partition *n* of the whole *chain*, and is named after the chain's newest topic.
//!
//! A cooperative member (KIP-429) keeps reading its partitions until it sees an assignment without them. Such a revoked
//! partition stays unassigned in this generation. The member commits its offset and rejoins, and the next rebalance
//! assigns the partition. Likewise, a partition that moves from a reconciling member to a non-reconciling member is
//! assigned in a second rebalance, after the reconciling member has given it up.

use alloc::sync::Arc;
use alloc::vec::Vec;

use model::{PartitionId, TopicId};
use sorted::{SortedMap, SortedSet};

use super::Group;
use crate::assign::{Subscriber, assign, assign_ranges};
use crate::consumer_protocol::{COOPERATIVE_ASSIGNOR, decode_subscription};
use crate::insert::InsertAll;
use crate::member::Member;
use crate::topics::Topics;
use crate::{Assignment, Assignor, MemberId};

impl Group {
    pub(super) fn assign_mixed(&mut self, topics: &Topics) {
        let members = self.members.ids_where(|_| true);
        for (id, share) in members.iter().zip(self.plan_shares(topics)) {
            if self.members.state_of(id).is_some() {
                let target: SortedSet<_> =
                    share.iter().map(|it| topics.in_oldest(*it)).insert_all();
                self.members.set_target(id, target.into_iter().collect());
            } else {
                let links: SortedSet<_> =
                    share.iter().flat_map(|it| topics.links(*it)).insert_all();
                let links = Assignment::Partitions(links.into_iter().collect());
                self.members.set_assignment(id, links);
            }
        }
    }

    /// Returns true if a rebalance would change no assignment or target.
    pub(super) fn has_planned_shares(&self, topics: &Topics) -> bool {
        let shares = self.members.iter().map(|it| assigned_chains(it, topics));
        shares.eq(self.plan_shares(topics))
    }

    /// Returns the assignor that most reconciling members request.
    ///
    /// If none requests one, the group keeps the range assignor if its `ByClient` members use it. That does not apply
    /// if the group has a non-reconciling `ByServer` member, which expects an even share of all topics.
    pub(super) fn assignor(&self) -> Assignor {
        let asked = || {
            self.members
                .iter()
                .filter_map(|it| it.state()?.selection.assignor)
        };
        let ranges = asked().filter(|it| *it == Assignor::Range).count();
        let all = asked().count();
        let keeps_ranges = || {
            self.protocol.as_deref() == Some(Assignor::Range.as_str())
                && !self.members.iter().any(Member::reads_through_coordinator)
        };
        if 2 * ranges > all || all == 0 && keeps_ranges() {
            Assignor::Range
        } else {
            Assignor::Uniform
        }
    }

    /// Records each member's revoked partitions: those that it still reads, but that are no longer in its assignment.
    pub(super) fn note_revoked(&mut self, topics: &Topics) {
        let revoked = |member: &Member| {
            let mut owned = self.owned_by(member, topics);
            owned.retain(|it| !member.is_assigned_any(topics.links(*it)));
            let links: SortedSet<_> = owned.iter().flat_map(|it| topics.links(*it)).insert_all();
            (member.id.clone(), links.into_iter().collect())
        };
        let all: Vec<(MemberId, Arc<[PartitionId]>)> = self.members.iter().map(revoked).collect();
        for (id, revoked) in all {
            self.members.set_revoked(&id, revoked);
        }
    }

    /// Returns true if a rebalance is needed, because the members together do not have exactly the partitions of the
    /// subscribed topics and their predecessors.
    pub(super) fn is_mixed_assignment_stale(&self, topics: &Topics) -> bool {
        let members = || self.members.iter();
        let wanted: SortedSet<TopicId> = members().flat_map(|it| chains(it, topics)).insert_all();
        let links = wanted.iter().flat_map(|id| topics.chain(*id));
        let expected: SortedMap<TopicId, u32> = links.insert_all();

        let assigned = members()
            .filter_map(|it| it.assignment.partitions())
            .flat_map(|it| it.iter());
        let revoked = members()
            .flat_map(|it| it.revoked.iter())
            .filter(|it| expected.contains_key(&it.topic));
        let mut all: SortedSet<PartitionId> = assigned.chain(revoked).copied().insert_all();

        for state in members().filter_map(Member::state) {
            let is_wanted = |it: &PartitionId| wanted.contains(&topics.newest(it.topic));
            if !state
                .target
                .iter()
                .all(|it| is_wanted(it) && topics.in_oldest(*it) == *it)
            {
                return true;
            }

            let held = state.held.iter().map(|it| it.partition).filter(is_wanted);
            all.extend(
                state
                    .target
                    .iter()
                    .copied()
                    .chain(held)
                    .flat_map(|it| topics.links(it)),
            );
        }

        let mut counts = SortedMap::new();
        for partition in all {
            *counts.entry(partition.topic).or_insert(0) += 1;
        }
        counts != expected
    }

    /// Returns each member's next assignment or target. Leaves out the partitions that need a second rebalance, because
    /// their previous owner has not given them up yet.
    fn plan_shares(&self, topics: &Topics) -> Vec<SortedSet<PartitionId>> {
        let owned: Vec<_> = self
            .members
            .iter()
            .map(|it| self.owned_by(it, topics))
            .collect();
        let in_use: SortedSet<&PartitionId> = owned.iter().flatten().insert_all();

        let states = self
            .members
            .iter()
            .filter_map(Member::state)
            .filter(|_| self.members.rejoining() > 0);
        let held: SortedSet<PartitionId> = states
            .flat_map(|it| &it.held)
            .map(|it| topics.in_newest(it.partition))
            .insert_all();

        let shares = self
            .members
            .iter()
            .zip(self.divide(topics, &owned))
            .zip(&owned);
        let available = |((member, share), own): ((&Member, Vec<_>), &SortedSet<_>)| {
            let is_free = |it: &PartitionId| {
                (own.contains(it) || !in_use.contains(it))
                    && (member.state().is_some() || !held.contains(it))
            };
            share.into_iter().filter(is_free).insert_all()
        };
        shares.map(available).collect()
    }

    /// Runs the assignor on the subscribed topics, each of which stands for its whole chain. Returns one list of
    /// partitions per member.
    fn divide(&self, topics: &Topics, owned: &[SortedSet<PartitionId>]) -> Vec<Vec<PartitionId>> {
        let wanted: Vec<_> = self.members.iter().map(|it| chains(it, topics)).collect();
        let all: SortedSet<&TopicId> = wanted.iter().flatten().insert_all();
        let counts = all
            .into_iter()
            .map(|id| (*id, topics.chain_partitions(*id)))
            .insert_all();
        if self.assignor() == Assignor::Range {
            // Ordered by instance id, so that a static member keeps its range when its member id changes.
            let ranked = self.members.iter().zip(&wanted).enumerate();
            let ranked = ranked
                .map(|(at, (it, wanted))| ((it.instance.is_none(), &it.instance, at), wanted));
            let ranked: SortedMap<_, _> = ranked.insert_all();
            let shares = assign_ranges(&counts, &Vec::from_iter(ranked.values().copied()));
            let shares: SortedMap<_, _> = ranked.keys().map(|(.., at)| at).zip(shares).insert_all();
            return shares.into_values().collect();
        }
        let previous = self.members.iter().map(|it| assigned_chains(it, topics));
        let previous: Vec<Vec<_>> = previous
            .zip(owned)
            .map(|(assigned, owned)| assigned.union(owned).copied().collect())
            .collect();
        let subscribers = wanted.iter().zip(&previous);
        let subscribers = subscribers.map(|(topics, held)| Subscriber { topics, held });
        assign(&counts, &subscribers.collect::<Vec<_>>())
    }

    /// Returns the partitions that a cooperative member (KIP-429) reported as owned when it joined. Each is identified
    /// by the newest topic of its chain.
    fn owned_by(&self, member: &Member, topics: &Topics) -> SortedSet<PartitionId> {
        let mut all = SortedSet::new();
        if self.protocol.as_deref() != Some(COOPERATIVE_ASSIGNOR) {
            return all;
        }
        let metadata = member.subscription.metadata(COOPERATIVE_ASSIGNOR);
        for (name, indexes) in decode_subscription(&metadata).unwrap_or_default().owned {
            // The host has checked the member's read right only for the topics that the member subscribes to.
            let is_subscribed = member.subscription.topics().contains(&name);
            if let Some((id, _)) = topics.get(&name).filter(|_| is_subscribed) {
                let topic = topics.newest(id);
                all.extend(indexes.iter().map(|&index| PartitionId { topic, index }));
            }
        }
        all
    }
}

fn chains(member: &Member, topics: &Topics) -> SortedSet<TopicId> {
    let names = member.subscription.topics().iter();
    let found = names.filter_map(|name| topics.get(name));
    found.map(|(id, _)| topics.newest(id)).insert_all()
}

/// Returns the target of a reconciling member, or the assignment of any other member. Each partition is identified by
/// the newest topic of its chain.
fn assigned_chains(member: &Member, topics: &Topics) -> SortedSet<PartitionId> {
    let target = member.state().map(|it| &it.target);
    let assigned = target
        .or_else(|| member.assignment.partitions())
        .into_iter();
    assigned
        .flat_map(|it| it.iter())
        .map(|it| topics.in_newest(*it))
        .insert_all()
}
