//! A store in a temporary directory, and helpers for tests.

use std::path::Path;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use bytes::Bytes;
use model::{LeaderEpoch, Offset, PartitionId, PartitionIndex, Record, Timestamp, TopicId};
use seglog::{AppendError, Bounds, PartitionSettings, ReadError, Sealer, Store};
use tempfile::TempDir;
use wire::{Batch, BatchBuilder};

use crate::engines::Engine;

pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) const KEEP: PartitionSettings = PartitionSettings {
    segment_bytes: model::limits::SEGMENT_BYTES_MIN,
    retention: None,
    retention_bytes: None,
};

pub(crate) struct TestStore {
    pub(crate) engine: Engine,
    directory: TempDir,
    store: Option<Box<dyn Store>>,
}

impl TestStore {
    pub(crate) fn new(engine: Engine) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let store = Some(engine.open(directory.path()).unwrap());
        Self {
            engine,
            directory,
            store,
        }
    }

    pub(crate) fn with_partition(engine: Engine) -> Self {
        let bench = Self::new(engine);
        bench.create(&[partition(0)], KEEP);
        bench
    }

    pub(crate) fn store(&self) -> &dyn Store {
        &**self.store.as_ref().unwrap()
    }

    pub(crate) fn path(&self) -> &Path {
        self.directory.path()
    }

    pub(crate) fn shut(&mut self) {
        self.store().close();
        self.store = None;
    }

    pub(crate) fn open(&mut self) {
        self.store = Some(self.engine.open(self.directory.path()).unwrap());
    }

    pub(crate) fn open_with(&mut self, sealer: Sealer) {
        self.store = Some(self.engine.open_with(self.path(), Some(sealer)).unwrap());
    }

    pub(crate) fn reopen(&mut self) {
        self.shut();
        self.open();
    }

    pub(crate) fn create(&self, ids: &[PartitionId], settings: PartitionSettings) {
        self.store().create_partitions(ids, settings).unwrap();
    }

    pub(crate) fn delete_before(&self, id: PartitionId, before: u64) -> Bounds {
        self.store().delete_before(id, offset(before)).unwrap()
    }

    pub(crate) fn append(&self, partition: PartitionId, value: &str) -> Batch {
        self.append_batch(partition, values(&[value]))
    }

    /// Appends `count` different batches to partition 0, each with one record of `bytes` bytes.
    pub(crate) fn fill(&self, count: usize, bytes: usize) -> Vec<Batch> {
        let append = |seed| self.append_batch(partition(0), blob(bytes, seed));
        (0..count).map(append).collect()
    }

    /// Reads partition 0 with a single call.
    pub(crate) fn read_once(&self, from: u64, max_bytes: usize) -> Result<Vec<Batch>, ReadError> {
        self.store().read(partition(0), offset(from), max_bytes)
    }

    /// Runs `check` now, and again after a restart.
    pub(crate) fn before_and_after_reopening(&mut self, check: impl Fn(&Self)) {
        check(self);
        self.reopen();
        check(self);
    }

    /// Assigns the next offset to a batch, appends it, and waits until it is durable.
    pub(crate) fn append_batch(&self, partition: PartitionId, batch: Batch) -> Batch {
        let end = self.store().bounds(partition).unwrap().end;
        let batch = batch.placed_at(end, LeaderEpoch(0));
        acked(&queue(self.store(), partition, batch.clone()).unwrap()).unwrap();
        batch
    }

    pub(crate) fn read_all(&self, partition: PartitionId, max_bytes: usize) -> Vec<Batch> {
        let Bounds { start, end } = self.store().bounds(partition).unwrap();
        let mut batches: Vec<Batch> = Vec::new();
        let mut next = start;
        while next < end {
            let more = self.store().read(partition, next, max_bytes).unwrap();
            next = more.last().map(next_of).expect("no batch before the end");
            batches.extend(more);
        }
        assert_eq!(next, end);
        batches
    }

    /// Reads from an offset to the end. A single read may stop early, for example at a segment boundary.
    pub(crate) fn read(&self, partition: PartitionId, from: u64) -> Result<Vec<Batch>, ReadError> {
        let end = self.store().bounds(partition)?.end;
        let mut batches = self.store().read(partition, offset(from), usize::MAX)?;
        while let Some(next) = batches.last().map(next_of).filter(|next| *next < end) {
            batches.extend(self.store().read(partition, next, usize::MAX)?);
        }
        Ok(batches)
    }

    pub(crate) fn bounds(&self, partition: PartitionId) -> (u64, u64) {
        let bounds = self.store().bounds(partition).unwrap();
        (bounds.start.get(), bounds.end.get())
    }
}

pub(crate) fn queue(
    store: &dyn Store,
    partition: PartitionId,
    batch: Batch,
) -> Result<Receiver<Result<(), AppendError>>, AppendError> {
    let (sender, receiver) = channel();
    let done = Box::new(move |result| {
        let _ = sender.send(result);
    });
    store.append(partition, batch, done).map(|()| receiver)
}

pub(crate) fn acked(receiver: &Receiver<Result<(), AppendError>>) -> Result<(), AppendError> {
    receiver.recv_timeout(TIMEOUT).expect("done was not called")
}

pub(crate) const fn partition(index: u32) -> PartitionId {
    PartitionId {
        topic: TopicId::from_bytes([0xa5; 16]),
        index: PartitionIndex(index),
    }
}

pub(crate) fn offset(value: u64) -> Offset {
    Offset::new(value).unwrap()
}

pub(crate) fn at(millis: i64) -> Timestamp {
    Timestamp::from_millis(millis).unwrap()
}

/// Builds a batch at offset 0 with one record per value.
pub(crate) fn values(values: &[&str]) -> Batch {
    values_at(1_000, values)
}

pub(crate) fn values_at(millis: i64, values: &[&str]) -> Batch {
    let mut builder = BatchBuilder::new(at(millis));
    for value in values {
        let value = Some(Bytes::copy_from_slice(value.as_bytes()));
        let record = Record {
            value,
            ..Record::default()
        };
        builder.push(&record).unwrap();
    }
    builder.build().unwrap()
}

/// Builds a batch with one record of `bytes` bytes, whose contents depend on `seed`.
pub(crate) fn blob(bytes: usize, seed: usize) -> Batch {
    // The letters repeat after this many bytes.
    const PERIOD: usize = 251 * 26;
    let letter = |at: usize| b'a' + ((at * 7 + at / 251 + seed) % 26) as u8;
    let period: Vec<u8> = (0..bytes.min(PERIOD)).map(letter).collect();
    let text = period.repeat(bytes.div_ceil(PERIOD));
    values(&[std::str::from_utf8(&text[..bytes]).unwrap()])
}

/// Builds a batch of one record at offset `base`.
pub(crate) fn record_at(base: u64, value: &str) -> Batch {
    values(&[value]).placed_at(offset(base), LeaderEpoch(0))
}

/// Asserts that a result is an error of the given pattern.
macro_rules! assert_err {
    ($result:expr, $pattern:pat $(if $guard:expr)?) => {
        let result = $result;
        assert!(matches!(&result, Err($pattern) $(if $guard)?), "{result:?}");
    };
}
pub(crate) use assert_err;

pub(crate) fn base_of(batch: &Batch) -> u64 {
    batch.header().base_offset.get()
}

pub(crate) fn next_of(batch: &Batch) -> Offset {
    batch.header().last_offset.checked_add(1).unwrap()
}

pub(crate) fn texts(batch: &Batch) -> Vec<String> {
    let records = batch.records_in(batch.payload());
    let value = |record: Record| String::from_utf8(record.value.unwrap().to_vec()).unwrap();
    records.map(|item| value(item.unwrap().1)).collect()
}
