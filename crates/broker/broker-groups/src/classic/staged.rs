//! Stages the offsets of classic members in transactions, on the group's coordinator.

use broker_api::{ClassicGroupError, CommittedOffset, OffsetError, PartitionMap, PartitionSet};
use groups::{Commit, CommitRequest, GroupName, MemberFence, Request, Transaction};
use model::PartitionId;
use sorted::{SortedMap, SortedSet};

use super::offsets::{Changes, refused_commits};
use crate::Groups;
use crate::coordinator::Coordinator;
use crate::member::new_name;

impl Groups {
    pub(super) async fn stage_offsets(
        &self,
        coordinator: &Coordinator,
        group: GroupName,
        fence: Option<MemberFence>,
        transaction: Transaction,
        offsets: PartitionMap<Option<CommittedOffset>>,
    ) -> Result<PartitionMap<OffsetError>, ClassicGroupError> {
        new_name::<GroupName>(group.as_str())?;
        self.refresh_unless_known(&offsets).await?;
        let mut plan = self.plan_commit(offsets);
        let offsets = std::mem::take(&mut plan.commits);
        let stage = move |request: CommitRequest| Request::Stage(transaction, request);
        let answer = coordinator.call_commit(stage, &group, fence, offsets);
        plan.note_refused(&refused_commits(answer.await)?);
        Ok(plan.failures)
    }

    /// Returns the partitions whose commit an open transaction may change. They are identified by topic name, so a
    /// predecessor's partition counts as a partition of the current topic.
    pub(super) fn unstable_partitions(
        &self,
        coordinator: &Coordinator,
        group: &GroupName,
    ) -> PartitionSet {
        let mut unstable = PartitionSet::default();
        for id in coordinator.unstable_partitions(group) {
            if let Some(topic) = self.topics.by_id(id.topic) {
                unstable.insert(&topic.name, id.index, ());
            }
        }
        unstable
    }

    /// Returns the changes that committing `staged` requires in the earlier and later logs of the same partitions. See
    /// [`Coordinator::implied_commits`].
    pub(crate) fn implied_by_staged(
        &self,
        coordinator: &Coordinator,
        group: &GroupName,
        staged: &[(PartitionId, Commit)],
    ) -> Result<Changes, ClassicGroupError> {
        let topics = staged
            .iter()
            .filter_map(|(id, _)| self.topics.by_id(id.topic));
        let names = SortedSet::from_iter(topics.map(|it| it.name.clone()));
        let chains = names.iter().filter_map(|name| self.chain_named(name));
        let mut changes = Changes::new();
        for chain in chains {
            let own = staged.iter().filter(|(id, _)| chain.contains(id.topic));
            let committed = SortedMap::from_iter(own.map(|(id, _)| (id.index, *id)));
            changes.extend(coordinator.implied_commits(group, &chain, &committed, staged)?);
        }
        Ok(changes)
    }
}
