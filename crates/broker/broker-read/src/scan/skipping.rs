//! Decides which stored batches a reader does not get.

use broker_api::{DuplicatePolicy, Isolation};
use broker_partitions::log_reader::BatchVisibility;
use wire::Batch;
use wire::transaction::Marker;

use super::{ReadPurpose, ScanRange};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BatchAction {
    Deliver,
    Skip,
    /// Stops reading the log before the batch, and leaves the batch to a later read.
    Defer,
}

impl ScanRange<'_> {
    /// Returns true if the reader does not get a batch now: a control batch, an aborted one, or a duplicate.
    pub(crate) fn skips(&mut self, batch: &Batch) -> bool {
        let header = batch.header();
        match self.treatment_of(batch) {
            BatchAction::Deliver => return false,
            BatchAction::Skip => {
                self.skipped += header.size;
                self.pass(header.last_offset);
            }
            BatchAction::Defer => self.end = self.end.min(header.base_offset),
        }
        true
    }

    fn treatment_of(&self, batch: &Batch) -> BatchAction {
        let header = batch.header();
        if header.base_offset >= self.end {
            return BatchAction::Defer;
        }

        let is_withheld = || {
            self.isolation == Isolation::Committed
                && self.replica.is_some_and(|it| it.withholds(&header))
        };
        match self.purpose {
            ReadPurpose::Peer => BatchAction::Deliver,
            _ if is_withheld() => BatchAction::Skip,
            ReadPurpose::Exact if Marker::read(batch).is_some() => BatchAction::Skip,
            ReadPurpose::Exact => BatchAction::Deliver,
            _ if !BatchVisibility::Published.includes(&header) => BatchAction::Skip,
            // A partly read batch is always finished.
            _ if self.next > header.base_offset => BatchAction::Deliver,
            _ => self.treatment_of_copy(batch),
        }
    }

    /// Applies the reader's [`DuplicatePolicy`] to a batch that may also be stored in another origin log.
    fn treatment_of_copy(&self, batch: &Batch) -> BatchAction {
        let at = (self.partition, batch.header().base_offset);
        if !self.topic.has_other_copies(at) {
            return BatchAction::Deliver;
        }

        match self.duplicates {
            DuplicatePolicy::All => BatchAction::Deliver,
            DuplicatePolicy::AllWithKeys if has_keys(batch) => BatchAction::Deliver,
            DuplicatePolicy::Primary if self.topic.has_primary_copy(at, None) => BatchAction::Skip,
            DuplicatePolicy::Primary => BatchAction::Deliver,
            _ if self.topic.has_passed_copy(at, self.received) => BatchAction::Skip,
            // The other copy is in this response, but the reader may not get it: a merge by time can leave records for a later
            // read, and a client may resume in the middle of the response. So leave the decision to the next read.
            _ if self.topic.has_passed_copy(at, self.positions) => BatchAction::Defer,
            DuplicatePolicy::FirstReached | DuplicatePolicy::AllWithKeys => BatchAction::Deliver,
        }
    }
}

fn has_keys(batch: &Batch) -> bool {
    let records = compress::records(batch).into_iter().flatten();
    records
        .map_while(Result::ok)
        .any(|(_, it)| it.key.is_some())
}
