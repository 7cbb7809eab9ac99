//! Stages offsets in transactions, and ends them, on the group's coordinator.

use std::collections::BTreeMap;

use broker_api::error::{GroupError, Outage};
use broker_api::{ClassicError, CommittedOffset, OffsetError, PartitionMap, PartitionSet, set_of};
use groups::{
    Commit, CommitRequest, EndTransaction, Error, GroupName, MemberFence, Request, Transaction,
};
use model::PartitionId;
use wire::transaction::Outcome;

use super::links::ChainCommits;
use super::offsets::{Changes, all_partitions};
use crate::Groups;
use crate::coordinator::Coordinator;
use crate::error::stopping;
use crate::member::new_name;

impl Groups {
    /// Returns the transactions that have staged offsets in this node's groups.
    pub fn staged_transactions(&self) -> Vec<(GroupName, Transaction)> {
        let mut all = Vec::new();
        for coordinator in self.coordinators.all() {
            let machine = coordinator.machine.lock();
            all.extend(
                machine
                    .coordinator
                    .transactions()
                    .map(|(group, it)| (group.clone(), it)),
            );
        }
        all
    }

    pub(super) async fn stage_offsets(
        &self,
        coordinator: &Coordinator,
        (group, fence): (GroupName, Option<MemberFence>),
        transaction: Transaction,
        offsets: PartitionMap<Option<CommittedOffset>>,
    ) -> Result<PartitionMap<OffsetError>, ClassicError> {
        new_name::<GroupName>(group.as_str())?;
        self.refresh_unless_known(&offsets).await?;
        let mut plan = self.plan_commit(offsets);
        let offsets = std::mem::take(&mut plan.commits);
        let count = offsets.len();
        let request = Request::Stage(
            transaction,
            CommitRequest {
                group,
                fence,
                offsets,
            },
        );
        plan.note_refused(&coordinator.refused_commits(request, count).await?);
        Ok(plan.failures)
    }

    pub(super) async fn end_transaction(
        &self,
        coordinator: &Coordinator,
        group: GroupName,
        transaction: Transaction,
        outcome: Outcome,
    ) -> Result<(), ClassicError> {
        let staged = coordinator
            .machine
            .lock()
            .coordinator
            .staged(&group, transaction);
        let implied = match outcome {
            Outcome::Commit => self.implied_by_staged(coordinator, &group, &staged)?,
            Outcome::Abort => Changes::new(),
        };
        let set = implied
            .iter()
            .filter_map(|(id, it)| Some((*id, it.as_ref()?.offset)));
        let set = Vec::from_iter(staged.iter().map(|(id, it)| (*id, it.offset)).chain(set));
        let end = EndTransaction {
            group: group.clone(),
            transaction,
            outcome,
            implied,
        };
        let answer = coordinator
            .call_with_permits(Request::EndTransaction(end), set.len())
            .await;
        match answer.ok_or_else(stopping)? {
            Ok(_) | Err(Error::GroupNotFound) => {}
            Err(error) => return Err(error.into()),
        }
        coordinator.slots.notify(&group);
        // Without a write, a deposed coordinator would not notice that its successor has the offsets.
        if staged.is_empty() && !coordinator.log.is_confirmed().await {
            return Err(GroupError::CoordinatorUnavailable(Outage::EpochUnconfirmed).into());
        }
        if outcome == Outcome::Commit && !staged.is_empty() {
            self.progress.set(&group, &self.in_gossip_topics(&set));
            self.node.counts.commits.add(1);
        }
        Ok(())
    }

    /// Returns the partitions of chains whose commit an open transaction may change.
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

    /// Returns the changes that these commits imply in the other links of their chains.
    fn implied_by_staged(
        &self,
        coordinator: &Coordinator,
        group: &GroupName,
        staged: &[(PartitionId, Commit)],
    ) -> Result<Changes, ClassicError> {
        let topics = staged
            .iter()
            .filter_map(|(id, _)| self.topics.by_id(id.topic));
        let names = set_of(topics.map(|it| it.name.clone()));
        let chains = names.iter().filter_map(|name| self.chain_named(name));
        let mut changes = Changes::new();
        for chain in chains.filter(|it| it.links().len() > 1) {
            let mut commits = coordinator.commits_with_metadata(group, all_partitions(&chain))?;
            let mut committed = BTreeMap::new();
            for (id, commit) in staged {
                if chain.links().iter().any(|link| link.id == id.topic) {
                    commits.insert(*id, commit.clone());
                    committed.insert(id.index, *id);
                }
            }
            changes.extend(ChainCommits::new(&chain, &commits).implied_by(&committed));
        }
        Ok(changes)
    }
}

impl Coordinator {
    pub(crate) fn unstable_partitions(
        &self,
        group: &GroupName,
    ) -> std::collections::BTreeSet<PartitionId> {
        self.machine.lock().coordinator.unstable_partitions(group)
    }
}
