//! Rebuilds a coordinator from the internal topic.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use model::{Instant, PartitionId, TopicId, TopicName};
use sorted::{SortedMap, SortedSet};

use crate::insert::InsertAll;
use crate::topics::Topics;
use crate::{
    Commit, Coordinator, GroupName, MemberId, Membership, Options, ReconcilingMember, StateRecord,
    TimingSetting, Transaction,
};

/// Replays the stored records in log order, before the coordinator starts. It handles no requests, so no member gets
/// `UnknownMember` merely because its group is not loaded yet.
#[derive(Debug, Default)]
pub struct CoordinatorLoader {
    groups: SortedMap<GroupName, StoredGroup>,
    topics: Topics,
}

#[derive(Debug, Default)]
pub(crate) struct StoredGroup {
    pub(crate) membership: Option<Arc<Membership>>,
    pub(crate) reconciling: SortedMap<MemberId, Arc<ReconcilingMember>>,
    pub(crate) timings: SortedMap<TimingSetting, Duration>,
    pub(crate) commits: SortedMap<PartitionId, Commit>,
    pub(crate) staged: SortedMap<Transaction, SortedMap<PartitionId, Commit>>,
}

impl CoordinatorLoader {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn apply(&mut self, record: StateRecord) {
        match record {
            StateRecord::Staged {
                group,
                transaction,
                partition,
                value,
            } => {
                let staged = &mut self.groups.entry(group).or_default().staged;
                let offsets = staged.entry(transaction).or_default();
                match value {
                    Some(commit) => offsets.insert(partition, commit),
                    None => offsets.remove(&partition),
                };
                if offsets.is_empty() {
                    staged.remove(&transaction);
                }
            }
            StateRecord::Member {
                group,
                member,
                value,
            } => {
                let members = &mut self.groups.entry(group).or_default().reconciling;
                match value {
                    Some(state) => members.insert(member, state),
                    None => members.remove(&member),
                };
            }
            StateRecord::Timing {
                group,
                timing,
                value,
            } => {
                let timings = &mut self.groups.entry(group).or_default().timings;
                match value {
                    Some(value) => timings.insert(timing, value),
                    None => timings.remove(&timing),
                };
            }
            StateRecord::Membership { group, value } => {
                self.groups.entry(group).or_default().membership = value;
            }
            StateRecord::Commit {
                group,
                partition,
                value: Some(commit),
            } => {
                self.groups
                    .entry(group)
                    .or_default()
                    .commits
                    .insert(partition, commit);
            }
            StateRecord::Commit {
                group,
                partition,
                value: None,
            } => {
                if let Some(stored) = self.groups.get_mut(&group) {
                    stored.commits.remove(&partition);
                }
            }
        }
    }

    /// Notes that a topic was replaced, like [`Input::Superseded`](crate::Input::Superseded).
    pub fn supersede(&mut self, topic: TopicId, next: TopicId) {
        self.topics.supersede(topic, next);
    }

    /// Starts the coordinator. Each member gets a full session timeout from `now` to reconnect. `topics` lists the
    /// existing topics as (id, name, partition count), and a group rebalances if its topics have changed. Commits in a
    /// topic that is not listed are deleted, because that topic no longer exists.
    ///
    /// `seed` must be random, so that new member ids differ from those of earlier processes.
    pub fn start(
        self,
        now: Instant,
        options: Options,
        seed: u64,
        topics: impl IntoIterator<Item = (TopicId, TopicName, u32)>,
    ) -> Coordinator {
        let topics: Vec<_> = topics.into_iter().collect();
        let known: SortedSet<TopicId> = topics.iter().map(|(id, _, _)| *id).insert_all();
        let is_lost = |topic| !known.contains(&topic);
        self.start_keeping(now, options, seed, topics, is_lost)
    }

    /// Starts the coordinator on a host that may not know every topic yet. Unlike [`Self::start`], it deletes commits
    /// only in topics for which `is_lost` returns true.
    pub fn start_keeping(
        mut self,
        now: Instant,
        options: Options,
        seed: u64,
        topics: impl IntoIterator<Item = (TopicId, TopicName, u32)>,
        is_lost: impl Fn(TopicId) -> bool,
    ) -> Coordinator {
        for (topic, name, count) in topics {
            self.topics.set(topic, &name, count);
        }
        let something = |stored: &StoredGroup| {
            stored.membership.is_some()
                || !stored.reconciling.is_empty()
                || !stored.timings.is_empty()
                || !stored.commits.is_empty()
                || !stored.staged.is_empty()
        };
        let groups = self
            .groups
            .into_iter()
            .filter(|(_, stored)| something(stored));
        Coordinator::restored(now, options, seed, self.topics, is_lost, groups)
    }
}
