//! Describes a group with reconciling members.

use alloc::sync::Arc;

use model::PartitionId;
use sorted::SortedSet;

use crate::group::{Group, State};
use crate::insert::InsertAll;
use crate::member::Member;
use crate::record::AssignmentSource;
use crate::topics::Topics;
use crate::{GroupTargets, MemberTargets, ReconciliationState};

impl Group {
    /// Returns the state of a group that has reconciling members, or of an empty group whose last members were
    /// reconciling members. Returns `None` for any other group.
    pub(in crate::group) fn reconciliation_state(&self) -> Option<ReconciliationState> {
        let mut states = self.members.iter().filter_map(Member::state);
        match self.state {
            State::Empty { .. } if self.assigner == AssignmentSource::Reconciler => {
                Some(ReconciliationState::Empty)
            }
            _ if self.members.reconciling() == 0 => None,
            State::Stable if states.all(|it| it.is_away || self.is_settled(it)) => {
                Some(ReconciliationState::Stable)
            }
            State::Stable => Some(ReconciliationState::Reconciling),
            _ => Some(ReconciliationState::Assigning),
        }
    }

    pub(crate) fn targets(&self, topics: &Topics) -> Option<GroupTargets> {
        let members = self.members.iter();
        Some(GroupTargets {
            state: self.reconciliation_state()?,
            generation: self.generation,
            assignor: self.assignor(),
            members: members.map(|it| self.targets_of(it, topics)).collect(),
        })
    }

    fn targets_of(&self, member: &Member, topics: &Topics) -> MemberTargets {
        let links = member.assignment.partitions().into_iter();
        let chains = links
            .flat_map(|it| it.iter())
            .map(|it| topics.in_oldest(*it));
        let assigned: SortedSet<PartitionId> = chains.insert_all();
        let assigned: Arc<[PartitionId]> = assigned.into_iter().collect();

        let rejoining = MemberTargets {
            member: member.id.clone(),
            instance: member.instance.clone(),
            rack: None,
            client: member.client.clone(),
            host: member.host.clone(),
            is_reconciling: false,
            epoch: Some(self.generation),
            names: member.subscription.topics().iter().cloned().collect(),
            pattern: None,
            target: assigned.clone(),
            assigned,
        };

        let Some(state) = member.state() else {
            return rejoining;
        };
        MemberTargets {
            rack: state.rack.clone(),
            is_reconciling: true,
            epoch: (!state.is_away).then_some(state.epoch),
            names: state.selection.names.iter().cloned().collect(),
            pattern: state.selection.pattern.as_ref().map(|(it, _)| it.clone()),
            assigned: if state.is_away {
                state.target.clone()
            } else {
                state.assigned().collect()
            },
            target: state.target.clone(),
            ..rejoining
        }
    }
}
