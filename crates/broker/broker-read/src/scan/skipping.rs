//! Decides which stored batches a reader does not get.

use broker_api::{DuplicatePolicy, Isolation};
use broker_partitions::log_reader::BatchVisibility;
use wire::Batch;
use wire::transaction::Marker;

use super::{ReadPurpose, ScanRange};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Treatment {
    Deliver,
    Skip,
    /// Ends the read of the log before the batch.
    Defer,
}

impl ScanRange<'_> {
    /// Returns true if the reader does not get a batch now: a control batch, an aborted one, or a duplicate.
    pub(crate) fn skips(&mut self, batch: &Batch) -> bool {
        let header = batch.header();
        match self.treatment_of(batch) {
            Treatment::Deliver => return false,
            Treatment::Skip => {
                self.skipped += header.size;
                self.pass(header.last_offset);
            }
            Treatment::Defer => self.end = self.end.min(header.base_offset),
        }
        true
    }

    fn treatment_of(&self, batch: &Batch) -> Treatment {
        let header = batch.header();
        if header.base_offset >= self.end {
            return Treatment::Defer;
        }

        let is_withheld = || {
            self.isolation == Isolation::Committed
                && self.replica.is_some_and(|it| it.withholds(&header))
        };
        match self.purpose {
            ReadPurpose::Peer => Treatment::Deliver,
            _ if is_withheld() => Treatment::Skip,
            ReadPurpose::Exact if Marker::read(batch).is_some() => Treatment::Skip,
            ReadPurpose::Exact => Treatment::Deliver,
            _ if !BatchVisibility::Published.includes(&header) => Treatment::Skip,
            // A partly read batch is always finished.
            _ if self.next > header.base_offset => Treatment::Deliver,
            _ => self.treatment_of_copy(batch),
        }
    }

    /// Applies the reader's [`DuplicatePolicy`].
    fn treatment_of_copy(&self, batch: &Batch) -> Treatment {
        let at = (self.partition, batch.header().base_offset);
        if !self.topic.has_other_copies(at) {
            return Treatment::Deliver;
        }

        match self.duplicates {
            DuplicatePolicy::All => Treatment::Deliver,
            DuplicatePolicy::AllWithKeys if has_keys(batch) => Treatment::Deliver,
            DuplicatePolicy::Primary if self.topic.has_primary_copy(at, None) => Treatment::Skip,
            DuplicatePolicy::Primary => Treatment::Deliver,
            _ if self.topic.has_passed_copy(at, self.received) => Treatment::Skip,
            // The other copy is in this response, but the reader may not get it: a merge by time can leave records for a later
            // read, and a client may resume in the middle of the response. So leave the decision to the next read.
            _ if self.topic.has_passed_copy(at, self.positions) => Treatment::Defer,
            DuplicatePolicy::FirstReached | DuplicatePolicy::AllWithKeys => Treatment::Deliver,
        }
    }
}

fn has_keys(batch: &Batch) -> bool {
    let records = compress::records(batch).into_iter().flatten();
    records
        .map_while(Result::ok)
        .any(|(_, it)| it.key.is_some())
}
