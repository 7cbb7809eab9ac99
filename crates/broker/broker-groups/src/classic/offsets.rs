//! Commits, fetches and deletes offsets for classic members, on the group's coordinator.

use std::collections::{HashMap, HashSet};

use broker_api::error::{FetchError, GroupError, Outage};
use broker_api::{ClassicError, CommittedOffset, OffsetError, PartitionMap, PartitionSet};
use broker_topics::chain::Chain;
use groups::{
    Commit, CommitRequest, Error, FetchCommits, GroupName, GroupReply, MemberFence,
    MemberSubscription, Request,
};
use model::{PartitionId, PartitionIndex, TopicName};
use sorted::{SortedMap, SortedSet};

use super::holds::is_hold;
use super::links::{ChainCommits, Commits, links_with, partition_for};
use super::unexpected_answer;
use crate::Groups;
use crate::commit::commit_at;
use crate::coordinator::Coordinator;
use crate::error::stopping;
use crate::member::new_name;

type Failures = PartitionMap<OffsetError>;
pub(crate) type Changes = Vec<(PartitionId, Option<Commit>)>;

/// A commit request, resolved to the partitions of links.
#[derive(Default)]
pub(super) struct CommitPlan {
    pub(super) commits: Vec<(PartitionId, Commit)>,
    deletions: Changes,
    /// Each topic's chain, and the link that gets the commit in each of its partitions.
    chains: Vec<(Chain, SortedMap<PartitionIndex, PartitionId>)>,
    pub(super) failures: Failures,
}

impl Groups {
    pub(super) async fn commit_offsets(
        &self,
        coordinator: &Coordinator,
        group: &GroupName,
        fence: Option<MemberFence>,
        offsets: PartitionMap<Option<CommittedOffset>>,
    ) -> Result<Failures, ClassicError> {
        new_name::<GroupName>(group.as_str())?;
        self.refresh_unless_known(&offsets).await?;
        let mut plan = self.plan_commit(offsets);
        if plan.commits.is_empty() && plan.deletions.is_empty() {
            return Ok(plan.failures);
        }
        // A commit without a member is a reset: it excludes all other commits, and voids earlier deliveries.
        let (ledger, is_reset) = (coordinator.ledgers.of(group), fence.is_none());
        let _lock = match is_reset {
            true => (Some(ledger.commits.write().await), None),
            false => (None, Some(ledger.commits.read().await)),
        };
        let positions = plan.commits.iter().map(|(id, it)| (*id, it.offset));
        let mut gossiped = self.in_gossip_topics(&positions.collect());
        let offsets = std::mem::take(&mut plan.commits);
        let (name, count) = (group.clone(), offsets.len());
        let request = Request::Commit(CommitRequest {
            group: name,
            fence,
            offsets,
        });
        let refused = coordinator.refused_commits(request, count).await?;
        gossiped.retain(|(id, _)| !refused.contains_key(id));
        self.progress.set(group, &gossiped);
        if is_reset {
            ledger.clear();
        }
        plan.note_refused(&refused);
        let changes = plan.further_changes(coordinator, group)?;
        self.amend(coordinator, group, changes).await?;
        if is_reset && !gossiped.is_empty() {
            Box::pin(self.exchange.publish()).await;
        }
        self.node.counts.commits.add(1);
        Ok(plan.failures)
    }

    /// Returns the offsets at which the group continues. Omits partitions in which it has no position.
    pub(super) fn fetch_offsets(
        &self,
        coordinator: &Coordinator,
        group: &GroupName,
        partitions: Option<PartitionSet>,
    ) -> Result<PartitionMap<CommittedOffset>, ClassicError> {
        let is_all = partitions.is_none();
        let wanted = match partitions {
            Some(partitions) => partitions.0,
            None => {
                let commits = coordinator.commits(group, None);
                let ids = SortedSet::from_iter(commits.keys().map(|id| id.topic));
                let topics = ids.into_iter().filter_map(|id| self.topics.by_id(id));
                SortedMap::from_iter(topics.map(|topic| (topic.name.clone(), SortedMap::new())))
            }
        };
        let (catalog, mut offsets) = (self.node.catalog(), PartitionMap::default());
        for (name, indexes) in wanted {
            let Some(chain) = self.chain_named(&name) else {
                // A commit in a topic that this node has not opened yet must not look like no commit.
                if !name.is_internal() && catalog.topic(&name).is_some() {
                    return Err(GroupError::CoordinatorUnavailable(Outage::CatalogBehind).into());
                }
                continue;
            };
            let indexes: Vec<_> = match is_all {
                true => (0..chain.partitions()).map(PartitionIndex).collect(),
                false => indexes.into_keys().collect(),
            };
            let needed = match chain.links() {
                [only] => indexes.iter().map(|it| only.partition_id(*it)).collect(),
                // The position in one partition depends on the link in which the group began.
                _ => all_partitions(&chain),
            };
            let mut commits = coordinator.commits_with_metadata(group, needed)?;
            commits.retain(|_, it| !is_hold(it));
            let commits = ChainCommits::new(&chain, &commits);
            for index in indexes {
                if let Some(offset) = commits.offset(index) {
                    offsets.insert(&name, index, offset);
                }
            }
        }
        Ok(offsets)
    }

    /// Deletes commits, except in topics that a member subscribes to.
    pub(super) async fn delete_offsets(
        &self,
        coordinator: &Coordinator,
        group: &GroupName,
        partitions: PartitionSet,
    ) -> Result<Failures, ClassicError> {
        self.refresh_unless_known(&partitions).await?;
        let ledger = coordinator.ledgers.of(group);
        let _exclusive = ledger.commits.write().await;
        let described = coordinator.description(group)?;
        let is_empty = described.members.is_empty();
        if !is_empty && *described.protocol_type != *MemberSubscription::CONSUMER {
            return Err(Error::GroupNotEmpty.into());
        }
        let subscribed = described.members.iter().flat_map(|it| &it.topics);
        let subscribed: HashSet<&TopicName> = subscribed.collect();
        let (mut changes, mut failures) = (Changes::new(), Failures::default());
        for (name, indexes) in &partitions.0 {
            let chain = self.chain_named(name);
            let mut links = chain.iter().flat_map(Chain::links);
            let is_subscribed = links.any(|link| subscribed.contains(&link.agreed().name));
            for index in indexes.keys().copied() {
                let deletions = deletions(chain.as_ref(), index);
                if deletions.is_empty() {
                    failures.insert(name, index, OffsetError::UnknownPartition);
                } else if is_subscribed {
                    failures.insert(name, index, OffsetError::Subscribed);
                } else {
                    changes.extend(deletions);
                }
            }
        }
        self.amend(coordinator, group, changes).await?;
        if is_empty {
            ledger.clear();
        }
        Ok(failures)
    }

    pub(super) fn plan_commit(&self, offsets: PartitionMap<Option<CommittedOffset>>) -> CommitPlan {
        let mut plan = CommitPlan::default();
        for (name, offsets) in offsets.0 {
            let (chain, mut committed) = (self.chain_named(&name), SortedMap::new());
            for (index, offset) in offsets {
                let at = offset.as_ref().map(|it| it.offset).unwrap_or_default();
                let id = chain.as_ref().and_then(|it| partition_for(it, index, at));
                match (id, offset) {
                    (None, _) => {
                        let unknown = OffsetError::UnknownPartition;
                        plan.failures.insert(&name, index, unknown);
                    }
                    (Some(_), None) => plan.deletions.extend(deletions(chain.as_ref(), index)),
                    (Some(id), Some(new)) => {
                        let commit = Commit {
                            offset: new.offset,
                            leader_epoch: new.leader_epoch,
                            metadata: new.metadata,
                        };
                        plan.commits.push((id, commit));
                        committed.insert(index, id);
                    }
                }
            }
            plan.chains.extend(chain.map(|chain| (chain, committed)));
        }
        plan
    }

    /// Stores changes that need no fence, and gossips those in gossip topics.
    async fn amend(
        &self,
        coordinator: &Coordinator,
        group: &GroupName,
        changes: Changes,
    ) -> Result<(), ClassicError> {
        if changes.is_empty() {
            return Ok(());
        }
        let (mut set, mut deleted) = (Vec::new(), Vec::new());
        for (id, commit) in &changes {
            match commit {
                Some(commit) => set.push((*id, commit.offset)),
                None => deleted.push(*id),
            }
        }
        let count = changes.len();
        let request = Request::Amend {
            group: group.clone(),
            changes,
        };
        let answer = coordinator.call_with_permits(request, count).await;
        match answer.ok_or_else(stopping)? {
            // A group that does not exist has no commit to delete.
            Ok(_) | Err(Error::GroupNotFound) => {}
            Err(error) => return Err(error.into()),
        }
        self.progress.set(group, &self.in_gossip_topics(&set));
        self.progress.forget_partitions(group, &deleted);
        Box::pin(self.exchange.publish()).await;
        Ok(())
    }

    /// Refreshes the catalog once if a partition is unknown, because it may just have been created through another node.
    pub(super) async fn refresh_unless_known<T>(
        &self,
        all: &PartitionMap<T>,
    ) -> Result<(), ClassicError> {
        let is_known = |(name, partitions): (&TopicName, &SortedMap<PartitionIndex, T>)| {
            let count = self.chain_named(name).map_or(0, |chain| chain.partitions());
            partitions.keys().next_back().is_none_or(|it| it.0 < count)
        };
        if !all.0.iter().all(is_known) {
            let refreshed = self.topics.refresh().await;
            refreshed.map_err(|error| ClassicError::Failed(FetchError::from(error).into()))?;
        }
        Ok(())
    }

    pub(super) fn chain_named(&self, name: &TopicName) -> Option<Chain> {
        Some(self.topics.chain(&self.topics.by_name(name)?))
    }
}

impl CommitPlan {
    pub(super) fn note_refused(&mut self, refused: &HashMap<PartitionId, Error>) {
        for (chain, committed) in &mut self.chains {
            committed.retain(|index, id| {
                let Some(error) = refused.get(id) else {
                    return true;
                };
                let error = OffsetError::Refused(error.clone());
                self.failures.insert(&chain.current().name, *index, error);
                false
            });
        }
    }

    /// Returns the requested deletions, and the changes that the stored commits imply in other links.
    fn further_changes(
        &mut self,
        coordinator: &Coordinator,
        group: &GroupName,
    ) -> Result<Changes, ClassicError> {
        let mut changes = Changes::new();
        for (chain, committed) in &self.chains {
            if chain.links().len() > 1 && !committed.is_empty() {
                let commits = coordinator.commits_with_metadata(group, all_partitions(chain))?;
                changes.extend(ChainCommits::new(chain, &commits).implied_by(committed));
            }
        }
        changes.append(&mut self.deletions);
        Ok(changes)
    }
}

impl Coordinator {
    /// Submits a request that stores `count` offsets. Returns the partitions that were refused.
    pub(super) async fn refused_commits(
        &self,
        request: Request,
        count: usize,
    ) -> Result<HashMap<PartitionId, Error>, ClassicError> {
        let answer = self.call_with_permits(request, count).await;
        let GroupReply::Committed(results) = answer.ok_or_else(stopping)?? else {
            return Err(unexpected_answer());
        };
        let refused = |(id, result): (_, Result<(), Error>)| Some((id, result.err()?));
        Ok(results.into_iter().filter_map(refused).collect())
    }

    /// Returns a group's commits in these partitions. A gossiped offset that is higher replaces the commit and its metadata.
    pub(super) fn commits_with_metadata(
        &self,
        group: &GroupName,
        partitions: Vec<PartitionId>,
    ) -> Result<Commits, ClassicError> {
        let mut gossiped = SortedMap::new();
        self.progress.merge(group, Some(&partitions), &mut gossiped);
        let fetch = FetchCommits {
            group: group.clone(),
            partitions: Some(partitions),
        };
        let GroupReply::Commits(stored) = self.ask_now(Request::FetchCommits(fetch))? else {
            return Err(unexpected_answer());
        };
        let mut commits =
            SortedMap::from_iter(stored.into_iter().filter_map(|(id, it)| Some((id, it?))));
        for (id, offset) in gossiped {
            if commits.get(&id).is_none_or(|known| known.offset < offset) {
                commits.insert(id, commit_at(offset));
            }
        }
        Ok(commits)
    }
}

pub(super) fn all_partitions(chain: &Chain) -> Vec<PartitionId> {
    let mut all = Vec::new();
    for link in chain.links() {
        let indexes = (0..chain.partitions_in(link)).map(PartitionIndex);
        all.extend(indexes.map(|index| link.partition_id(index)));
    }
    all
}

/// Returns the deletion of a partition's commit in each link. Empty if there is no such partition.
fn deletions(chain: Option<&Chain>, index: PartitionIndex) -> Changes {
    let links = chain.into_iter().flat_map(|it| links_with(it, index));
    links
        .map(|(_, link)| (link.partition_id(index), None))
        .collect()
}
