//! Tests that run the log's steps on a simulated disk: recovery, corruption, a full disk and I/O errors.

mod copy_on_write;
mod damage;
mod failure;
mod in_place;
mod lifecycle;
mod reads;
mod recovery;
mod threads;

use std::time::Duration;

use bytes::Bytes;
use model::{LeaderEpoch, PartitionIndex, Record, TopicId};
use simdisk::{CrashMode, OpKind, SimDisk};
use test_support::eventually;
use wire::{Batch, BatchBuilder, CompactedRange};

use super::partition::TailEntry;
use super::*;
use crate::{AppendDone, Appender, PartitionSettings, Reader, RetentionCutoff, Store};

const TIMEOUT: Duration = Duration::from_secs(60);

type Spoil = fn(&SimDisk, &str);
type Acks = Arc<Mutex<Vec<Result<(), AppendError>>>>;

fn options() -> LogOptions {
    LogOptions {
        journal_file_bytes: 32 * 1024,
        journal_files_max: 3,
        group_commit_bytes: 8 * 1024,
        in_place_from_bytes: usize::MAX,
        unflushed_bytes_max: 32 * 1024,
        send_from_bytes: 1024,
        idle_mark_after: Duration::from_millis(1),
        open_files_max: 32,
        partitions_max: 1000,
        reserve_bytes: 4096,
        new_journal_id: 7,
    }
}

fn partition(index: u32) -> PartitionId {
    PartitionId {
        topic: TopicId::from_bytes([5; 16]),
        index: PartitionIndex(index),
    }
}

fn offset(value: u64) -> Offset {
    Offset::new(value).unwrap()
}

fn time(millis: i64) -> Timestamp {
    Timestamp::from_millis(millis).unwrap()
}

/// Builds a batch of one record whose value and timestamp are derived from its offset.
fn batch(base: u64, bytes: usize) -> Batch {
    let mut builder = BatchBuilder::new(time(1000 + base.cast_signed()));
    let value: Vec<u8> = (0..bytes).map(|n| (n as u64 * 31 + base) as u8).collect();
    let record = Record {
        value: Some(Bytes::from(value)),
        ..Record::default()
    };
    builder.push(&record).unwrap();
    let batch = builder.build().unwrap();
    batch.placed_at(offset(base), LeaderEpoch(3))
}

/// Returns a retention cutoff at offset `too_old` that rolls no segment.
fn aged(too_old: u64) -> SortedMap<PartitionId, RetentionCutoff> {
    aged_and_ending(too_old, 0)
}

fn aged_and_ending(too_old: u64, ending: u64) -> SortedMap<PartitionId, RetentionCutoff> {
    let aged = RetentionCutoff {
        kept_from: None,
        ignores_size: false,
        too_old: offset(too_old),
        ending: offset(ending),
    };
    [(partition(0), aged)].into()
}

fn damaged(at: u64, resume_at: u64) -> ReadError {
    let at = offset(at);
    let resume_at = offset(resume_at);
    ReadError::Damaged { at, resume_at }
}

fn settings(segment_bytes: u64) -> PartitionSettings {
    PartitionSettings {
        segment_bytes,
        ..PartitionSettings::default()
    }
}

struct Rig {
    disk: SimDisk,
    log: Log,
    acks: Acks,
}

impl Rig {
    fn new() -> Self {
        let rig = Self::on(SimDisk::new(1));
        rig.create(&[partition(0)], settings(4096));
        rig
    }

    /// Returns a log without partitions on an empty disk.
    fn empty(options: LogOptions) -> Self {
        Self::with(SimDisk::new(1), options).unwrap()
    }

    fn on(disk: SimDisk) -> Self {
        Self::try_on(disk).unwrap()
    }

    fn try_on(disk: SimDisk) -> Result<Self, StoreError> {
        Self::with(disk, options())
    }

    fn with(disk: SimDisk, options: LogOptions) -> Result<Self, StoreError> {
        let log = Log::open(Arc::new(disk.another_process()), options, None)?;
        Ok(Self {
            disk,
            log,
            acks: Acks::default(),
        })
    }

    fn create(&self, ids: &[PartitionId], settings: PartitionSettings) {
        self.log.create_partitions(ids, settings).unwrap();
    }

    fn queue(&self, index: u32, base: u64, bytes: usize) -> Result<(), AppendError> {
        let acks = Arc::clone(&self.acks);
        let done = Box::new(move |result| acks.lock().push(result));
        self.log.append(partition(index), batch(base, bytes), done)
    }

    fn acked(&self) -> Vec<Result<(), AppendError>> {
        std::mem::take(&mut self.acks.lock())
    }

    /// Appends single-record batches, each in its own group.
    fn append(&self, bases: std::ops::Range<u64>, bytes: usize) {
        for base in bases {
            self.queue(0, base, bytes).unwrap();
            while self.acks.lock().is_empty() {
                if self.commit() == StepOutcome::Blocked {
                    assert_eq!(self.log.run_background_steps(), StepOutcome::Worked);
                }
            }
            assert_eq!(self.acked(), [Ok(())]);
        }
    }

    fn commit(&self) -> StepOutcome {
        while self.log.make_journal_step() == StepOutcome::Worked {}
        self.log.append_step()
    }

    fn flush_and_save(&self) {
        self.log.flush_step();
        assert_eq!(self.log.checkpoint_step(), StepOutcome::Worked);
    }

    /// Limits the disk to its used space plus `room` bytes.
    fn leave_room(&self, room: u64) {
        self.disk.set_capacity(Some(self.disk.used() + room));
    }

    /// Lifts the disk's limit, and flushes until the log accepts appends again.
    fn make_room(&self) {
        self.disk.set_capacity(None);
        while self.log.health() != Health::Ok {
            self.log.flush_step();
        }
    }

    /// Runs the background steps often enough to free all space that can be freed.
    fn settle(&self) {
        for _ in 0..5 {
            self.log.run_background_steps();
        }
    }

    fn crash(self, how: CrashMode) -> Self {
        let disk = self.disk.crash(how, 99);
        drop(self.log);
        Self::on(disk)
    }

    fn end(&self) -> u64 {
        self.log.bounds(partition(0)).unwrap().end.get()
    }

    fn check_records(&self, records: std::ops::Range<u64>, bytes: usize) {
        let mut at = records.start;
        while at < records.end {
            let batches = self.log.read(partition(0), offset(at), 2000).unwrap();
            assert!(!batches.is_empty(), "nothing at {at}");
            for found in batches {
                assert_eq!(found, batch(at, bytes));
                at += 1;
            }
        }
        assert_eq!(self.log.read(partition(0), offset(at), 2000).unwrap(), []);
    }

    /// Checks records of 500 bytes at offsets 0 to 4, and of 3,000 bytes after that.
    fn check_sizes(&self, records: std::ops::Range<u64>) {
        let mut at = records.start;
        let mut found = Vec::new();
        while at < records.end {
            found.extend(self.log.read(partition(0), offset(at), 5000).unwrap());
            at = records.start + found.len() as u64;
        }
        let expected: Vec<Batch> = records
            .map(|base| batch(base, if base < 5 { 500 } else { 3000 }))
            .collect();
        assert_eq!(found, expected);
    }

    fn flip(&self, path: &str, byte: u64) {
        assert!(
            self.disk.flip_bit(path, byte, 3),
            "{path} has no byte {byte}"
        );
    }

    fn files(&self, suffix: &str) -> Vec<String> {
        let paths = self.disk.files().into_iter().map(|(path, _)| path);
        paths.filter(|path| path.ends_with(suffix)).collect()
    }

    fn file(&self, suffix: &str) -> String {
        self.files(suffix).remove(0)
    }
}
