//! What the log on a disk holds, as the simulator knows it: every durable batch by its number.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{LeaderEpoch, Offset, PartitionId};
use parking_lot::Mutex;
use seglog::Bounds;
use wire::Batch;

use super::super::links::Machine;
use super::check::{L3, L4};
use super::origins::Origins;
use crate::batch::MARK;
use crate::check::{Violation, ensure};

/// The number that a batch of the workload carries.
pub(super) type BatchNumber = u64;

/// A durable batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Stored {
    pub(super) base: Offset,
    /// One past its last record.
    pub(super) end: Offset,
    pub(super) epoch: LeaderEpoch,
    pub(super) number: BatchNumber,
}

/// One copy of a partition.
#[derive(Debug, Clone, Default)]
pub(super) struct Held {
    pub(super) start: Offset,
    pub(super) end: Offset,
    /// By their first offsets.
    pub(super) batches: BTreeMap<Offset, Stored>,
    /// Where each batch is, by its number.
    places: BTreeMap<BatchNumber, Offset>,
    /// Grows whenever records at the end are given up.
    pub(super) cuts: u64,
    /// What was given up since the last look.
    pub(super) given_up: Vec<Stored>,
}

/// What one disk holds.
#[derive(Debug, Default)]
pub(super) struct Contents {
    /// Of the process that has it open.
    pub(super) number: u64,
    pub(super) copies: BTreeMap<PartitionId, Held>,
    pub(super) violation: Option<Violation>,
}

/// What every disk is compared with when a batch gets there.
#[derive(Debug, Clone, Default)]
pub(super) struct Witness {
    /// Whose disk it is.
    machine: Machine,
    epochs: Epochs,
    pub(super) origins: Origins,
}

/// Who wrote what: of one epoch and offset there is one batch, on whatever disk. Clones are the same.
#[derive(Debug, Clone, Default)]
struct Epochs(Arc<Mutex<BTreeMap<Written, BatchNumber>>>);

type Written = (PartitionId, LeaderEpoch, Offset);

impl Stored {
    /// `None` when the batch is not of the workload.
    pub(super) fn of(batch: &Batch) -> Option<Self> {
        let header = batch.header();
        Some(Self {
            base: header.base_offset,
            end: header.last_offset.saturating_add(1),
            epoch: header.leader_epoch,
            number: number_in(batch.bytes())?,
        })
    }
}

/// The number in the first record of these bytes.
pub(super) fn number_in(bytes: &[u8]) -> Option<BatchNumber> {
    let at = bytes
        .windows(MARK.len())
        .position(|window| window == MARK)?;
    let number = bytes.get(at + MARK.len()..)?.first_chunk()?;
    Some(BatchNumber::from_be_bytes(*number))
}

impl Contents {
    /// A batch is durable.
    pub(super) fn add(&mut self, partition: PartitionId, batch: Stored, witness: &Witness) {
        let copy = self.copies.entry(partition).or_default();
        let noted = witness.note(partition, batch, copy);
        let added = noted.and_then(|()| copy.add(batch));
        if let Err(violation) = added {
            self.violation
                .get_or_insert_with(|| violation.at(partition));
        }
    }

    /// The partition ends here from now on.
    pub(super) fn moved(&mut self, partition: PartitionId, bounds: Bounds) {
        let copy = self.copies.entry(partition).or_default();
        copy.start = bounds.start;
        if bounds.end < copy.end {
            let lost = copy.batches.split_off(&bounds.end);
            lost.values().for_each(|batch| {
                copy.places.remove(&batch.number);
            });
            copy.given_up.extend(lost.into_values());
            copy.cuts += 1;
        }
        copy.end = bounds.end;
        let gone: Vec<Stored> = copy
            .batches
            .values()
            .copied()
            .take_while(|it| it.end <= copy.start)
            .collect();
        for batch in gone {
            copy.batches.remove(&batch.base);
            copy.places.remove(&batch.number);
        }
    }
}

impl Held {
    fn add(&mut self, batch: Stored) -> Result<(), Violation> {
        if let Some(before) = self.places.insert(batch.number, batch.base) {
            ensure(before == batch.base, L3, || {
                format!(
                    "batch {} stands at {before} and at {}",
                    batch.number, batch.base
                )
            })?;
        }
        self.batches.insert(batch.base, batch);
        self.end = batch.end;
        Ok(())
    }
}

impl Witness {
    /// The same for the disk of one machine.
    pub(super) fn on(&self, machine: Machine) -> Self {
        Self {
            machine,
            ..self.clone()
        }
    }

    /// A batch is on the disk, whose copy was this before.
    fn note(&self, partition: PartitionId, batch: Stored, held: &Held) -> Result<(), Violation> {
        self.epochs.note(partition, batch)?;
        self.origins.note(self.machine, partition, batch, held)
    }
}

impl Epochs {
    fn note(&self, partition: PartitionId, batch: Stored) -> Result<(), Violation> {
        let mut written = self.0.lock();
        let key = (partition, batch.epoch, batch.base);
        let first = *written.entry(key).or_insert(batch.number);
        ensure(first == batch.number, L4, || {
            format!(
                "two batches of leader epoch {} at {}: {first} and {}",
                batch.epoch.0, batch.base, batch.number
            )
        })
    }
}
