//! The production log on a simulated disk. The simulator calls its steps instead of background threads.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use model::{Offset, PartitionId, Timestamp};
use parking_lot::Mutex;
use seglog::log::{Log, LogOptions};
use seglog::{
    AppendDone, AppendError, Appender, Bounds, CompactionUnit, Health, PartitionSettings,
    ReadError, Reader, RetentionCutoff, StepOutcome, Store, StoreError,
};
use simdisk::SimDisk;
use sorted::SortedMap;
use tokio::sync::Notify;
use wire::Batch;

use super::contents::{BatchChecker, DiskContents, StoredBatch};

/// One process's store. It stops when the process is killed, even if a task still holds a reference.
pub(super) struct SimStore {
    log: Mutex<Option<Arc<Log>>>,
    contents: Arc<Mutex<DiskContents>>,
    witness: BatchChecker,
    /// Notified when an append is queued.
    pub(super) work: Notify,
}

fn options() -> LogOptions {
    LogOptions {
        journal_file_bytes: 64 * 1024,
        journal_files_max: 4,
        group_commit_bytes: 24 * 1024,
        unflushed_bytes_max: 64 * 1024,
        open_files_max: 8,
        reserve_bytes: 4 * 1024,
        new_journal_id: 0x5eed,
        ..LogOptions::default()
    }
}

impl SimStore {
    pub(super) fn open(
        disk: &SimDisk,
        contents: Arc<Mutex<DiskContents>>,
        witness: BatchChecker,
    ) -> Result<Self, StoreError> {
        let log = Log::open(Arc::new(disk.another_process()), options(), None)?;
        let store = Self {
            log: Mutex::new(Some(Arc::new(log))),
            contents,
            witness,
            work: Notify::new(),
        };
        let found = store
            .found()
            .map_err(|error| StoreError::Damaged(error.to_string()))?;
        let mut contents = store.contents.lock();
        let number = contents.number + 1;
        *contents = DiskContents { number, ..found };
        drop(contents);
        Ok(store)
    }

    fn found(&self) -> Result<DiskContents, ReadError> {
        let mut contents = DiskContents::default();
        for partition in self.partitions() {
            let bounds = self.bounds(partition)?;
            let mut from = bounds.start;
            while from < bounds.end {
                let batches = self.read(partition, from, usize::MAX)?;
                for batch in batches.iter().filter_map(StoredBatch::of) {
                    contents.add(partition, batch, &self.witness);
                }
                from = batches.last().map_or(bounds.end, |last| last.next_offset());
            }
            contents.moved(partition, bounds);
        }
        Ok(contents)
    }

    /// Drops the log, so that no further writes reach the disk.
    pub(super) fn end(&self) {
        drop(self.log.lock().take());
        self.work.notify_one();
    }

    /// Runs one commit step and frees journal space if it was blocked. Returns `None` after the process has exited.
    pub(super) fn commit(&self) -> Option<StepOutcome> {
        let log = self.log()?;
        let progress = log.append_step();
        if progress == StepOutcome::Blocked {
            log.flush_step();
            log.checkpoint_step();
            while log.make_journal_step() == StepOutcome::Worked {}
        }
        Some(progress)
    }

    /// Flushes the journal to segments and records its durable end, as the log does when appends pause.
    pub(super) fn rest(&self) {
        if let Some(log) = self.log() {
            // The flush is waiting for a checkpoint. `commit` runs one only when an append is blocked, and a full log
            // accepts no appends, so run it here.
            if log.flush_step() == StepOutcome::Blocked && log.health() == Health::Full {
                log.checkpoint_step();
            }
            log.mark_durable_end();
        }
    }

    fn log(&self) -> Option<Arc<Log>> {
        self.log.lock().clone()
    }

    fn changing<T>(
        &self,
        change: impl FnOnce(&Log) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let log = self
            .log()
            .ok_or_else(|| StoreError::Stopped(ENDED.to_owned()))?;
        change(&log)
    }

    fn reading<T>(&self, read: impl FnOnce(&Log) -> Result<T, ReadError>) -> Result<T, ReadError> {
        let log = self.log().ok_or_else(|| ReadError::Io(ENDED.to_owned()))?;
        read(&log)
    }
}

const ENDED: &str = "the process has ended";

impl Appender for SimStore {
    fn append(
        &self,
        partition: PartitionId,
        batch: Batch,
        done: AppendDone,
    ) -> Result<(), AppendError> {
        let log = self
            .log()
            .ok_or_else(|| AppendError::Stopped(ENDED.to_owned()))?;
        let contents = Arc::clone(&self.contents);
        let witness = self.witness.clone();
        let stored = StoredBatch::of(&batch);
        let noted = Box::new(move |result: Result<(), AppendError>| {
            if let (Ok(()), Some(stored)) = (&result, stored) {
                contents.lock().add(partition, stored, &witness);
            }
            done(result);
        });
        log.append(partition, batch, noted)?;
        self.work.notify_one();
        Ok(())
    }
}

impl Reader for SimStore {
    fn read(
        &self,
        partition: PartitionId,
        from: Offset,
        max_bytes: usize,
    ) -> Result<Vec<Batch>, ReadError> {
        self.reading(|log| log.read(partition, from, max_bytes))
    }
}

impl Store for SimStore {
    fn create_partitions(
        &self,
        partitions: &[PartitionId],
        settings: PartitionSettings,
    ) -> Result<(), StoreError> {
        self.changing(|log| log.create_partitions(partitions, settings))
    }

    fn drop_partitions(&self, partitions: &[PartitionId]) -> Result<(), StoreError> {
        self.changing(|log| log.drop_partitions(partitions))?;
        let mut contents = self.contents.lock();
        partitions.iter().for_each(|id| {
            contents.replicas.remove(id);
        });
        Ok(())
    }

    fn partitions(&self) -> Vec<PartitionId> {
        self.log().map(|log| log.partitions()).unwrap_or_default()
    }

    fn bounds(&self, partition: PartitionId) -> Result<Bounds, ReadError> {
        self.reading(|log| log.bounds(partition))
    }

    fn find_time(
        &self,
        partition: PartitionId,
        timestamp: Timestamp,
    ) -> Result<Option<Offset>, ReadError> {
        self.reading(|log| log.find_time(partition, timestamp))
    }

    fn delete_before(&self, partition: PartitionId, before: Offset) -> Result<Bounds, StoreError> {
        let bounds = self.changing(|log| log.delete_before(partition, before))?;
        self.contents.lock().moved(partition, bounds);
        Ok(bounds)
    }

    fn set_end(&self, partition: PartitionId, end: Offset) -> Result<Bounds, StoreError> {
        let bounds = self.changing(|log| log.set_end(partition, end))?;
        self.contents.lock().moved(partition, bounds);
        Ok(bounds)
    }

    fn damage_around(
        &self,
        partition: PartitionId,
        at: Offset,
    ) -> Result<Range<Offset>, ReadError> {
        self.reading(|log| log.damage_around(partition, at))
    }

    fn restore(&self, partition: PartitionId, batches: Vec<Batch>) -> Result<(), StoreError> {
        self.changing(|log| log.restore(partition, batches))
    }

    fn finished(&self, partition: PartitionId) -> Result<Vec<CompactionUnit>, ReadError> {
        self.reading(|log| log.finished(partition))
    }

    fn replace(
        &self,
        partition: PartitionId,
        offsets: Range<Offset>,
        batches: &mut dyn Iterator<Item = Result<Batch, ReadError>>,
    ) -> Result<(), StoreError> {
        self.changing(|log| log.replace(partition, offsets, batches))
    }

    fn retain(&self, ages: &SortedMap<PartitionId, RetentionCutoff>) -> Result<(), StoreError> {
        self.changing(|log| {
            log.retain(ages);
            let mut contents = self.contents.lock();
            for partition in log.partitions() {
                if let Ok(bounds) = log.bounds(partition) {
                    contents.moved(partition, bounds);
                }
            }
            Ok(())
        })
    }

    fn size(&self, partition: PartitionId) -> Result<u64, ReadError> {
        self.reading(|log| log.size(partition))
    }

    fn health(&self) -> Health {
        self.log()
            .map_or_else(|| Health::Failed(ENDED.to_owned()), |log| log.health())
    }

    fn close(&self) {
        if let Some(log) = self.log() {
            log.close();
        }
    }
}

impl fmt::Debug for SimStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimStore").finish_non_exhaustive()
    }
}
