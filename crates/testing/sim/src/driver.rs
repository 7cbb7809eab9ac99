//! Runs workload steps against the production log and records requests and responses in the history.
//!
//! Steps address a partition by its *slot*, one of a few positions that hold one partition at a time.

mod life;

use std::sync::Arc;
use std::time::Duration;

use model::{Offset, PartitionId, Timestamp};
use parking_lot::Mutex;
use seglog::PartitionSettings;
use simdisk::SimDisk;
use wire::Batch;

use crate::batch::BatchShape;
use crate::check::recovery;
use crate::check::{OrViolate, S2, S3, S5, S8, Violation, ensure};
use crate::engine::{self, Log};
use crate::history::{History, PartitionExistence, PartitionHistory};
use crate::plan::{self, LONG_SLOT, SLOTS, Step};
use crate::trace::Trace;

/// Small enough that a segment rolls every few flushes.
const SEGMENT_BYTES: u64 = 4 * 1024;
const EPOCH_MS: i64 = 1_700_000_000_000;

pub(crate) struct Driver {
    pub(crate) disk: SimDisk,
    pub(crate) history: Arc<Mutex<History>>,
    log: Option<Log>,
    /// The index into `History::partitions` for each occupied slot.
    slots: [Option<usize>; SLOTS],
    now_ms: i64,
    /// Number of disk operations already written to the trace.
    ops_seen: u64,
    /// The disk's operation count when the current process started.
    process_start_op: u64,
    pub(crate) trace: Trace,
}

impl Driver {
    pub(crate) fn new(seed: u64, trace: Trace) -> Result<Self, Violation> {
        let mut driver = Self::over(SimDisk::new(seed), trace);
        driver.open()?;
        Ok(driver)
    }

    pub(crate) fn over(disk: SimDisk, trace: Trace) -> Self {
        Self {
            disk,
            history: Arc::default(),
            log: None,
            slots: [None; SLOTS],
            now_ms: EPOCH_MS,
            ops_seen: 0,
            process_start_op: 0,
            trace,
        }
    }

    /// Opens the store on a disk whose contents match `history`.
    pub(crate) fn resume(
        disk: SimDisk,
        mut history: History,
        trace: Trace,
    ) -> Result<Self, Violation> {
        let mut driver = Self::over(disk, trace);
        let places = 0..history.partitions.len();
        let present =
            places.filter(|it| history.partitions[*it].presence == PartitionExistence::Present);
        for (slot, place) in driver.slots.iter_mut().zip(present) {
            *slot = Some(place);
        }
        history.acks.clear();
        *driver.history.lock() = history;
        driver.open()?;
        Ok(driver)
    }

    /// Runs one step and the cheap invariant checks.
    pub(crate) fn step(&mut self, step: Step) -> Result<(), Violation> {
        self.trace.note(format_args!("{step}"));
        let acted = self.act(step);
        self.note_ops();
        acted?;
        let open = self.disk.open_files(".segment");
        ensure(open <= engine::SEGMENT_FILES_OPEN_MAX, S8, || {
            format!("{open} segment files are open")
        })?;
        self.history.lock().verdict()
    }

    pub(crate) fn has_stopped(&self) -> bool {
        self.history.lock().stopped || self.log.as_ref().is_none_or(engine::has_stopped)
    }

    fn act(&mut self, step: Step) -> Result<(), Violation> {
        match step {
            Step::Append {
                slot,
                records,
                value_bytes,
            } => self.append(slot, records, value_bytes),
            Step::Commit => self.drive(Log::append_step),
            Step::WriteInPlace => self.drive(Log::in_place_step),
            Step::WriteGroup => self.drive(Log::commit_step),
            Step::Flush => self.drive(Log::flush_step),
            Step::Checkpoint => self.drive(Log::checkpoint_step),
            Step::MakeJournal => self.drive(Log::make_journal_step),
            Step::IdleMark => self.drive(Log::mark_durable_end),
            Step::Create { slot } => self.create(slot),
            Step::Drop { slot } => self.drop_partition(slot),
            Step::DeleteBefore { slot, percent } => self.delete_before(slot, percent),
            Step::Truncate { slot, percent } => self.truncate(slot, percent),
            Step::Rewrite { slot, percent } => self.rewrite(slot, percent),
            Step::Retain { advance_ms } => self.retain(advance_ms),
            Step::Read { slot, percent } => self.read(slot, percent),
            Step::Reopen => self.reopen(),
        }
    }

    pub(crate) fn with_open<T: Default>(
        &self,
        act: impl FnOnce(&Log) -> Result<T, Violation>,
    ) -> Result<T, Violation> {
        self.log.as_ref().map_or(Ok(T::default()), act)
    }

    fn drive<T>(&self, step: impl FnOnce(&Log) -> T) -> Result<(), Violation> {
        if let Some(log) = &self.log {
            step(log);
        }
        Ok(())
    }

    /// Returns the history index and id of a slot's partition, unless the partition is being dropped.
    fn partition(&self, slot: usize) -> Option<(usize, PartitionId)> {
        let place = self.slots[slot]?;
        let mut history = self.history.lock();
        let partition = history.at(place);
        (partition.presence == PartitionExistence::Present).then_some((place, partition.id))
    }

    fn append(&mut self, slot: usize, records: u32, value_bytes: usize) -> Result<(), Violation> {
        let Some((place, partition)) = self.partition(slot) else {
            return Ok(());
        };
        let Some(log) = &self.log else {
            return Ok(());
        };
        if self.history.lock().at(place).new_end.is_some() {
            return Ok(());
        }
        self.now_ms += 1;
        let shape = BatchShape {
            records,
            value_bytes,
            now: timestamp(self.now_ms),
        };
        let (id, batch) = self.history.lock().appending(place, shape);
        let history = Arc::clone(&self.history);
        let disk = self.disk.another_process();
        let done = Box::new(move |result| history.lock().done(id, result, disk.op_count()));
        // Alternate between a leader's appends and a follower's, which are written in place differently.
        let appended = if self.now_ms % 2 == 0 {
            log.append(partition, batch, done)
        } else {
            log.append_uncached(partition, batch, done)
        };
        match appended {
            Ok(()) => self.history.lock().taken(),
            Err(error) => {
                self.history.lock().not_taken(place, id);
                self.trace.note(format_args!("  {error}"));
                let callers_fault = matches!(error, seglog::AppendError::OutOfOrder { .. });
                ensure(!callers_fault, S2, || format!("{partition}: {error}"))?;
            }
        }
        Ok(())
    }

    fn create(&mut self, slot: usize) -> Result<(), Violation> {
        if self.slots[slot].is_some() {
            self.repeat_settings(slot);
            return Ok(());
        }
        let settings = settings(slot);
        let place = self.history.lock().creating(settings);
        let id = self.history.lock().at(place).id;
        let Some(log) = &self.log else { return Ok(()) };
        if log.create_partitions(&[id], settings).is_ok() {
            self.history.lock().at(place).presence = PartitionExistence::Present;
            self.slots[slot] = Some(place);
        }
        Ok(())
    }

    /// Creates an existing partition again, as a broker does to change its settings.
    fn repeat_settings(&self, slot: usize) {
        if let (Some((_, id)), Some(log)) = (self.partition(slot), &self.log) {
            // The settings are the same, so a failure changes nothing.
            let _unchanged = log.create_partitions(&[id], settings(slot));
        }
    }

    fn drop_partition(&mut self, slot: usize) -> Result<(), Violation> {
        let Some((place, id)) = self.partition(slot) else {
            return Ok(());
        };
        let Some(log) = &self.log else {
            return Ok(());
        };
        self.history.lock().at(place).presence = PartitionExistence::Leaving;
        if log.drop_partitions(&[id]).is_ok() {
            let has_waiting = self.history.lock().at(place).has_waiting();
            ensure(!has_waiting, S5, || {
                format!("{id}: dropped before an earlier append")
            })?;
            self.history.lock().at(place).presence = PartitionExistence::Gone;
            self.slots[slot] = None;
        }
        Ok(())
    }

    fn delete_before(&mut self, slot: usize, percent: u64) -> Result<(), Violation> {
        let Some((place, id)) = self.partition(slot) else {
            return Ok(());
        };
        let Some(log) = &self.log else {
            return Ok(());
        };
        let before = {
            let mut history = self.history.lock();
            let before = share(history.at(place), percent);
            history.deleting(place, before);
            before
        };
        match log.delete_before(id, before) {
            Ok(bounds) => {
                let start = self.history.lock().at(place).start.max(before);
                ensure(bounds.start == start, S2, || {
                    format!("{id}: deleted before {before}, starts at {}", bounds.start)
                })?;
                self.history.lock().starts_at(place, start);
            }
            Err(error) => {
                self.history.lock().at(place).start_unsure = true;
                self.trace.note(format_args!("  {error}"));
            }
        }
        Ok(())
    }

    /// Truncates a partition. Records past the new end may survive a crash only until the call returns.
    fn truncate(&mut self, slot: usize, percent: u64) -> Result<(), Violation> {
        let Some((place, id)) = self.partition(slot) else {
            return Ok(());
        };
        let Some(log) = &self.log else {
            return Ok(());
        };
        let waits = || self.history.lock().at(place).has_waiting();
        while waits() && log.append_step() == seglog::StepOutcome::Worked {}
        if waits() {
            return Ok(());
        }
        let bounds = log.bounds(id).or_violate(S2)?;
        let end = {
            let mut history = self.history.lock();
            let wanted = share(history.at(place), percent).max(bounds.start);
            history.truncating(place, wanted, bounds.start)
        };
        match log.set_end(id, end) {
            Ok(bounds) => {
                self.history.lock().truncate(place);
                ensure(bounds.end == end, S2, || {
                    format!("{id}: cut at {end}, ends at {}", bounds.end)
                })
            }
            Err(error) => {
                self.trace.note(format_args!("  {error}"));
                let callers_fault = matches!(error, seglog::StoreError::Invalid(_));
                ensure(!callers_fault, S2, || format!("{id}: {error}"))
            }
        }
    }

    /// Rewrites finished segments with the same records. This must be invisible to readers, even after a crash.
    fn rewrite(&mut self, slot: usize, percent: u64) -> Result<(), Violation> {
        let Some((place, id)) = self.partition(slot) else {
            return Ok(());
        };
        let Some(log) = &self.log else {
            return Ok(());
        };
        let up_to = share(self.history.lock().at(place), percent);
        let parts = log.finished(id).or_violate(S3)?;
        let start = log.bounds(id).or_violate(S3)?.start;
        // Skip a partly deleted first segment, whose deleted records cannot be read.
        let mut parts = parts.into_iter().map(|part| part.offsets);
        let parts = parts.by_ref().filter(|part| start <= part.start);
        let mut parts = parts.take_while(|part| part.end <= up_to);
        let Some(first) = parts.next() else {
            return Ok(());
        };
        let last = parts.last().unwrap_or_else(|| first.clone());
        let offsets = first.start..last.end;
        let mut next = offsets.start;
        let mut batches = std::iter::from_fn(|| {
            let read = (next < offsets.end).then(|| log.read(id, next, 1))?;
            let batch = read.map(|mut batches| batches.swap_remove(0));
            let end = batch.as_ref().map(Batch::next_offset);
            next = end.unwrap_or(offsets.end);
            Some(batch)
        });
        match log.replace(id, offsets.clone(), &mut batches) {
            Err(error @ seglog::StoreError::Invalid(_)) => {
                Err(Violation::new(S2, format!("{id}: {error}")))
            }
            Err(error) => {
                self.trace.note(format_args!("  {error}"));
                Ok(())
            }
            Ok(()) => Ok(()),
        }
    }

    fn retain(&mut self, advance_ms: i64) -> Result<(), Violation> {
        self.now_ms += advance_ms;
        let now = timestamp(self.now_ms);
        self.history.lock().retaining(now);
        let Some(log) = &self.log else { return Ok(()) };
        let known = (0..SLOTS).filter_map(|slot| self.partition(slot));
        let aged = known.map(|(place, id)| (id, self.history.lock().at(place).aged(now)));
        log.retain(&aged.collect());
        for (place, id) in (0..SLOTS).filter_map(|slot| self.partition(slot)) {
            let start = log.bounds(id).or_violate(S2)?.start;
            let mut history = self.history.lock();
            let least = history.at(place).start;
            let most = history.at(place).start_max;
            ensure((least..=most).contains(&start), S2, || {
                format!(
                    "{id}: retention moved the start from {least} to {start}, allowed was {most}"
                )
            })?;
            history.retained(place, start);
        }
        Ok(())
    }

    /// Checks that a read returns exactly the appended bytes, and only acked records.
    fn read(&mut self, slot: usize, percent: u64) -> Result<(), Violation> {
        let Some((place, id)) = self.partition(slot) else {
            return Ok(());
        };
        let Some(log) = &self.log else {
            return Ok(());
        };
        let mut history = self.history.lock();
        let partition = history.at(place);
        let from = share(partition, percent);
        match log.read(id, from, 1_500) {
            Ok(batches) => {
                let end = batches.last().map_or(from, Batch::next_offset);
                recovery::holds_exactly(&batches, partition, from, end)?;
                let acked = partition.acked_end();
                let is_acked = end <= acked.max(from) || partition.new_end.is_some();
                ensure(is_acked, S2, || {
                    format!("{id}: read to {end}, acked to {acked}")
                })
            }
            Err(seglog::ReadError::Io(_)) => Ok(()),
            Err(error) => Err(Violation::new(S3, format!("{id} at {from}: {error}"))),
        }
    }

    fn note_ops(&mut self) {
        if !self.trace.is_on() {
            return;
        }
        for op in self.disk.ops_since(self.ops_seen) {
            self.ops_seen = op.number + 1;
            self.trace.note(format_args!("  {op}"));
        }
        let acks = self.history.lock().acks.len();
        let at = self.disk.elapsed();
        self.trace.note(format_args!("  {acks} acks at {at:?}"));
    }
}

/// Returns the deterministic trace of a run without faults.
pub fn trace(seed: u64, steps: usize) -> Result<String, Violation> {
    let mut driver = Driver::new(seed, Trace::ON)?;
    for step in plan::steps(seed, steps) {
        driver.step(step)?;
    }
    driver.check_now()?;
    driver.check_acks()?;
    Ok(driver.trace.text().to_owned())
}

/// Returns the slot's settings. Slots differ in segment size and retention.
fn settings(slot: usize) -> PartitionSettings {
    PartitionSettings {
        segment_bytes: if slot == LONG_SLOT {
            1 << 20
        } else {
            SEGMENT_BYTES
        },
        retention: (slot == 1).then_some(Duration::from_secs(5)),
        retention_bytes: (slot == 2).then_some(3 * SEGMENT_BYTES),
    }
}

/// Returns the offset `percent` of the way through the records that the partition must still hold.
fn share(partition: &PartitionHistory, percent: u64) -> Offset {
    let held = partition.acked_end().since(partition.start_max);
    partition.start_max.saturating_add(held * percent / 100)
}

fn timestamp(millis: i64) -> Timestamp {
    Timestamp::from_millis(millis).unwrap_or_default()
}
