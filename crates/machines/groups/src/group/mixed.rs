//! Assigns partitions in a *mixed* group, which has both kinds of member.
//!
//! A `ByClient` member reads partition *n* of a topic and of all its predecessors as one partition. So the unit of
//! assignment is partition *n* of the whole *chain*, and is named after the chain's newest topic.
//!
//! A cooperative member (KIP-429) keeps reading its partitions until it sees an assignment without them. Such a revoked
//! partition stays unassigned in this generation. The member commits it and rejoins, and the next rebalance assigns it.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;

use model::{PartitionId, TopicId};

use super::Group;
use crate::assign::{Subscriber, assign};
use crate::consumer_protocol::{COOPERATIVE_ASSIGNOR, decode_subscription};
use crate::insert::InsertAll;
use crate::member::Member;
use crate::topics::Topics;
use crate::{Assignment, MemberId};

impl Group {
    pub(super) fn assign_mixed(&mut self, topics: &Topics) {
        let wanted: Vec<_> = self.members.iter().map(|it| chains(it, topics)).collect();
        let owned = self.members.iter().map(|it| self.owned_by(it, topics));
        let owned: Vec<_> = owned.collect();
        let previous = self.members.iter().map(|it| assigned_chains(it, topics));
        let previous: Vec<Vec<_>> = previous
            .zip(&owned)
            .map(|(assigned, owned)| assigned.union(owned).copied().collect())
            .collect();
        let subscribers = wanted.iter().zip(&previous);
        let subscribers = subscribers.map(|(topics, held)| Subscriber { topics, held });
        let counts = wanted.iter().flatten();
        let counts = counts.map(|id| (*id, topics.chain_partitions(*id)));
        let shares = assign(&counts.insert_all(), &subscribers.collect::<Vec<_>>());

        let in_use: BTreeSet<&PartitionId> = owned.iter().flatten().insert_all();
        let members = self.members.ids_where(|_| true);
        for ((id, share), own) in members.iter().zip(shares).zip(&owned) {
            let is_free = |it: &PartitionId| own.contains(it) || !in_use.contains(it);
            let share = share.into_iter().filter(is_free);
            let links: BTreeSet<_> = share.flat_map(|it| topics.links(it)).insert_all();
            let links = Assignment::Partitions(links.into_iter().collect());
            self.members.set_assignment(id, links);
        }
    }

    /// Notes the partitions that each member still reads although its assignment lacks them.
    pub(super) fn note_revoked(&mut self, topics: &Topics) {
        let revoked = |member: &Member| {
            let mut owned = self.owned_by(member, topics);
            owned.retain(|it| !member.is_assigned_any(topics.links(*it)));
            let links: BTreeSet<_> = owned.iter().flat_map(|it| topics.links(*it)).insert_all();
            (member.id.clone(), links.into_iter().collect())
        };
        let all: Vec<(MemberId, Arc<[PartitionId]>)> = self.members.iter().map(revoked).collect();
        for (id, revoked) in all {
            self.members.set_revoked(&id, revoked);
        }
    }

    /// Returns true if the assigned and revoked partitions are not exactly those of the subscribed chains.
    pub(super) fn is_mixed_assignment_stale(&self, topics: &Topics) -> bool {
        let members = || self.members.iter();
        let wanted: BTreeSet<TopicId> = members().flat_map(|it| chains(it, topics)).insert_all();
        let links = wanted.iter().flat_map(|id| topics.chain(*id));
        let expected: BTreeMap<TopicId, u32> = links.insert_all();
        let assigned = members().filter_map(|it| it.assignment.partitions());
        let assigned = assigned.flat_map(|it| it.iter());
        let revoked = members().flat_map(|it| it.revoked.iter());
        let revoked = revoked.filter(|it| expected.contains_key(&it.topic));
        let all: BTreeSet<&PartitionId> = assigned.chain(revoked).insert_all();
        let mut counts = BTreeMap::new();
        for partition in all {
            *counts.entry(partition.topic).or_insert(0) += 1;
        }
        counts != expected
    }

    /// Returns the chain partitions that a cooperative member was reading when it joined.
    fn owned_by(&self, member: &Member, topics: &Topics) -> BTreeSet<PartitionId> {
        let mut all = BTreeSet::new();
        if self.protocol.as_deref() != Some(COOPERATIVE_ASSIGNOR) {
            return all;
        }
        let metadata = member.subscription.metadata(COOPERATIVE_ASSIGNOR);
        for (name, indexes) in decode_subscription(&metadata).unwrap_or_default().owned {
            // The host has checked the member's right only for the topics that it subscribes to.
            let is_subscribed = member.subscription.topics().contains(&name);
            if let Some((id, _)) = topics.get(&name).filter(|_| is_subscribed) {
                let topic = topics.newest(id);
                all.extend(indexes.iter().map(|&index| PartitionId { topic, index }));
            }
        }
        all
    }
}

fn chains(member: &Member, topics: &Topics) -> BTreeSet<TopicId> {
    let names = member.subscription.topics().iter();
    let found = names.filter_map(|name| topics.get(name));
    found.map(|(id, _)| topics.newest(id)).insert_all()
}

fn assigned_chains(member: &Member, topics: &Topics) -> BTreeSet<PartitionId> {
    let assigned = member.assignment.partitions().into_iter();
    let in_chain = |it: &PartitionId| PartitionId {
        topic: topics.newest(it.topic),
        index: it.index,
    };
    assigned.flat_map(|it| it.iter()).map(in_chain).insert_all()
}
