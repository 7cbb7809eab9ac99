//! Serves the heartbeats of reconciling members (KIP-848), on the group's coordinator.

use std::time::Duration;

use groups::{
    Error, GroupName, GroupReply, InstanceId, MemberEpoch, MemberFence, MemberId, PatternUpdate,
    ReconcileRequest, Request, TimingSetting,
};
use model::PartitionId;
use sorted::SortedSet;

use super::{ClassicResult, unexpected_answer};
use crate::Groups;
use crate::coordinator::Coordinator;
use crate::error::stopping;
use crate::member::new_name;
use crate::message::classic::ClassicResponse;

impl Groups {
    pub(super) async fn reconcile(
        &self,
        coordinator: &Coordinator,
        heartbeat: Box<ReconcileRequest>,
    ) -> ClassicResult {
        let group = heartbeat.group.clone();
        if heartbeat.epoch == MemberEpoch::Joining {
            new_name::<GroupName>(group.as_str())?;
            if let Some(member) = &heartbeat.member {
                new_name::<MemberId>(member.as_str())?;
            }
            if let Some(instance) = &heartbeat.instance {
                new_name::<InstanceId>(instance.as_str())?;
            }
        }

        let handed_over = coordinator.hand_over_pending(&heartbeat);
        let answer = coordinator.call(Request::Reconcile {
            heartbeat,
            handed_over,
        });
        let GroupReply::Reconciled(reply) = answer.await.ok_or_else(stopping)?? else {
            return Err(unexpected_answer());
        };

        if !reply.is_settled {
            coordinator.slots.notify(&group);
        }
        if reply.has_gained {
            let fence = MemberFence {
                member: reply.member.clone(),
                instance: None,
                generation: reply.epoch,
            };
            let assigned = self.in_chains(&reply.partitions);
            Box::pin(self.hold_records(coordinator, group, fence, assigned)).await?;
        }

        Ok(ClassicResponse::Reconciled(reply))
    }
}

impl Coordinator {
    pub(super) async fn rematch(&self, rematch: PatternUpdate) -> ClassicResult {
        let group = rematch.group.clone();
        let answer = self.call(Request::Rematch(rematch)).await;
        let GroupReply::Rematched { is_changed } = answer.ok_or_else(stopping)?? else {
            return Err(unexpected_answer());
        };
        if is_changed {
            self.slots.notify(&group);
        }
        Ok(ClassicResponse::Rematched { is_changed })
    }

    pub(super) async fn timings(
        &self,
        group: GroupName,
        changes: Vec<(TimingSetting, Option<Duration>)>,
    ) -> ClassicResult {
        let timings = || self.machine.lock().coordinator.timings(&group);
        if changes.iter().any(|(_, it)| it.is_some())
            || !changes.is_empty() && !timings().is_empty()
        {
            new_name::<GroupName>(group.as_str())?;
            let answer = self.call(Request::SetTimings(group.clone(), changes)).await;
            answer.ok_or_else(stopping)??;
        }
        Ok(ClassicResponse::Timings(timings()))
    }

    pub(super) fn targets(&self, group: &GroupName) -> ClassicResult {
        let targets = self.machine.lock().coordinator.targets(group);
        Ok(ClassicResponse::Targets(
            targets.ok_or(Error::GroupNotFound)?,
        ))
    }

    /// Tries to hand over the partitions that a member is waiting for, and returns those for which this succeeded. A
    /// partition can be handed over once no member that reads through the coordinator has uncommitted records in it.
    ///
    /// Returns `None` if the group has no members that read through the coordinator.
    fn hand_over_pending(&self, heartbeat: &ReconcileRequest) -> Option<SortedSet<PartitionId>> {
        let group = &heartbeat.group;
        if !self.handovers.has(group) {
            return None;
        }
        let Some(member) = &heartbeat.member else {
            return Some(SortedSet::new());
        };
        let reader = member.as_str().parse().ok()?;
        let mut pending = self.with_machine(|it| it.pending_partitions(group, member));
        pending.retain(|(_, links)| self.hand_over(group, links, &reader));
        Some(pending.into_iter().map(|(id, _)| id).collect())
    }
}
