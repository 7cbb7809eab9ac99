//! Connects polls to the [`DeliveryTracker`] of their group, so that a partition has one reader at a time.
//!
//! A group's [`HandoverState`] tracks the records that consumers have received and not committed.

use std::cell::OnceCell;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use groups::{
    Delivery, DeliveryAllowance, DeliveryRequest, DeliveryTracker, GroupLookup, GroupName,
    InstanceId, PartitionStall,
};
use model::{Delivered, Instant, Offset, PartitionId, TopicId};
use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::sync::RwLock;
use wire::Cursor;

use super::coordinator::Coordinator;
use super::slot::ConsumerSlot;

#[derive(Debug, Default)]
pub(super) struct HandoverStates(Mutex<SortedMap<GroupName, Arc<HandoverState>>>);

/// The in-memory state of one group that outlives its members' sessions.
#[derive(Debug, Default)]
pub(super) struct HandoverState {
    /// Locked before the coordinator's machine, never after it.
    deliveries: Mutex<DeliveryTracker>,
    /// Orders commits, because one commit cannot see another until that is stored.
    ///
    /// Partition owners take the lock in shared mode, because they commit different partitions. Late commits and resets
    /// take it exclusively, so that no commit undoes another.
    pub(super) commits: RwLock<()>,
}

/// The records of one topic in a response to a member.
pub(super) struct MemberBatch<'a> {
    pub(super) records: &'a [Delivered],
    /// The number of records in the whole response. It is used to measure the member's processing rate.
    pub(super) count: usize,
    /// True if the member will commit the records later. Until it does, no other member gets their partitions.
    pub(super) will_commit: bool,
    /// True if the member's next commit marks the batch as finished, whatever its cursor. Set for a response with
    /// several topics, which has no single cursor to compare the commit with.
    pub(super) ends_with_any_commit: bool,
}

/// The coordinator's view of one group while a poll claims its partitions.
struct GroupView<'a> {
    coordinator: &'a Coordinator,
    group: &'a GroupName,
    members: OnceCell<HashSet<InstanceId>>,
}

impl HandoverStates {
    /// Returns a group's delivery state, or a temporary empty one if the group has none.
    pub(super) fn of(&self, group: &GroupName) -> Arc<HandoverState> {
        self.0.lock().get(group).cloned().unwrap_or_default()
    }

    pub(super) fn has(&self, group: &GroupName) -> bool {
        self.0.lock().contains_key(group)
    }

    pub(super) fn knows(&self, slot: &ConsumerSlot) -> bool {
        self.of(&slot.group)
            .deliveries
            .lock()
            .is_known(&slot.consumer)
    }

    /// Forgets a consumer, which then can no longer commit late. Also forgets its group if it was the group's last
    /// consumer.
    pub(super) fn forget(&self, slot: &ConsumerSlot) {
        let mut handovers = self.0.lock();
        let is_unused = handovers.get(&slot.group).is_some_and(|handover| {
            let mut deliveries = handover.deliveries.lock();
            deliveries.leave(&slot.consumer);
            deliveries.is_empty() && Arc::strong_count(handover) == 1
        });
        if is_unused {
            handovers.remove(&slot.group);
        }
    }

    /// Forgets inactive consumers, deleted topics, and groups without consumers.
    pub(super) fn prune(&self, now: Instant, is_deleted: impl Fn(TopicId) -> bool) {
        self.0.lock().retain(|_, handover| {
            handover.deliveries.lock().prune(now, &is_deleted) || Arc::strong_count(handover) > 1
        });
    }
}

impl HandoverState {
    /// Forgets all deliveries, so that earlier cursors can no longer be committed late.
    pub(super) fn clear(&self) {
        *self.deliveries.lock() = DeliveryTracker::default();
    }
}

impl Coordinator {
    /// Runs `change` on the deliveries of a consumer's group, and wakes the polls that it unblocks.
    pub(super) fn with_deliveries<T>(
        &self,
        slot: &ConsumerSlot,
        change: impl FnOnce(&mut DeliveryTracker, Instant) -> T,
    ) -> T {
        let handover = self.handovers.of(&slot.group);
        let mut deliveries = handover.deliveries.lock();
        let result = change(&mut deliveries, self.log.clock.now());
        if deliveries.take_released() {
            slot.changed.notify_waiters();
        }
        result
    }

    /// Marks the records that a transaction has committed as no longer held by their consumers. The caller wakes the
    /// group's polls.
    pub(super) fn finish_deliveries(&self, group: &GroupName, positions: &[(PartitionId, Offset)]) {
        let handover = self.handovers.of(group);
        handover
            .deliveries
            .lock()
            .committed_for_readers(self.log.clock.now(), positions);
    }

    pub(super) fn stalls(&self, group: &GroupName, age_min: Duration) -> Vec<PartitionStall> {
        let handover = self.handovers.of(group);
        handover
            .deliveries
            .lock()
            .stalls(self.log.clock.now(), age_min)
    }

    pub(super) fn claim(
        &self,
        slot: &ConsumerSlot,
        claim: &DeliveryRequest<'_>,
    ) -> DeliveryAllowance {
        // Create the group's delivery state if necessary. Holding a clone keeps `prune` from removing it before it has
        // its first consumer.
        let _handover = Arc::clone(
            self.handovers
                .0
                .lock()
                .entry(slot.group.clone())
                .or_default(),
        );
        let view = GroupView {
            coordinator: self,
            group: &slot.group,
            members: OnceCell::new(),
        };
        let mut grant =
            self.with_deliveries(slot, |deliveries, now| deliveries.claim(now, claim, &view));
        // Withhold the partitions that have staged offsets: the previous owner's open transaction may still commit
        // their records.
        let unstable = self.unstable_partitions(&slot.group);
        grant.partitions.retain(|id| !unstable.contains(id));
        grant
    }

    /// Makes a classic or reconciling member the reader of these partitions. Returns false while another member holds
    /// uncommitted records in any of them.
    pub(super) fn hand_over(
        &self,
        group: &GroupName,
        partitions: &[PartitionId],
        to: &InstanceId,
    ) -> bool {
        let view = GroupView {
            coordinator: self,
            group,
            members: OnceCell::new(),
        };
        let handover = self.handovers.of(group);
        let mut deliveries = handover.deliveries.lock();
        deliveries.hand_over(self.log.clock.now(), partitions, to, &view)
    }

    /// Records the delivery of a batch. Returns false if the response must not be sent.
    ///
    /// A member that polls again before it has finished its records may lose a partition in the meantime. That
    /// partition stays in `cursor` until its records are committed, so committing any later cursor completes the
    /// handover.
    pub(super) fn deliver(
        &self,
        slot: &ConsumerSlot,
        claim: &DeliveryRequest<'_>,
        grant: &DeliveryAllowance,
        cursor: &mut Cursor,
        batch: &MemberBatch<'_>,
    ) -> bool {
        let mut offsets = SortedMap::new();
        for record in batch.records.iter().filter(|_| batch.will_commit) {
            let end = record.offset.saturating_add(1);
            let range = offsets.entry(record.partition);
            range.or_insert(record.offset..end).end = end;
        }

        self.with_deliveries(slot, |deliveries, now| {
            if let Some(after) = claim.after {
                for index in deliveries.held_by(claim.consumer, claim.topic) {
                    if let (None, Some(at)) = (cursor.position(index), after.position(index)) {
                        cursor.set(index, at);
                    }
                }
            }

            let any = Cursor::awaiting();
            let has_records = !batch.records.is_empty();
            let delivery = Delivery {
                records: if has_records { batch.count } else { 0 },
                offsets,
                cursor: if batch.ends_with_any_commit {
                    &any
                } else {
                    &*cursor
                },
            };
            deliveries.deliver(now, claim, grant, delivery)
        })
    }
}

impl GroupLookup for GroupView<'_> {
    fn is_member(&self, consumer: &InstanceId) -> bool {
        let members = self.members.get_or_init(|| {
            let described = self.coordinator.description(self.group);
            let members = described.into_iter().flat_map(|group| group.members);
            members.filter_map(|member| member.instance).collect()
        });
        members.contains(consumer)
    }

    fn commit(&self, partition: PartitionId) -> Option<Offset> {
        let mut commits = self.coordinator.commits(self.group, Some(vec![partition]));
        commits.remove(&partition)
    }
}
