//! An in-memory storage engine, whose batches a test can damage.

use std::ops::Range;
use std::sync::{Arc, mpsc};

use model::{Offset, PartitionId, Timestamp};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use seglog::{
    AppendDone, AppendError, Appender, Bounds, Health, PartitionSettings, ReadError, Reader,
    RetentionCutoff, Store, StoreError,
};
use sorted::{SortedMap, SortedSet};
use test_broker::FaultyStore;
use wire::Batch;

use crate::fixtures::offset;

pub(crate) type MemoryStore = FaultyStore<MemoryEngine>;

#[derive(Debug)]
pub(crate) struct MemoryEngine {
    partitions: Arc<Mutex<SortedMap<PartitionId, Partition>>>,
    /// The queue of the thread that completes appends; `None` once the store is closed.
    appends: Mutex<Option<mpsc::Sender<(PartitionId, Batch, AppendDone)>>>,
}

#[derive(Debug, Default)]
struct Partition {
    start: u64,
    queued_end: u64,
    batches: Vec<Batch>,
    damaged: SortedSet<u64>,
}

impl Partition {
    fn end(&self) -> u64 {
        let last = self.batches.last();
        last.map_or(self.start, |batch| batch.header().last_offset.get() + 1)
    }

    fn bounds(&self) -> Bounds {
        Bounds {
            start: offset(self.start),
            end: offset(self.end()),
        }
    }
}

impl Default for MemoryEngine {
    fn default() -> Self {
        let (appends, queue) = mpsc::channel();
        let engine = Self {
            partitions: Arc::default(),
            appends: Mutex::new(Some(appends)),
        };
        let partitions = Arc::clone(&engine.partitions);
        std::thread::spawn(move || {
            for (id, batch, done) in queue {
                if let Some(partition) = partitions.lock().get_mut(&id) {
                    partition.batches.push(batch);
                }
                done(Ok(()));
            }
        });
        engine
    }
}

impl MemoryEngine {
    pub(crate) fn damage(&self, id: PartitionId, base: u64) {
        self.partition(id).unwrap().damaged.insert(base);
    }

    fn partition(&self, id: PartitionId) -> Option<MappedMutexGuard<'_, Partition>> {
        MutexGuard::try_map(self.partitions.lock(), |it| it.get_mut(&id)).ok()
    }
}

impl Appender for MemoryEngine {
    fn append(&self, id: PartitionId, batch: Batch, done: AppendDone) -> Result<(), AppendError> {
        let Some(appends) = &*self.appends.lock() else {
            return Err(AppendError::Stopped("closed".to_owned()));
        };
        let mut partition = self.partition(id).ok_or(AppendError::NoPartition)?;
        let expected = offset(partition.queued_end);
        let given = batch.header().base_offset;
        if given != expected && !(given > expected && given.begins_epoch()) {
            return Err(AppendError::OutOfOrder { expected, given });
        }
        partition.queued_end = batch.header().last_offset.get() + 1;
        appends.send((id, batch, done)).unwrap();
        Ok(())
    }
}

impl Reader for MemoryEngine {
    fn read(&self, id: PartitionId, from: Offset, max: usize) -> Result<Vec<Batch>, ReadError> {
        let partition = self.partition(id).ok_or(ReadError::NoPartition)?;
        let bounds = partition.bounds();
        if from < bounds.start || from > bounds.end {
            return Err(ReadError::OutOfRange {
                wanted: from,
                bounds,
            });
        }
        let mut read = Vec::new();
        let mut bytes = 0;
        for batch in partition
            .batches
            .iter()
            .filter(|b| b.header().last_offset >= from)
        {
            let base = batch.header().base_offset;
            let last = batch.header().last_offset;
            if partition.damaged.contains(&base.get()) {
                if read.is_empty() {
                    let resume_at = last.saturating_add(1);
                    return Err(ReadError::Damaged {
                        at: base,
                        resume_at,
                    });
                }
                break;
            }
            if !read.is_empty() && bytes + batch.bytes().len() > max {
                break;
            }
            bytes += batch.bytes().len();
            read.push(batch.clone());
        }
        Ok(read)
    }
}

impl Store for MemoryEngine {
    fn create_partitions(
        &self,
        ids: &[PartitionId],
        _: PartitionSettings,
    ) -> Result<(), StoreError> {
        for id in ids {
            self.partitions.lock().entry(*id).or_default();
        }
        Ok(())
    }

    fn drop_partitions(&self, partitions: &[PartitionId]) -> Result<(), StoreError> {
        self.partitions
            .lock()
            .retain(|id, _| !partitions.contains(id));
        Ok(())
    }

    fn partitions(&self) -> Vec<PartitionId> {
        self.partitions.lock().keys().copied().collect()
    }

    fn bounds(&self, id: PartitionId) -> Result<Bounds, ReadError> {
        let partition = self.partition(id).ok_or(ReadError::NoPartition)?;
        Ok(partition.bounds())
    }

    fn find_time(&self, id: PartitionId, time: Timestamp) -> Result<Option<Offset>, ReadError> {
        let partition = self.partition(id).ok_or(ReadError::NoPartition)?;
        let mut batches = partition.batches.iter();
        let found = batches.find(|batch| batch.header().max_timestamp >= time);
        Ok(found.map(|batch| batch.header().base_offset))
    }

    fn set_end(&self, id: PartitionId, end: Offset) -> Result<Bounds, StoreError> {
        let unknown = || StoreError::Invalid("no such partition".to_owned());
        let mut partition = self.partition(id).ok_or_else(unknown)?;
        let is_within = (partition.start..=partition.end()).contains(&end.get());
        partition
            .batches
            .retain(|batch| is_within && batch.header().base_offset < end);
        if !is_within {
            partition.start = end.get();
        }
        partition.queued_end = end.get();
        Ok(partition.bounds())
    }

    fn damage_around(&self, id: PartitionId, at: Offset) -> Result<Range<Offset>, ReadError> {
        let partition = self.partition(id).ok_or(ReadError::NoPartition)?;
        let mut batches = partition.batches.iter().map(|batch| batch.header());
        let batch = batches.find(|header| header.last_offset >= at).unwrap();
        Ok(batch.base_offset..batch.next_offset())
    }

    fn restore(&self, id: PartitionId, batches: Vec<Batch>) -> Result<(), StoreError> {
        let mut partition = self.partition(id).unwrap();
        for batch in batches {
            assert!(partition.batches.contains(&batch), "{batch:?}");
            partition.damaged.remove(&batch.header().base_offset.get());
        }
        Ok(())
    }

    fn delete_before(&self, id: PartitionId, before: Offset) -> Result<Bounds, StoreError> {
        let unknown = || StoreError::Invalid("no such partition".to_owned());
        let mut partition = self.partition(id).ok_or_else(unknown)?;
        partition.start = partition.start.max(before.get());
        Ok(partition.bounds())
    }

    fn retain(&self, _: &SortedMap<PartitionId, RetentionCutoff>) -> Result<(), StoreError> {
        Ok(())
    }

    fn size(&self, id: PartitionId) -> Result<u64, ReadError> {
        let partition = self.partition(id).ok_or(ReadError::NoPartition)?;
        let sizes = partition.batches.iter().map(|b| b.bytes().len() as u64);
        Ok(sizes.sum())
    }

    fn health(&self) -> Health {
        Health::Ok
    }

    fn close(&self) {
        self.appends.lock().take();
    }
}
