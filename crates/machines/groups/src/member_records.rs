//! The records of a group's reconciling members, and the partitions that they hold.
//!
//! A partition is free only if no stored or in-flight record holds it. So no two restored members hold the same
//! partition, whichever writes survive a crash.

use alloc::sync::Arc;

use model::PartitionId;
use sorted::{Entry, SortedMap};

use crate::commits::Slot;
use crate::{MemberId, ReconcilingMember, WriteId};

pub(crate) type MemberValue = Option<Arc<ReconcilingMember>>;

#[derive(Debug, Default)]
pub(crate) struct MemberRecords {
    by_id: SortedMap<MemberId, MemberRecord>,
    /// The number of stored and in-flight records that hold each partition.
    holders: SortedMap<PartitionId, usize>,
}

#[derive(Debug)]
struct MemberRecord {
    slot: Slot<Arc<ReconcilingMember>>,
    /// The latest write, while it is in flight.
    latest: Option<LatestWrite>,
}

#[derive(Debug, Clone, Copy)]
struct LatestWrite {
    ticket: WriteId,
    is_tombstone: bool,
}

impl MemberRecords {
    pub(crate) fn restore(&mut self, id: MemberId, state: &Arc<ReconcilingMember>) {
        self.count(Some(state));
        let slot = Slot::new(Some(state.clone()));
        let latest = None;
        self.by_id.insert(id, MemberRecord { slot, latest });
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(crate) fn is_held(&self, partition: PartitionId) -> bool {
        self.holders.contains_key(&partition)
    }

    pub(crate) fn stored(&self, id: &MemberId) -> Option<&Arc<ReconcilingMember>> {
        self.by_id.get(id)?.slot.value()
    }

    pub(crate) fn all_stored(&self) -> impl Iterator<Item = (&MemberId, &Arc<ReconcilingMember>)> {
        let all = self.by_id.iter();
        all.filter_map(|(id, record)| Some((id, record.slot.value()?)))
    }

    /// Returns the members that have a record, and whose latest write is not a tombstone.
    pub(crate) fn undeleted(&self) -> impl Iterator<Item = &MemberId> {
        let is_deleted = |it: &MemberRecord| it.latest.is_some_and(|it| it.is_tombstone);
        let all = self.by_id.iter();
        all.filter(move |(_, it)| !is_deleted(it)).map(|(id, _)| id)
    }

    pub(crate) fn latest_write(&self, id: &MemberId) -> Option<WriteId> {
        Some(self.by_id.get(id)?.latest?.ticket)
    }

    pub(crate) fn propose(&mut self, id: &MemberId, ticket: WriteId, value: &MemberValue) {
        self.count(value.as_ref());
        let record = self.by_id.entry(id.clone()).or_insert(MemberRecord {
            slot: Slot::new(None),
            latest: None,
        });
        record.slot.propose();
        record.latest = Some(LatestWrite {
            ticket,
            is_tombstone: value.is_none(),
        });
    }

    /// Records the completion of the write `ticket`, which wrote the given value.
    pub(crate) fn end_write(
        &mut self,
        id: &MemberId,
        ticket: WriteId,
        is_stored: bool,
        value: MemberValue,
    ) {
        let Some(record) = self.by_id.get_mut(id) else {
            return;
        };
        record.latest.take_if(|it| it.ticket == ticket);
        let void = if is_stored {
            let replaced = record.slot.value().cloned();
            record.slot.confirm(value);
            replaced
        } else {
            record.slot.abandon();
            value
        };
        if record.slot.is_vacant() {
            self.by_id.remove(id);
        }
        for held in void.iter().flat_map(|it| &it.held) {
            if let Entry::Occupied(mut count) = self.holders.entry(held.partition) {
                *count.get_mut() -= 1;
                if *count.get() == 0 {
                    count.remove();
                }
            }
        }
    }

    fn count(&mut self, state: Option<&Arc<ReconcilingMember>>) {
        for held in state.iter().flat_map(|it| &it.held) {
            *self.holders.entry(held.partition).or_default() += 1;
        }
    }
}
