//! The parts of a queue that only share groups use.

use alloc::vec::Vec;

use model::{Offset, PartitionId, PartitionIndex};
use sorted::{SortedMap, SortedSet};
use wire::Cursor;

use super::Queue;
use crate::{
    Error, FAILED_KEPT_MAX, Message, MessageNumber, MessageState, QueueReply, SeekRequest,
    ShareGroupConfig,
};

impl Queue {
    /// Makes a new queue part of a share group, from its first write on.
    #[must_use]
    pub fn with_sharing(mut self, sharing: Option<ShareGroupConfig>) -> Self {
        self.set_sharing(sharing);
        self
    }

    pub const fn sharing(&self) -> Option<&ShareGroupConfig> {
        self.sharing.as_ref()
    }

    /// Returns the start offsets that a seek has set for the successors of the cursor's topic; see
    /// [`SeekRequest::floors`].
    pub fn floors(&self) -> impl Iterator<Item = (PartitionId, Offset)> {
        self.floors.iter().map(|(id, at)| (*id, *at))
    }

    /// Returns the first offset and the count of the open and parked messages in each partition, excluding failed
    /// messages.
    pub fn unfinished_by_partition(&self) -> SortedMap<PartitionId, (Offset, u64)> {
        let open = self
            .open
            .iter()
            .filter(|(_, it)| it.status.state != MessageState::Failed);
        let open = open.map(|(_, it)| (it.message.partition, it.message.offset, 1));
        let parked = self.open.parked().values();
        let mut all = SortedMap::new();
        for (id, offset, count) in open.chain(parked.map(|it| (it.partition, it.from, it.count))) {
            let (first, sum) = all.entry(id).or_insert((offset, 0));
            *first = offset.min(*first);
            *sum += count;
        }
        all
    }

    /// Returns the starved partitions: takes are waiting for them, but the queue has stopped reading because it has
    /// enough ready messages in other partitions.
    pub fn starved(&self) -> SortedSet<PartitionIndex> {
        if self.definition.settings.paused || !self.has_read_enough() {
            return SortedSet::new();
        }
        let selections = self.takes.values().filter_map(|it| it.selection.as_ref());
        let wanted = selections.flat_map(|it| &it.partitions).copied();
        wanted.filter(|it| self.open.may_lock(*it)).collect()
    }

    /// Marks `count` newly read messages as a batch that takes keep together, because the host has them as one stored
    /// batch. Returns the number of the first message. Returns `None` if some of the messages were not opened, or are
    /// subject to key order. The mark is not persisted.
    pub fn mark_batch(
        &mut self,
        partition: PartitionId,
        base: Offset,
        count: usize,
    ) -> Option<MessageNumber> {
        let first = self.numbers_at(partition, base).pop()?;
        self.open.mark_batch(first, count).then_some(first)
    }

    pub(super) fn share(&mut self, sharing: ShareGroupConfig) -> QueueReply {
        self.set_sharing(Some(sharing));
        self.storage.require_write();
        QueueReply::Done
    }

    pub(super) fn set_sharing(&mut self, sharing: Option<ShareGroupConfig>) {
        self.open
            .set_max_locks(sharing.as_ref().and_then(|it| it.max_locks));
        self.sharing = sharing;
    }

    pub(super) fn seek(&mut self, seek: SeekRequest) -> Result<QueueReply, Error> {
        self.check_unused()?;
        self.close_partitions(|it| seek.moved.contains(it));
        self.cursors.topic = seek.cursor;
        self.floors = seek.floors.into_iter().collect();
        self.storage.require_snapshot();
        Ok(QueueReply::Done)
    }

    pub(super) fn unbind(&mut self) -> Result<QueueReply, Error> {
        self.reset(Cursor::awaiting())?;
        self.definition.topic = None;
        self.totals.in_failed_topic = 0;
        Ok(QueueReply::Done)
    }

    /// Removes from `found` the messages below their partition's floor (the start offset that a seek has set), and
    /// raises the cursor to the floors.
    pub(super) fn apply_floors(&mut self, found: &mut Vec<Message>) {
        if self.floors.is_empty() {
            return;
        }
        found.retain(|it| self.floors.get(&it.partition) <= Some(&it.offset));
        let cursor = &mut self.cursors.topic;
        for (id, floor) in &self.floors {
            // This leaves a placeholder position, such as "the end of the partition", unchanged, because it compares
            // higher than every offset. A later read resolves it.
            if id.topic == cursor.topic() && cursor.position(id.index) < Some(*floor) {
                cursor.set(id.index, *floor);
            }
        }
    }

    /// Discards the oldest failed messages of a queue that has too many.
    pub(super) fn cap_failed(&mut self) {
        let kept = FAILED_KEPT_MAX.min(self.definition.settings.max_open / 2);
        let excess = self.open.counts().failed.saturating_sub(kept.into());
        if excess > 0 && self.caps_failed() {
            let oldest = self.open.failed(MessageNumber::default());
            for number in Vec::from_iter(oldest.take(excess as usize)) {
                self.close(number, false);
            }
        }
    }

    /// If the queue caps its failed messages, closes those whose records have been deleted. They do not count as lost,
    /// because such a queue is allowed to discard failed messages anyway.
    pub(super) fn forget_failed_before(&mut self, partition: PartitionId, end: Offset) {
        if self.caps_failed() {
            self.close_before_if(partition, end, |status| {
                status.state == MessageState::Failed
            });
        }
    }

    fn caps_failed(&self) -> bool {
        self.sharing.as_ref().is_some_and(|it| it.caps_failed)
            && self.definition.settings.failed_topic.is_none()
    }
}
