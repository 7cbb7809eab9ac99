//! The simulator's model of the durable batches on each disk.

use std::sync::Arc;

use model::{LeaderEpoch, Offset, PartitionId};
use parking_lot::Mutex;
use seglog::Bounds;
use simcluster::Machine;
use sorted::SortedMap;
use wire::Batch;

use super::check::{L3, L4};
use super::origins::OriginLogModel;
use crate::batch::MARK;
use crate::check::{Violation, ensure};

/// The unique id embedded in each workload batch.
pub(super) type BatchNumber = u64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct StoredBatch {
    pub(super) base: Offset,
    pub(super) end: Offset,
    pub(super) epoch: LeaderEpoch,
    pub(super) number: BatchNumber,
}

#[derive(Debug, Clone, Default)]
pub(super) struct ReplicaContents {
    pub(super) start: Offset,
    pub(super) end: Offset,
    /// Keyed by base offset.
    pub(super) batches: SortedMap<Offset, StoredBatch>,
    /// The base offset of each batch.
    places: SortedMap<BatchNumber, Offset>,
    pub(super) truncations: u64,
    /// Batches truncated since the last check.
    pub(super) truncated: Vec<StoredBatch>,
}

#[derive(Debug, Default)]
pub(super) struct DiskContents {
    /// Incremented each time the disk is opened or replaced.
    pub(super) number: u64,
    pub(super) replicas: SortedMap<PartitionId, ReplicaContents>,
    pub(super) violation: Option<Violation>,
}

/// One machine's handle to the batches written on all disks, against which its new batches are checked.
#[derive(Debug, Clone, Default)]
pub(super) struct BatchChecker {
    machine: Machine,
    epochs: BatchesByEpoch,
    pub(super) origins: OriginLogModel,
}

/// The batch written at each partition, leader epoch and offset, on any disk. Clones share state.
#[derive(Debug, Clone, Default)]
struct BatchesByEpoch(Arc<Mutex<SortedMap<BatchKey, BatchNumber>>>);

type BatchKey = (PartitionId, LeaderEpoch, Offset);

impl StoredBatch {
    pub(super) fn of(batch: &Batch) -> Option<Self> {
        let header = batch.header();
        Some(Self {
            base: header.base_offset,
            end: header.next_offset(),
            epoch: header.leader_epoch,
            number: number_in(batch.bytes())?,
        })
    }
}

/// Extracts the batch number from the first workload value in `bytes`.
pub(super) fn number_in(bytes: &[u8]) -> Option<BatchNumber> {
    let at = bytes
        .windows(MARK.len())
        .position(|window| window == MARK)?;
    let number = bytes.get(at + MARK.len()..)?.first_chunk()?;
    Some(BatchNumber::from_be_bytes(*number))
}

impl DiskContents {
    /// Records and checks a batch that became durable.
    pub(super) fn add(
        &mut self,
        partition: PartitionId,
        batch: StoredBatch,
        witness: &BatchChecker,
    ) {
        let copy = self.replicas.entry(partition).or_default();
        let noted = witness.note(partition, batch, copy);
        let added = noted.and_then(|()| copy.add(batch));
        if let Err(violation) = added {
            self.violation
                .get_or_insert_with(|| violation.at(partition));
        }
    }

    /// Updates a replica's bounds after truncation or deletion.
    pub(super) fn moved(&mut self, partition: PartitionId, bounds: Bounds) {
        let copy = self.replicas.entry(partition).or_default();
        copy.start = bounds.start;
        if bounds.end < copy.end {
            let lost = copy.batches.split_off(&bounds.end);
            lost.values().for_each(|batch| {
                copy.places.remove(&batch.number);
            });
            copy.truncated.extend(lost.into_values());
            copy.truncations += 1;
        }
        copy.end = bounds.end;
        let gone: Vec<StoredBatch> = copy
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

impl ReplicaContents {
    fn add(&mut self, batch: StoredBatch) -> Result<(), Violation> {
        self.batches.insert(batch.base, batch);
        self.end = batch.end;

        let before = self.places.insert(batch.number, batch.base);
        let before = before.unwrap_or(batch.base);
        ensure(before == batch.base, L3, || {
            format!(
                "batch {} stands at {before} and at {}",
                batch.number, batch.base
            )
        })
    }
}

impl BatchChecker {
    pub(super) fn on(&self, machine: Machine) -> Self {
        Self {
            machine,
            ..self.clone()
        }
    }

    /// Checks a newly durable batch. `held` is the replica before the append.
    fn note(
        &self,
        partition: PartitionId,
        batch: StoredBatch,
        held: &ReplicaContents,
    ) -> Result<(), Violation> {
        self.epochs.note(partition, batch)?;
        self.origins.note(self.machine, partition, batch, held)
    }
}

impl BatchesByEpoch {
    fn note(&self, partition: PartitionId, batch: StoredBatch) -> Result<(), Violation> {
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
