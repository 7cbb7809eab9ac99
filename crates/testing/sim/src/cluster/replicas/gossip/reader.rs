//! Checks G7 on the records that one reader of a gossip topic receives.

use broker::PollResponse;
use model::{Offset, PartitionId};
use sorted::{SortedMap, SortedSet};

use super::super::check::G7;
use super::super::contents::{BatchNumber, StoredBatch};
use super::super::origins::OriginLogModel;
use super::super::publishers::{Topic, batch_of};
use crate::check::{Violation, ensure};

pub(super) struct ReaderChecker {
    origins: OriginLogModel,
    /// True until the nodes have converged. A batch may be in two origin logs, and a node that lacks one of them cannot
    /// recognise the other copy as a duplicate.
    may_get_both_copies: bool,
    next: SortedMap<PartitionId, Offset>,
    begun: SortedSet<BatchNumber>,
}

impl ReaderChecker {
    pub(super) const fn during_faults(origins: OriginLogModel) -> Self {
        Self {
            origins,
            may_get_both_copies: true,
            next: SortedMap::new(),
            begun: SortedSet::new(),
        }
    }

    pub(super) fn after_convergence(origins: OriginLogModel) -> Self {
        Self {
            may_get_both_copies: false,
            ..Self::during_faults(origins)
        }
    }

    pub(super) fn receive(
        &mut self,
        topic: &Topic,
        polled: &PollResponse,
    ) -> Result<(), Violation> {
        ensure(polled.gaps.is_empty(), G7, || {
            format!("a reader got an unexpected gap: {:?}", polled.gaps)
        })?;
        for delivered in &polled.records {
            let log = topic.partition(delivered.partition);
            let at = delivered.offset;
            let expected = self.next_unread(log, self.may_get_both_copies.then_some(at));
            let expected = expected.map(|(at, batch)| (at, batch.number, batch.base));
            let given = batch_of(&delivered.record, at).map(|(number, base)| (at, number, base));
            ensure(given == expected && given.is_some(), G7, || {
                format!("{log}: a reader was given {given:?}, next is {expected:?}")
            })?;
            self.begun.extend(given.map(|(_, number, _)| number));
            self.next.insert(log, at.saturating_add(1));
        }
        Ok(())
    }

    /// Returns the offset and batch that the reader must get next from a log. Skips batches that it has already read in
    /// another log, unless such a batch starts at the offset `repeat`.
    pub(super) fn next_unread(
        &self,
        log: PartitionId,
        repeat: Option<Offset>,
    ) -> Option<(Offset, StoredBatch)> {
        let mut from = self.next.get(&log).copied().unwrap_or_default();
        loop {
            let (at, batch) = self.origins.next_in(log, from)?;
            if at > batch.base || Some(at) == repeat || !self.begun.contains(&batch.number) {
                return Some((at, batch));
            }
            from = batch.end;
        }
    }
}
