//! The sticky assignor: assigns partitions to members, based on the previous assignment.
//!
//! *Balance.* The partition counts of members with equal subscriptions differ by at most one, per topic and in total.
//! Members with different subscriptions differ by more only if no partition can move between them, because the less
//! loaded member subscribes to no topic in which the other's class (see below) has partitions.
//!
//! *Stickiness.* A partition moves only when its owner has left, has unsubscribed, or exceeds its quota for the topic.
//! Larger quotas go first to members that already own enough partitions to fill them. Running the assignor again on its
//! own result changes nothing.
//!
//! *Determinism.* The result depends only on the arguments, including the order of the members.
//!
//! There are three steps. `share` divides partitions among *classes* of members with equal subscriptions, `quota` gives
//! each member of a class a *quota* per topic, and `fill` picks the partitions for each quota.

mod fill;
mod quota;
mod range;
mod share;

use alloc::vec;
use alloc::vec::Vec;

use model::{PartitionId, TopicId};
use sorted::{SortedMap, SortedSet};

pub use self::range::assign_ranges;
use crate::insert::InsertAll;

#[derive(Debug, Clone, Copy)]
pub struct Subscriber<'a> {
    /// The subscribed topics. Unknown topics are ignored.
    pub topics: &'a SortedSet<TopicId>,
    /// The current assignment. If two members claim a partition, the first one owns it.
    pub held: &'a [PartitionId],
}

/// Assigns all partitions of the subscribed topics. `topics` maps each topic to its partition count. Returns one sorted
/// list per member, in the order of `members`.
pub fn assign(
    topics: &SortedMap<TopicId, u32>,
    members: &[Subscriber<'_>],
) -> Vec<Vec<PartitionId>> {
    let classes = classes(topics, members);
    let holdings = holdings(topics, members);
    let shares = share::share(topics, &classes, &holdings);
    let mut assigned = vec![Vec::new(); members.len()];
    for (topic, quotas) in quota::quotas(&classes, &holdings, &shares) {
        let count = topics.get(&topic).copied().unwrap_or(0);
        let held = holdings.get(&topic);
        fill::fill(topic, count, &quotas, held, &mut assigned);
    }
    assigned
}

/// The indices of the members that subscribe to the same set of existing topics.
struct SubscriptionClass {
    topics: SortedSet<TopicId>,
    members: Vec<usize>,
}

/// The current assignment: topic → member index → partition indices.
type Holdings = SortedMap<TopicId, SortedMap<usize, SortedSet<u32>>>;

fn classes(topics: &SortedMap<TopicId, u32>, members: &[Subscriber<'_>]) -> Vec<SubscriptionClass> {
    let mut by_topics: SortedMap<SortedSet<TopicId>, Vec<usize>> = SortedMap::new();
    for (index, member) in members.iter().enumerate() {
        let wanted = member
            .topics
            .iter()
            .filter(|topic| topics.contains_key(topic));
        by_topics
            .entry(wanted.copied().insert_all())
            .or_default()
            .push(index);
    }
    by_topics
        .into_iter()
        .map(|(topics, members)| SubscriptionClass { topics, members })
        .collect()
}

/// Returns the valid part of the current assignment: the partition exists, its owner still subscribes to the topic, and
/// no earlier member claims it.
fn holdings(topics: &SortedMap<TopicId, u32>, members: &[Subscriber<'_>]) -> Holdings {
    let mut holdings = Holdings::new();
    let mut claimed = SortedSet::new();
    for (index, member) in members.iter().enumerate() {
        for partition in member.held {
            let exists = topics
                .get(&partition.topic)
                .is_some_and(|n| partition.index.0 < *n);
            if exists && member.topics.contains(&partition.topic) && claimed.insert(*partition) {
                let of_topic = holdings.entry(partition.topic).or_default();
                of_topic.entry(index).or_default().insert(partition.index.0);
            }
        }
    }
    holdings
}
