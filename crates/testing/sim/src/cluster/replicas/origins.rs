//! The reference contents of a gossip topic's origin logs. Replicas and readers are checked against them.

use std::sync::Arc;

use catalog::Catalog;
use model::{Offset, PartitionId, PartitionIndex, TopicId};
use parking_lot::Mutex;
use simcluster::{Machine, node_id};
use sorted::{SortedMap, SortedSet};

use super::check::{G1, G2, G4, G7};
use super::contents::{BatchNumber, ReplicaContents, StoredBatch};
use crate::check::{Violation, ensure};

/// Every batch of the topic that ever reached a disk. Clones share state.
#[derive(Debug, Clone, Default)]
pub(super) struct OriginLogModel(Arc<Mutex<OriginLogs>>);

#[derive(Debug, Default)]
struct OriginLogs {
    topic: Option<TopicId>,
    logs: SortedMap<PartitionId, SortedMap<Offset, StoredBatch>>,
    places: SortedMap<(BatchNumber, PartitionId), Offset>,
    logs_with: SortedMap<BatchNumber, usize>,
    /// The batches with a producer sequence. A node whose disk hangs may forward such a batch to several others.
    retried: SortedSet<BatchNumber>,
    has_disk_hung: bool,
    /// True once the scenario may have destroyed every copy of some batches, so that a log can have holes.
    allows_holes: bool,
    /// For each new batch since the last check, its log and the first machine that stored it.
    unchecked: Vec<(PartitionId, Machine)>,
}

impl OriginLogModel {
    pub(super) fn watch(&self, topic: TopicId) {
        self.0.lock().topic = Some(topic);
    }

    pub(super) fn note_sequence(&self, batch: BatchNumber) {
        self.0.lock().retried.insert(batch);
    }

    pub(super) fn note_hung_disk(&self) {
        self.0.lock().has_disk_hung = true;
    }

    pub(super) fn allow_holes(&self) {
        self.0.lock().allows_holes = true;
    }

    /// Records and checks a newly durable batch. `held` is the machine's replica before the append.
    pub(super) fn note(
        &self,
        machine: Machine,
        log: PartitionId,
        batch: StoredBatch,
        held: &ReplicaContents,
    ) -> Result<(), Violation> {
        let mut written = self.0.lock();
        let written = &mut *written;
        if written.topic != Some(log.topic) {
            return Ok(());
        }
        let number = batch.number;
        let logs = written.logs_with.entry(number).or_default();
        let first = *written.places.entry((number, log)).or_insert_with(|| {
            *logs += 1;
            batch.base
        });
        let may_be_copied = written.has_disk_hung && written.retried.contains(&number);
        ensure(
            first == batch.base && (*logs == 1 || may_be_copied),
            G7,
            || format!("batch {number} is stored again, at {} of {log}", batch.base),
        )?;
        let batches = written.logs.entry(log).or_default();
        let known = batches.entry(batch.base).or_insert_with(|| {
            written.unchecked.push((log, machine));
            batch
        });
        ensure(*known == batch, G1, || {
            format!("{known:?} was written, and machine {machine} has {batch:?}")
        })?;
        let before = batches.range(..batch.base).next_back();
        let missing = before.filter(|(base, _)| !held.batches.contains_key(*base));
        ensure(missing.is_none() || written.allows_holes, G4, || {
            format!("machine {machine} has {batch:?} and lacks {missing:?}")
        })
    }

    /// Checks G2: each new batch reached its origin node's disk first.
    pub(super) fn check(&self, catalog: &Catalog) -> Result<(), Violation> {
        for (log, machine) in std::mem::take(&mut self.0.lock().unchecked) {
            let slot = catalog.node(node_id(machine)).map(|node| node.slot.0);
            ensure(slot == Some(log.index.0), G2, || {
                format!("{log} was first on the disk of machine {machine}, which does not write it")
            })?;
        }
        Ok(())
    }

    pub(super) fn base_in(&self, log: PartitionId, batch: BatchNumber) -> Option<Offset> {
        self.0.lock().places.get(&(batch, log)).copied()
    }

    /// Returns the offset and batch of the first record at or after `from`.
    pub(super) fn next_in(&self, log: PartitionId, from: Offset) -> Option<(Offset, StoredBatch)> {
        let written = self.0.lock();
        let batches = written.logs.get(&log)?;
        let around = batches.range(..from).next_back();
        let around = around.filter(|(_, batch)| batch.end > from);
        let (_, batch) = around.or_else(|| batches.range(from..).next())?;
        Some((from.max(batch.base), *batch))
    }

    pub(super) fn batches(&self) -> Vec<(PartitionId, StoredBatch)> {
        let written = self.0.lock();
        let logs = written.logs.iter();
        logs.flat_map(|(log, batches)| batches.values().map(|it| (*log, *it)))
            .collect()
    }

    pub(super) fn last_batches(&self) -> SortedMap<PartitionId, StoredBatch> {
        let written = self.0.lock();
        let logs = written.logs.iter();
        logs.filter_map(|(log, batches)| Some((*log, *batches.values().next_back()?)))
            .collect()
    }

    pub(super) fn counts(&self) -> SortedMap<PartitionIndex, usize> {
        let written = self.0.lock();
        let logs = written.logs.iter();
        logs.map(|(log, batches)| (log.index, batches.len()))
            .collect()
    }

    /// Describes the first log in which a machine's replicas differ from the reference.
    pub(super) fn difference(
        &self,
        replicas: &SortedMap<PartitionId, ReplicaContents>,
    ) -> Option<String> {
        let written = self.0.lock();
        let differs = |(log, batches): (&PartitionId, &SortedMap<Offset, StoredBatch>)| {
            let held = replicas.get(log).map(|held| &held.batches);
            (held != Some(batches)).then(|| {
                let count = held.map_or(0, SortedMap::len);
                format!("{count} of {} batches of {log}", batches.len())
            })
        };
        written.logs.iter().find_map(differs)
    }
}
