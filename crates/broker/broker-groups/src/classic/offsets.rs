//! Commits, fetches and deletes offsets for classic members, on the group's coordinator.

use std::collections::{HashMap, HashSet};

use broker_api::error::{FetchError, GroupError, Outage};
use broker_api::{ClassicGroupError, CommittedOffset, OffsetError, PartitionMap, PartitionSet};
use broker_topics::chain::Chain;
use groups::{Commit, Error, GroupName, GroupReply, MemberFence, MemberSubscription, Request};
use model::{Offset, PartitionId, PartitionIndex, TopicName};
use sorted::{SortedMap, SortedSet};

use super::holds::is_hold;
use super::unexpected_answer;
use crate::Groups;
use crate::commit::commit_at;
use crate::coordinator::{Coordinator, MachineResponse};
use crate::error::stopping;
use crate::member::new_name;

type Commits = SortedMap<PartitionId, Commit>;
type Failures = PartitionMap<OffsetError>;
pub(crate) type Changes = Vec<(PartitionId, Option<Commit>)>;

/// A commit request, with each offset mapped to the log that contains it: a partition of the topic or of one of its
/// predecessors.
#[derive(Default)]
pub(super) struct CommitPlan {
    pub(super) commits: Vec<(PartitionId, Commit)>,
    deletions: Changes,
    /// Each topic with its predecessors, and for each partition index the log that receives the commit.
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
    ) -> Result<Failures, ClassicGroupError> {
        new_name::<GroupName>(group.as_str())?;
        self.refresh_unless_known(&offsets).await?;
        let mut plan = self.plan_commit(offsets);
        if plan.commits.is_empty() && plan.deletions.is_empty() {
            return Ok(plan.failures);
        }

        // A commit without a member is a reset. No other commit may run at the same time, and afterwards consumers can
        // no longer commit the records that they received before it.
        let handover = coordinator.handovers.of(group);
        let is_reset = fence.is_none();
        let _lock = if is_reset {
            (Some(handover.commits.write().await), None)
        } else {
            (None, Some(handover.commits.read().await))
        };

        let positions = plan.commits.iter().map(|(id, it)| (*id, it.offset));
        let mut gossiped = self.shared_positions(group, &positions.collect());
        let offsets = std::mem::take(&mut plan.commits);
        let answer = coordinator.call_commit(Request::Commit, group, fence, offsets);
        let refused = refused_commits(answer.await)?;

        gossiped.retain(|(id, _)| !refused.contains_key(id));
        self.progress.set(group, &gossiped);
        if is_reset {
            handover.clear();
        }

        plan.note_refused(&refused);
        let changes = plan.further_changes(coordinator, group)?;
        self.amend(coordinator, group, changes).await?;
        if is_reset && !gossiped.is_empty() {
            Box::pin(self.exchange.publish(group)).await;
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
    ) -> Result<PartitionMap<CommittedOffset>, ClassicGroupError> {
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

        let catalog = self.node.catalog();
        let mut offsets = PartitionMap::default();
        for (name, indexes) in wanted {
            let Some(chain) = self.chain_named(&name) else {
                // Fail if the topic is in the catalog but this node has not opened it yet. Omitting the topic would
                // suggest that the group has no commit in it.
                if !name.is_internal() && catalog.topic(&name).is_some() {
                    return Err(GroupError::CoordinatorUnavailable(Outage::CatalogBehind).into());
                }
                continue;
            };

            let indexes: Vec<_> = if is_all {
                (0..chain.partitions()).map(PartitionIndex).collect()
            } else {
                indexes.into_keys().collect()
            };
            let mut commits =
                coordinator.commits_with_metadata(group, chain.logs_to_fetch(&indexes))?;
            commits.retain(|_, it| !is_hold(it));
            let stored = offsets_of(&commits);
            let positions = chain.with_commits(&stored);

            for index in indexes {
                let found = positions.position(index);
                let offset = found.map(|(_, offset)| offset);
                let Some(offset) = offset.or_else(|| positions.start_of_added(index)) else {
                    continue;
                };
                let commit = found.and_then(|(id, _)| commits.get(&id));
                let committed = CommittedOffset {
                    offset,
                    leader_epoch: commit.and_then(|it| it.leader_epoch),
                    metadata: commit.map(|it| it.metadata.clone()).unwrap_or_default(),
                };
                offsets.insert(&name, index, committed);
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
    ) -> Result<Failures, ClassicGroupError> {
        self.refresh_unless_known(&partitions).await?;
        let handover = coordinator.handovers.of(group);
        let _exclusive = handover.commits.write().await;

        let described = coordinator.description(group)?;
        let is_empty = described.members.is_empty();
        if !is_empty && *described.protocol_type != *MemberSubscription::CONSUMER {
            return Err(Error::GroupNotEmpty.into());
        }

        let subscribed = described.members.iter().flat_map(|it| &it.topics);
        let catalog = self.node.catalog();
        let public_name = |name: &TopicName| {
            catalog
                .topic(name)
                .map_or_else(|| name.clone(), |it| catalog.public_name(it))
        };
        let subscribed: HashSet<TopicName> = subscribed.map(public_name).collect();

        let mut changes = Changes::new();
        let mut failures = Failures::default();
        for (name, indexes) in &partitions.0 {
            let chain = self.chain_named(name);
            for index in indexes.keys().copied() {
                let deletions = deletions(chain.as_ref(), index);
                if deletions.is_empty() {
                    failures.insert(name, index, OffsetError::UnknownPartition);
                } else if subscribed.contains(name) {
                    failures.insert(name, index, OffsetError::Subscribed);
                } else {
                    changes.extend(deletions);
                }
            }
        }

        self.amend(coordinator, group, changes).await?;
        if is_empty {
            handover.clear();
        }
        Ok(failures)
    }

    pub(super) fn plan_commit(&self, offsets: PartitionMap<Option<CommittedOffset>>) -> CommitPlan {
        let mut plan = CommitPlan::default();
        for (name, offsets) in offsets.0 {
            let chain = self.chain_named(&name);
            let mut committed = SortedMap::new();
            for (index, offset) in offsets {
                let at = offset.as_ref().map(|it| it.offset).unwrap_or_default();
                let id = chain.as_ref().and_then(|it| it.log_to_commit(index, at));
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

    /// Stores changes to commits without checking a member's fence. Changes in gossip topics are also shared with the
    /// other nodes.
    async fn amend(
        &self,
        coordinator: &Coordinator,
        group: &GroupName,
        changes: Changes,
    ) -> Result<(), ClassicGroupError> {
        if changes.is_empty() {
            return Ok(());
        }

        let mut set = Vec::new();
        let mut deleted = Vec::new();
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

        self.progress
            .set(group, &self.shared_positions(group, &set));
        self.progress.forget_partitions(group, &deleted);
        Box::pin(self.exchange.publish(group)).await;
        Ok(())
    }

    /// Refreshes the catalog once if a partition is unknown, because it may just have been created through another
    /// node.
    pub(super) async fn refresh_unless_known<T>(
        &self,
        all: &PartitionMap<T>,
    ) -> Result<(), ClassicGroupError> {
        let is_known = |(name, partitions): (&TopicName, &SortedMap<PartitionIndex, T>)| {
            let count = self.chain_named(name).map_or(0, |chain| chain.partitions());
            partitions.keys().next_back().is_none_or(|it| it.0 < count)
        };
        if !all.0.iter().all(is_known) {
            let refreshed = self.topics.refresh().await;
            refreshed.map_err(|error| ClassicGroupError::Failed(FetchError::from(error).into()))?;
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

    /// Returns the changes to store after the commits: those from [`Coordinator::implied_commits`], and the deletions
    /// that the request asked for.
    fn further_changes(
        &mut self,
        coordinator: &Coordinator,
        group: &GroupName,
    ) -> Result<Changes, ClassicGroupError> {
        let mut changes = Changes::new();
        for (chain, committed) in &self.chains {
            changes.extend(coordinator.implied_commits(group, chain, committed, &[])?);
        }
        changes.append(&mut self.deletions);
        Ok(changes)
    }
}

impl Coordinator {
    /// Returns the changes that keep a partition's other logs consistent with a new commit in the log named by
    /// `committed`.
    ///
    /// A partition has one log in each topic of its chain. The earlier logs are committed to their ends, and the later
    /// logs lose their commits. `staged` holds commits that are not stored yet; they are treated as if they were.
    pub(super) fn implied_commits(
        &self,
        group: &GroupName,
        chain: &Chain,
        committed: &SortedMap<PartitionIndex, PartitionId>,
        staged: &[(PartitionId, Commit)],
    ) -> Result<Changes, ClassicGroupError> {
        let mut offsets = offsets_of(&self.commits_with_metadata(group, chain.logs_to_fetch(&[]))?);
        offsets.extend(staged.iter().map(|(id, it)| (*id, it.offset)));
        let implied = chain
            .with_commits(&offsets)
            .implied_by(committed)
            .into_iter();
        Ok(implied.map(|(id, at)| (id, at.map(commit_at))).collect())
    }

    /// Returns a group's commits in these partitions. If the gossiped offset of a partition is higher, it replaces the
    /// commit and its metadata.
    fn commits_with_metadata(
        &self,
        group: &GroupName,
        partitions: Vec<PartitionId>,
    ) -> Result<Commits, ClassicGroupError> {
        let mut gossiped = SortedMap::new();
        self.progress.merge(group, Some(&partitions), &mut gossiped);
        let mut commits = SortedMap::from_iter(self.stored_commits(group, Some(partitions))?);
        for (id, offset) in gossiped {
            if commits.get(&id).is_none_or(|known| known.offset < offset) {
                commits.insert(id, commit_at(offset));
            }
        }
        Ok(commits)
    }
}

/// Returns the partitions whose commits the state machine has refused.
pub(super) fn refused_commits(
    answer: Option<MachineResponse>,
) -> Result<HashMap<PartitionId, Error>, ClassicGroupError> {
    let GroupReply::Committed(results) = answer.ok_or_else(stopping)?? else {
        return Err(unexpected_answer());
    };
    let refused = |(id, result): (_, Result<(), Error>)| Some((id, result.err()?));
    Ok(results.into_iter().filter_map(refused).collect())
}

fn offsets_of(commits: &Commits) -> SortedMap<PartitionId, Offset> {
    commits.iter().map(|(id, it)| (*id, it.offset)).collect()
}

/// Returns the changes that delete a partition's commit in the topic and in all its predecessors. Empty if there is no
/// such partition.
fn deletions(chain: Option<&Chain>, index: PartitionIndex) -> Changes {
    let logs = chain.into_iter().flat_map(|it| it.log_ids_of(index));
    logs.map(|id| (id, None)).collect()
}
