//! Commits by consumers: regular commits in partitions that they own, and late commits in those they used to own.
//!
//! A cursor states that its consumer has processed all records from an earlier commit up to the cursor. That stays true
//! after a rebalance or a timeout. So a late commit is safe, provided that it moves the offset forward and the group
//! has not been reset.

use broker_api::error::GroupError;
use groups::Request;
use model::{Offset, PartitionId};
use wire::cursor::Cursor;

use super::Groups;
use super::commit::Positions;
use super::coordinator::Coordinator;
use super::slot::{ConsumerSlot, Membership};

impl Groups {
    /// Commits a poll's `done` cursor, which marks the records that the consumer has finished. Never moves a committed
    /// offset back.
    pub(super) async fn commit_done(
        &self,
        coordinator: &Coordinator,
        slot: &ConsumerSlot,
        positions: Positions,
    ) -> Result<(), GroupError> {
        let owned = self
            .commit_owned(coordinator, slot, &positions, false)
            .await;
        let is_late = is_incomplete(&owned)
            && self
                .commit_late(coordinator, slot, &positions)
                .await?
                .is_some();
        let result = if is_late { Ok(()) } else { owned.map(drop) };
        self.finish_commit(coordinator, slot, &positions, result)
    }

    /// Handles an explicit commit request. Marks the consumer's batch as finished if it was delivered with `cursor`.
    ///
    /// The request may move the offsets of owned partitions backwards, unless another consumer may have committed
    /// beyond this one. In other partitions it is a late commit. That is rejected if it advances no offset and another
    /// member has taken over the consumer's records.
    pub(super) async fn commit_explicitly(
        &self,
        coordinator: &Coordinator,
        slot: &ConsumerSlot,
        positions: Positions,
        cursor: &Cursor,
    ) -> Result<(), GroupError> {
        let name = &slot.consumer;
        let (is_overtaken, is_displaced) = coordinator.with_deliveries(slot, |deliveries, now| {
            deliveries.begin_commit(now, name, cursor);
            (deliveries.is_overtaken(name), deliveries.is_displaced(name))
        });
        let owned = self
            .commit_owned(coordinator, slot, &positions, !is_overtaken)
            .await;
        if !is_incomplete(&owned) {
            return self.finish_commit(coordinator, slot, &positions, owned.map(drop));
        }
        let result = match self.commit_late(coordinator, slot, &positions).await? {
            Some(has_advanced) if has_advanced || !is_displaced => Ok(()),
            _ => owned.and(Err(GroupError::Rebalanced)),
        };
        self.finish_commit(coordinator, slot, &positions, result)
    }

    /// Commits the positions in the partitions that the member owns. Returns true if it owns the partitions of all
    /// positions.
    async fn commit_owned(
        &self,
        coordinator: &Coordinator,
        slot: &ConsumerSlot,
        positions: &Positions,
        may_rewind: bool,
    ) -> Result<bool, GroupError> {
        let _turn = slot.committing.lock().await;
        let handover = coordinator.handovers.of(&slot.group);
        let _shared = handover.commits.read().await;

        let commit = async |membership: &Membership, may_rewind: bool| {
            let is_owned =
                |(id, _): &(PartitionId, Offset)| membership.partitions.binary_search(id).is_ok();
            let mut owned = positions.clone();
            owned.retain(is_owned);
            let is_all = owned.len() == positions.len();
            if !may_rewind {
                owned = advancing(coordinator, slot, owned);
            }
            let committed = self.commit_positions(coordinator, slot, membership, owned);
            committed.await.map(|()| is_all)
        };

        let membership = coordinator.known_membership(slot)?;
        match commit(&membership, may_rewind).await {
            Err(GroupError::Rebalanced) => match coordinator.since_rebalanced(slot, &membership) {
                Some(current) => {
                    // The request counts as a heartbeat even if nothing is left to commit.
                    let group = slot.group.clone();
                    let fence = slot.fence(&current);
                    coordinator.call_now(Request::Heartbeat { group, fence });
                    // Retry without rewinding: another member may have committed further during the rebalance.
                    commit(&current, false).await
                }
                None => Err(GroupError::Rebalanced),
            },
            result => result,
        }
    }

    /// Commits the positions that are ahead of the group's commits, regardless of which member owns their partitions.
    /// Returns whether there were any such positions, or `None` if the consumer may not commit late.
    async fn commit_late(
        &self,
        coordinator: &Coordinator,
        slot: &ConsumerSlot,
        positions: &Positions,
    ) -> Result<Option<bool>, GroupError> {
        let handover = coordinator.handovers.of(&slot.group);
        let _exclusive = handover.commits.write().await;
        if !coordinator.with_deliveries(slot, |it, _| it.is_known(&slot.consumer)) {
            return Ok(None);
        }
        let positions = advancing(coordinator, slot, positions.clone());
        if positions.is_empty() {
            return Ok(Some(false));
        }
        coordinator.with_deliveries(slot, |it, _| it.overtake(&slot.consumer, &positions));
        let gossiped = self.shared_positions(&slot.group, &positions);
        let committed = coordinator.commit(Request::LateCommit, &slot.group, None, positions);
        committed.await.map_err(|error| slot.refused(&error))?;
        self.progress.advance(&slot.group, &gossiped);
        self.node.counts.commits.add(1);
        Ok(Some(true))
    }

    /// Marks the records that a commit covers as no longer held by the consumer.
    ///
    /// In a gossip topic, a commit that was refused because of the consumer's membership still succeeds, and advances
    /// the gossiped progress. The consumer may have been a member on the other side of a network partition.
    fn finish_commit(
        &self,
        coordinator: &Coordinator,
        slot: &ConsumerSlot,
        positions: &Positions,
        result: Result<(), GroupError>,
    ) -> Result<(), GroupError> {
        if let Err(error) = result {
            let gossiped = self.in_gossip_topics(positions);
            if gossiped.is_empty() || !is_fenced(&error) {
                return Err(error);
            }
            self.progress.advance(&slot.group, &gossiped);
        }
        coordinator.with_deliveries(slot, |it, now| it.committed(now, &slot.consumer, positions));
        Ok(())
    }
}

/// Returns whether a commit of owned partitions has left positions uncommitted, which then need a late commit.
fn is_incomplete(owned: &Result<bool, GroupError>) -> bool {
    owned.as_ref().map_or_else(is_fenced, |is_all| !is_all)
}

const fn is_fenced(error: &GroupError) -> bool {
    matches!(error, GroupError::NotMember { .. } | GroupError::Rebalanced)
}

fn advancing(
    coordinator: &Coordinator,
    slot: &ConsumerSlot,
    mut positions: Positions,
) -> Positions {
    let asked = positions.iter().map(|(partition, _)| *partition).collect();
    let known = coordinator.commits(&slot.group, Some(asked));
    positions.retain(|(partition, offset)| known.get(partition).is_none_or(|known| offset > known));
    positions
}
