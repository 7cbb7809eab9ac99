//! Applies a replica's [producer table](super::producers) to appends, and takes its snapshots.

use std::sync::atomic::Ordering;

use broker_api::ActiveProducer;
use broker_api::error::PublishError;
use model::{Instant, Offset};
use wire::Batch;
use wire::batch::Producer;

use super::outcome::OriginalBatch;
use super::producers::{SequenceRun, SequenceVerdict};
use super::{Log, Replica};

impl Replica {
    /// Returns true if a batch directly follows its producer's last batch in this log.
    pub fn is_next(&self, producer: Producer) -> bool {
        self.log.lock().producers.table().is_next(producer)
    }

    /// Lets a producer continue with this batch although earlier batches are missing. The missing batches are still
    /// accepted if they arrive later.
    pub fn skip_to(&self, producer: Producer) {
        self.log.lock().producers.skip_to(producer);
    }

    /// Returns each producer's latest range of consecutive committed sequence numbers.
    ///
    /// The ranges are tracked only in a topic that has a predecessor, and only for batches since the table was loaded.
    pub fn sequence_runs(&self) -> Vec<SequenceRun> {
        self.log.lock().producers.table().runs(self.end()).collect()
    }

    /// Returns the last batch of each producer that the log remembers.
    pub fn active_producers(&self) -> Vec<ActiveProducer> {
        let mut producers = Vec::from_iter(self.log.lock().producers.table().active());
        for open in self.open_transactions() {
            if let Ok(at) = producers.binary_search_by_key(&open.producer, |it| it.id)
                && let Some(producer) = producers.get_mut(at)
            {
                producer.open_since = Some(open.first);
            }
        }
        producers
    }

    /// Returns the encoded producer table up to the high watermark, and that offset. Uncommitted batches may still be
    /// lost, so they are left out. Returns `None` while the high watermark is unknown.
    pub fn saved_producers(&self) -> Option<(Vec<u8>, Offset)> {
        let log = self.lock_log();
        let end = self.end();
        if end == self.start() && end < self.synced_end() {
            return None;
        }
        self.snapshot.unsaved_bytes.store(0, Ordering::Relaxed);
        Some((log.producers.table().encode(end), end))
    }

    /// Forgets idle producers if memory is short. Returns true if a new snapshot is worth its cost. That is the case if
    /// the saved snapshot contains forgotten producers, or if a restart would replay more bytes than a new snapshot
    /// takes.
    pub fn sweep_producers(&self, now: Instant) -> bool {
        let producers = &mut self.log.lock().producers;
        let unsaved = self.snapshot.unsaved_bytes.load(Ordering::Relaxed);
        producers.sweep(now, self.end()) || unsaved > producers.bytes() as u64
    }
}

/// Checks a batch against the producer table. If the batch is a retry, returns the original batch's entry. An origin
/// log allows sequence gaps, because the producer may have used another node.
pub(super) fn check_producer(
    log: &Log,
    batch: &Batch,
    is_origin_log: bool,
) -> Result<Option<OriginalBatch>, PublishError> {
    let header = batch.header();
    let Some(producer) = header.producer else {
        return Ok(None);
    };
    let table = log.producers.table();
    match table.check(producer, header.record_count) {
        SequenceVerdict::Append => Ok(None),
        SequenceVerdict::Duplicate(original) => Ok(Some(OriginalBatch {
            offset: original.base_offset,
            timestamp: original.timestamp,
        })),
        SequenceVerdict::Fenced => Err(PublishError::Fenced),
        SequenceVerdict::OutOfOrder { expected, given }
            if is_origin_log && given.is_after(expected) =>
        {
            Ok(None)
        }
        // Accept a batch that was delayed while the topic changed its mode. Its sequence number precedes that of its
        // producer's first batch in this log.
        SequenceVerdict::OutOfOrder { .. } if table.is_before_first(producer) => Ok(None),
        SequenceVerdict::OutOfOrder { expected, given } => {
            let expected = expected.to_wire();
            let given = given.to_wire();
            Err(PublishError::OutOfOrder { expected, given })
        }
    }
}
