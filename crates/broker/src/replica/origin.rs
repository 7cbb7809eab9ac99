//! Origin logs: those of a gossiped topic. One node writes each of them, and every other one takes what comes next
//! as it is. There is nobody to wait for, so what is on this disk is committed.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use model::{LeaderEpoch, Offset, OriginEpoch, PartitionId, Timestamp};
use parking_lot::Mutex;
use seglog::Store;
use tokio::sync::{Notify, oneshot};
use wire::{Batch, EpochStart};

use super::copying::Copied;
use super::producers::Verdict;
use super::signer::Signer;
use super::{Appended, LeftOut, Replica};
use crate::api::{Acks, Receipt};
use crate::error::{PublishError, StoreFailure};

/// What only the logs of a gossiped topic use.
#[derive(Debug)]
pub(crate) struct Origin {
    pub(crate) left_out: LeftOut,
    /// Signs what this node writes, if the topic is signed.
    pub(crate) signer: OnceLock<Arc<Signer>>,
}

/// This node's own logs of which there is more to hand on.
#[derive(Debug, Default)]
pub(crate) struct Grown {
    pub(crate) logs: Mutex<BTreeSet<PartitionId>>,
    /// Notified when there is something to do.
    pub(crate) changed: Notify,
}

impl Replica {
    /// Begins an epoch of this node's own log, behind everything that it has written in any earlier life: other
    /// nodes have it up to `elsewhere`.
    pub(crate) fn begin_epoch(
        self: &Arc<Self>,
        store: &dyn Store,
        elsewhere: Offset,
        now: Timestamp,
    ) -> Result<oneshot::Receiver<Appended>, PublishError> {
        let mut log = self.log.lock();
        self.apply_losses(&mut log);
        // What others have sent of it may still be on its way to the disk, and comes before.
        let previous_end = log.next;
        let epoch = OriginEpoch::after(previous_end.max(elsewhere), now);
        let start = EpochStart { previous_end }.into_batch(now);
        let start = start.ok_or(PublishError::Stopped(StoreFailure::EpochStart))?;
        let leader_epoch = LeaderEpoch(epoch.get());
        log.next = epoch.first_offset();
        log.epoch_start = Some((log.next, previous_end));
        self.role
            .leader_epoch
            .store(leader_epoch.0, Ordering::Release);
        let batch = start.placed_at(log.next, leader_epoch);
        self.origin.left_out.note(&batch);
        let stored = self.store(&mut log, store, (batch, Acks::Leader), ());
        stored.map_err(|error| {
            // The next try must not tell others that the log went further.
            log.next = previous_end;
            PublishError::from_append(error, self.id)
        })
    }

    /// Takes what comes next of another node's log, as far as it continues what is here.
    pub(crate) fn take(self: &Arc<Self>, store: &dyn Store, batches: Vec<Batch>) -> Option<Copied> {
        let mut log = self.log.lock();
        let attempt = self.apply_losses(&mut log);
        let mut last = None;
        for batch in batches {
            let size = batch.bytes().len() as u64;
            if batch.header().last_offset < log.next {
                self.context.counts.bytes_copied_again.add(size);
                continue;
            }
            self.context.counts.bytes_copied.add(size);
            let copied = self
                .continues(&batch, log.next)
                .then(|| self.copy_one(&mut log, store, batch, attempt));
            match copied.flatten() {
                Some(copied) => last = Some(copied),
                None => break,
            }
        }
        last
    }

    /// Where a batch stands that this log has taken before.
    pub(crate) fn receipt_of(&self, batch: &Batch) -> Option<Receipt> {
        let header = batch.header();
        let producer = header.producer?;
        let log = self.log.lock();
        let Verdict::Duplicate(original) = log.producers.check(producer, header.record_count)
        else {
            return None;
        };
        (original.base_offset < self.end()).then(|| Receipt {
            duplicate: true,
            copies: 2,
            ..self.receipt(original.base_offset, original.timestamp)
        })
    }

    fn continues(&self, batch: &Batch, end: Offset) -> bool {
        let base = batch.header().base_offset;
        if base == end {
            return true;
        }
        let Some(start) = EpochStart::read(batch).filter(|_| base > end) else {
            return false;
        };
        if start.previous_end < end {
            tracing::error!(
                partition = %self.id, %end, known = %start.previous_end,
                "a node has lost the end of its log, and others still have it; was an old backup put back?"
            );
        }
        start.previous_end <= end
    }
}

impl Grown {
    /// Called on the store's thread.
    pub(crate) fn note(&self, log: PartitionId) {
        self.logs.lock().insert(log);
        self.changed.notify_one();
    }
}
