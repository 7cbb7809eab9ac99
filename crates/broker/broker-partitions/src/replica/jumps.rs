//! Makes a leader's log *jump*: skip a range of offsets that may have been used before.
//!
//! That is needed after the cluster was rolled back to backups of its data directories, and in a log that is being
//! restored from a backup.
//!
//! The jump is recorded by a marker: an [`EpochStart`] batch at an offset that is a multiple of 2²², as in an origin
//! log. Followers copy it like any other batch.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use broker_api::Acks;
use broker_api::error::{PublishError, StoreFailure};
use model::{LeaderEpoch, OFFSETS_PER_EPOCH, Offset, OriginEpoch, Timestamp};
use seglog::Store;
use tokio::sync::oneshot;
use wire::{Batch, CompactedRange, EpochStart};

use super::{AppendOutcome, Log, Replica, deposed};

/// The time of the cluster's last rollback, when it was started from backups of its data directories. All replicas of a
/// node share this value.
#[derive(Debug, Default)]
pub struct RollbackTime(AtomicI64);

impl RollbackTime {
    pub fn set(&self, at: Option<Timestamp>) {
        self.0
            .fetch_max(at.map_or(0, Timestamp::as_millis), Ordering::SeqCst);
    }

    /// Returns the time of the rollback, if it came after `created`.
    pub fn since(&self, created: Timestamp) -> Option<Timestamp> {
        Timestamp::from_millis(self.0.load(Ordering::SeqCst)).filter(|at| *at > created)
    }
}

impl Replica {
    /// Returns one past the last offset that the log has assigned.
    pub fn next_offset(&self) -> Offset {
        self.lock_log().next
    }

    /// Appends a batch of a backup at its own offsets, which must continue the log. Also works in a superseded topic.
    pub fn append_restored(
        self: &Arc<Self>,
        store: &dyn Store,
        batch: Batch,
        budget: impl Send + 'static,
    ) -> Result<oneshot::Receiver<AppendOutcome>, PublishError> {
        let mut log = self.lock_log();
        let base = batch.header().base_offset;
        let jump = EpochStart::read(&batch);
        let continues = jump.map_or(base, |it| it.previous_end) == log.next;
        self.check_leads(&log)?;
        if !continues {
            return Err(deposed());
        }
        let batch = batch.placed_at(base, self.leader_epoch());
        if jump.is_some() {
            return self.store_jump(&mut log, store, batch, Acks::All);
        }
        let stored = self.store(&mut log, store, batch, Acks::All, budget);
        stored.map_err(|error| PublishError::from_append(error, self.id))
    }

    /// Jumps over the offsets that the log may have assigned after its data directory was backed up and before it was
    /// restored. A reader positioned at one of those offsets then continues with the first new record.
    pub(super) fn skip_rolled_back(
        self: &Arc<Self>,
        log: &mut Log,
        store: &dyn Store,
    ) -> Result<(), PublishError> {
        if let Some((at, first)) = self.due_jump(log.next) {
            tracing::info!(partition = %self.id, from = %log.next, to = %first, "offsets jump, because the cluster was restored");
            let marker = epoch_start(log.next, at)?.placed_at(first, self.leader_epoch());
            self.store_jump(log, store, marker, Acks::Leader)?;
        }
        Ok(())
    }

    /// Returns true if the log may have assigned offsets beyond its current end, which were lost when the cluster was
    /// rolled back.
    pub fn is_rolled_back(&self) -> bool {
        self.due_jump(self.end()).is_some()
    }

    /// Returns the time of the rollback and the first offset that is safe to assign after it. Returns `None` if there
    /// was no rollback, or if a log that ends at `end` has already reached that offset.
    fn due_jump(&self, end: Offset) -> Option<(Timestamp, Offset)> {
        let (rollback, created) = self.context.rollback.as_deref()?;
        let at = rollback.since(*created)?;
        let first = OriginEpoch::after(Offset::ZERO, at).first_offset();
        (end < first).then_some((at, first))
    }

    /// Stores a jump marker whose offset is already assigned, and continues the log there.
    pub(super) fn store_jump(
        self: &Arc<Self>,
        log: &mut Log,
        store: &dyn Store,
        marker: Batch,
        acks: Acks,
    ) -> Result<oneshot::Receiver<AppendOutcome>, PublishError> {
        let previous_end = std::mem::replace(&mut log.next, marker.header().base_offset);
        log.epoch_start = Some((log.next, previous_end));
        self.origin.skipped.note(&marker);
        self.store(log, store, marker, acks, ()).map_err(|error| {
            // Undo the jump, or the next marker would name an end that the log never reached.
            log.next = previous_end;
            PublishError::from_append(error, self.id)
        })
    }
}

pub fn epoch_start(previous_end: Offset, now: Timestamp) -> Result<Batch, PublishError> {
    let start = EpochStart {
        previous_end,
        lost_end: None,
    };
    marker_of(start, now)
}

pub(super) fn marker_of(start: EpochStart, now: Timestamp) -> Result<Batch, PublishError> {
    let marker = start.into_batch(now);
    marker.ok_or(PublishError::Stopped(StoreFailure::EpochStart))
}

/// Returns the control batches that advance a log's end from `end` to `to`: a jump marker that covers as much of the
/// distance as possible, and then a gap for the rest.
pub fn fill_hole(mut end: Offset, to: Offset) -> Result<Vec<Batch>, PublishError> {
    let mut batches = Vec::new();
    // The marker of a jump takes an offset itself.
    let last = to.get().saturating_sub(1);
    let marker = Offset::new(last - last % OFFSETS_PER_EPOCH).unwrap_or_default();
    if marker > end {
        // Give the marker the timestamp 0, so that a search by time skips it.
        batches.push(epoch_start(end, Timestamp::default())?.placed_at(marker, LeaderEpoch(0)));
        end = marker.saturating_add(1);
    }
    let gap = CompactedRange {
        offsets: end..to,
        epoch: LeaderEpoch(0),
    };
    batches.extend(gap.to_batch());
    Ok(batches)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_batches_cover_exactly_the_hole() {
        const E: u64 = OFFSETS_PER_EPOCH;
        let cases = [
            (5, 5, vec![]),
            (9, 5, vec![]),
            (0, 3, vec![(None, 0..3)]),
            (7, E, vec![(None, 7..E)]),
            (E, E + 9, vec![(None, E..E + 9)]),
            (0, 900 * E + 1, vec![(Some(0), 900 * E..900 * E + 1)]),
            (
                7,
                900 * E + 4,
                vec![
                    (Some(7), 900 * E..900 * E + 1),
                    (None, 900 * E + 1..900 * E + 4),
                ],
            ),
            (
                7,
                900 * E,
                vec![
                    (Some(7), 899 * E..899 * E + 1),
                    (None, 899 * E + 1..900 * E),
                ],
            ),
        ];
        for (end, to, expected) in cases {
            let batches = fill_hole(Offset::new(end).unwrap(), Offset::new(to).unwrap()).unwrap();
            let described = batches.iter().map(|it| {
                let header = it.header();
                let jump = EpochStart::read(it);
                (
                    jump.map(|it| it.previous_end.get()),
                    header.base_offset.get()..header.last_offset.get() + 1,
                )
            });
            assert_eq!(Vec::from_iter(described), expected, "{end}..{to}");
        }
    }
}
