//! A real log store with fault injection: it can reject or delay appends.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex};

use model::{Offset, PartitionId, Timestamp};
use seglog::{
    AppendError, Appender, Bounds, DiskSpace, Done, Health, LogOptions, LogStore,
    PartitionSettings, ReadError, Reader, RealDisk, RetentionCutoff, Store, StoreError,
};
use wire::Batch;

pub(crate) struct FaultyStore {
    log: LogStore,
    mode: AtomicU8,
    held: Mutex<Vec<(PartitionId, Batch, Done)>>,
}

impl std::fmt::Debug for FaultyStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FaultyStore").finish_non_exhaustive()
    }
}

#[derive(Debug, Clone, Copy)]
#[repr(u8)]
pub(crate) enum StoreMode {
    Healthy,
    Full,
    Failed,
    /// Appends are delayed until the store is healthy again.
    Held,
}

impl FaultyStore {
    pub(crate) fn open(directory: &std::path::Path) -> Arc<Self> {
        let disk = Arc::new(RealDisk::open(directory).unwrap());
        let options = LogOptions {
            journal_file_bytes: 2 << 20,
            journal_files_max: 4,
            reserve_bytes: 0,
            ..LogOptions::default()
        };
        let log = LogStore::open(disk, options, None).unwrap();
        Arc::new(Self {
            log,
            mode: AtomicU8::new(StoreMode::Healthy as u8),
            held: Mutex::default(),
        })
    }

    pub(crate) fn set(&self, mode: StoreMode) {
        let mut held = self.held.lock().unwrap();
        self.mode.store(mode as u8, Ordering::SeqCst);
        if matches!(mode, StoreMode::Healthy) {
            for (partition, batch, done) in held.drain(..) {
                Appender::append(&self.log, partition, batch, done).unwrap();
            }
        }
    }

    fn mode(&self) -> StoreMode {
        match self.mode.load(Ordering::SeqCst) {
            0 => StoreMode::Healthy,
            1 => StoreMode::Full,
            2 => StoreMode::Failed,
            _ => StoreMode::Held,
        }
    }
}

const WHY: &str = "the test said so";

impl Appender for FaultyStore {
    fn append(&self, partition: PartitionId, batch: Batch, done: Done) -> Result<(), AppendError> {
        let mut held = self.held.lock().unwrap();
        match self.mode() {
            StoreMode::Healthy => Appender::append(&self.log, partition, batch, done),
            StoreMode::Full => Err(AppendError::Full),
            StoreMode::Failed => Err(AppendError::Stopped(WHY.to_owned())),
            StoreMode::Held => {
                held.push((partition, batch, done));
                Ok(())
            }
        }
    }
}

impl Reader for FaultyStore {
    fn read(
        &self,
        partition: PartitionId,
        from: Offset,
        max_bytes: usize,
    ) -> Result<Vec<Batch>, ReadError> {
        Reader::read(&self.log, partition, from, max_bytes)
    }
}

impl Store for FaultyStore {
    fn create_partitions(
        &self,
        partitions: &[PartitionId],
        settings: PartitionSettings,
    ) -> Result<(), StoreError> {
        self.log.create_partitions(partitions, settings)
    }

    fn drop_partitions(&self, partitions: &[PartitionId]) -> Result<(), StoreError> {
        self.log.drop_partitions(partitions)
    }

    fn partitions(&self) -> Vec<PartitionId> {
        self.log.partitions()
    }

    fn bounds(&self, partition: PartitionId) -> Result<Bounds, ReadError> {
        Store::bounds(&self.log, partition)
    }

    fn find_time(
        &self,
        partition: PartitionId,
        timestamp: Timestamp,
    ) -> Result<Option<Offset>, ReadError> {
        Store::find_time(&self.log, partition, timestamp)
    }

    fn set_end(&self, partition: PartitionId, end: Offset) -> Result<Bounds, StoreError> {
        Store::set_end(&self.log, partition, end)
    }

    fn damage_around(
        &self,
        partition: PartitionId,
        at: Offset,
    ) -> Result<Range<Offset>, ReadError> {
        Store::damage_around(&self.log, partition, at)
    }

    fn restore(&self, partition: PartitionId, batches: Vec<Batch>) -> Result<(), StoreError> {
        Store::restore(&self.log, partition, batches)
    }

    fn delete_before(&self, partition: PartitionId, before: Offset) -> Result<Bounds, StoreError> {
        Store::delete_before(&self.log, partition, before)
    }

    fn retain(&self, ages: &BTreeMap<PartitionId, RetentionCutoff>) -> Result<(), StoreError> {
        Store::retain(&self.log, ages)
    }

    fn size(&self, partition: PartitionId) -> Result<u64, ReadError> {
        Store::size(&self.log, partition)
    }

    fn space(&self) -> Option<DiskSpace> {
        self.log.space()
    }

    fn health(&self) -> Health {
        match self.mode() {
            StoreMode::Healthy | StoreMode::Held => Store::health(&self.log),
            StoreMode::Full => Health::Full,
            StoreMode::Failed => Health::Failed(WHY.to_owned()),
        }
    }

    fn close(&self) {
        Store::close(&self.log);
    }
}
