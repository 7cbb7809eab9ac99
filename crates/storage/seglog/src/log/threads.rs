//! [`LogStore`]: runs the log's steps on background threads.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use model::{Offset, PartitionId, Timestamp};
use parking_lot::Mutex;
use sorted::SortedMap;
use wire::Batch;

use crate::{
    AppendWaits, Bounds, CompactionUnit, Disk, DiskSpace, Health, PartitionSettings, ReadError,
    RetentionCutoff, Sealer, Store, StoreError,
};

use super::backlog::SMALL_BACKLOG_BYTES;
use super::trickle::{CheckpointTimer, EmptyGroupTimer};
use super::waits::WaitReason;
use super::{Log, LogOptions, Stats, StepOutcome};

/// The time that the flush thread waits for more batches, so that one write flushes many.
const FLUSH_DELAY: Duration = Duration::from_millis(10);
/// The flush delay for a backlog below [`SMALL_BACKLOG_BYTES`]. It is longer than the normal delay, because the thread
/// wakeup dominates the cost of such a small flush.
const SMALL_FLUSH_DELAY: Duration = Duration::from_millis(100);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which the checkpoint thread looks for changes.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(10);
/// Throttles preallocation: the pause after each piece is this multiple of the time that the piece took to write. There
/// is no pause while commits are waiting for the file.
const PREALLOCATION_PAUSE_FACTOR: u32 = 15;
/// The number of large runs that are written and synced at the same time.
const IN_PLACE_THREADS: usize = 4;
const UNTIL_WOKEN: Duration = Duration::from_secs(3600);

#[derive(Debug)]
pub struct LogStore {
    pub(super) log: Arc<Log>,
    stopping: Arc<StopFlags>,
    /// The threads of each step, in shutdown order. The first call of `close` joins them.
    threads: Mutex<[Vec<JoinHandle<()>>; 5]>,
}

type StepLoop = fn(&Log, &StopFlags);

#[derive(Debug, Default)]
struct StopFlags {
    commit: AtomicBool,
    in_place: AtomicBool,
    flush: AtomicBool,
    checkpoint: AtomicBool,
    journal: AtomicBool,
}

impl LogStore {
    pub fn open(
        disk: Arc<dyn Disk>,
        options: LogOptions,
        sealer: Option<Arc<Sealer>>,
    ) -> Result<Self, StoreError> {
        let log = Arc::new(Log::open(disk, options, sealer)?);
        let store = Self {
            log,
            stopping: Arc::default(),
            threads: Mutex::default(),
        };
        let steps = [
            ("log-commit", run_commit as StepLoop, 1),
            ("log-in-place", run_in_place, IN_PLACE_THREADS),
            ("log-flush", run_flush, 1),
            ("log-checkpoint", run_checkpoint, 1),
            ("log-journal", run_journal, 1),
        ];
        for (threads, (name, run, count)) in store.threads.lock().iter_mut().zip(steps) {
            for _ in 0..count {
                threads.push(store.start(name, run)?);
            }
        }
        Ok(store)
    }

    pub fn stats(&self) -> Stats {
        self.log.stats()
    }

    fn start(&self, name: &str, run: StepLoop) -> Result<JoinHandle<()>, StoreError> {
        let log = Arc::clone(&self.log);
        let stopping = Arc::clone(&self.stopping);
        thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || {
                let _ends = PoisonOnPanic(&log);
                run(&log, &stopping);
            })
            .map_err(|source| StoreError::Io {
                what: "cannot start a thread".to_owned(),
                source,
            })
    }
}

impl Store for LogStore {
    fn create_partitions(
        &self,
        partitions: &[PartitionId],
        settings: PartitionSettings,
    ) -> Result<(), StoreError> {
        self.log.begin_create(partitions, settings)?.wait()
    }

    fn drop_partitions(&self, partitions: &[PartitionId]) -> Result<(), StoreError> {
        self.log.begin_drop(partitions)?.wait()
    }

    fn partitions(&self) -> Vec<PartitionId> {
        self.log.partitions()
    }

    fn bounds(&self, partition: PartitionId) -> Result<Bounds, ReadError> {
        self.log.bounds(partition)
    }

    fn find_time(
        &self,
        partition: PartitionId,
        timestamp: Timestamp,
    ) -> Result<Option<Offset>, ReadError> {
        self.log.find_time(partition, timestamp)
    }

    fn set_end(&self, partition: PartitionId, end: Offset) -> Result<Bounds, StoreError> {
        self.log.set_end(partition, end)
    }

    fn damage_around(
        &self,
        partition: PartitionId,
        at: Offset,
    ) -> Result<Range<Offset>, ReadError> {
        self.log.damage_around(partition, at)
    }

    fn restore(&self, partition: PartitionId, batches: Vec<Batch>) -> Result<(), StoreError> {
        self.log.restore(partition, batches)
    }

    fn delete_before(&self, partition: PartitionId, before: Offset) -> Result<Bounds, StoreError> {
        self.log.begin_delete_before(partition, before)?.wait()?;
        self.log
            .bounds(partition)
            .map_err(|error| StoreError::Invalid(error.to_string()))
    }

    fn finished(&self, partition: PartitionId) -> Result<Vec<CompactionUnit>, ReadError> {
        self.log.finished(partition)
    }

    fn replace(
        &self,
        partition: PartitionId,
        offsets: Range<Offset>,
        batches: &mut dyn Iterator<Item = Result<Batch, ReadError>>,
    ) -> Result<(), StoreError> {
        self.log.replace(partition, offsets, batches)
    }

    fn retain(&self, ages: &SortedMap<PartitionId, RetentionCutoff>) -> Result<(), StoreError> {
        self.log.retain(ages);
        Ok(())
    }

    fn written(&self, partition: PartitionId) -> Vec<(Offset, Timestamp)> {
        self.log.written(partition)
    }

    fn size(&self, partition: PartitionId) -> Result<u64, ReadError> {
        self.log.size(partition)
    }

    fn health(&self) -> Health {
        self.log.health()
    }

    fn space(&self) -> Option<DiskSpace> {
        self.log.disk.space().ok().flatten()
    }

    fn unflushed_bytes(&self) -> u64 {
        self.log.unflushed().unwrap_or(0) as u64
    }

    fn waits(&self) -> AppendWaits {
        self.log.waits.all()
    }

    fn close(&self) {
        self.log.refuse_new();
        let ends = [
            (&self.stopping.commit, &self.log.wakes.commit),
            (&self.stopping.in_place, &self.log.wakes.in_place),
            (&self.stopping.flush, &self.log.wakes.flush),
            (&self.stopping.checkpoint, &self.log.wakes.checkpoint),
            (&self.stopping.journal, &self.log.wakes.journal),
        ];
        // Stop each thread before the threads that it may wait for.
        for (threads, (stop, wake)) in self.threads.lock().iter_mut().zip(ends) {
            stop.store(true, Ordering::Release);
            wake.notify_all();
            for thread in threads.drain(..) {
                // The panic hook has already reported any panic.
                let _ended = thread.join();
            }
        }
        self.log.close();
    }
}

impl Drop for LogStore {
    fn drop(&mut self) {
        self.close();
    }
}

/// A guard that poisons the log if its thread panics, most likely in a `done` callback, so that no caller waits
/// forever.
struct PoisonOnPanic<'a>(&'a Log);

impl Drop for PoisonOnPanic<'_> {
    fn drop(&mut self) {
        if thread::panicking() {
            self.0.fail("one of its threads panicked".to_owned());
        }
    }
}

fn run_commit(log: &Log, stopping: &StopFlags) {
    let mut mark = EmptyGroupTimer::new(log.options.idle_mark_after);
    loop {
        let seen = log.wakes.commit.seen();
        let started = Instant::now();
        match log.commit_step() {
            StepOutcome::Worked => {
                let ended = Instant::now();
                log.waits.committed(started, ended);
                mark.committed(started, ended);
            }
            StepOutcome::Blocked => {
                log.waits.found_blocked(started);
                log.wakes.commit.wait(seen, RETRY_INTERVAL);
            }
            StepOutcome::Idle if stopping.commit.load(Ordering::Acquire) => return,
            StepOutcome::Idle => {
                log.waits.found_idle();
                mark_when_idle(log, seen, mark.delay());
            }
        }
    }
}

fn mark_when_idle(log: &Log, seen: u64, delay: Duration) {
    let unmarked = log.journal.lock().is_unmarked();
    let wait = if unmarked { delay } else { UNTIL_WOKEN };
    if !log.wakes.commit.wait(seen, wait) && unmarked {
        let marked = log.mark_durable_end();
        if marked == StepOutcome::Blocked {
            log.wakes.commit.wait(seen, RETRY_INTERVAL);
        }
    }
}

fn run_in_place(log: &Log, stopping: &StopFlags) {
    loop {
        let seen = log.wakes.in_place.seen();
        if stopping.in_place.load(Ordering::Acquire) {
            return;
        }
        let started = Instant::now();
        if log.in_place_step() == StepOutcome::Worked {
            log.waits.wrote_in_place(started.elapsed());
        } else {
            log.wakes.in_place.wait(seen, UNTIL_WOKEN);
        }
    }
}

fn run_flush(log: &Log, stopping: &StopFlags) {
    let mut waiting_since: Option<Instant> = None;
    loop {
        let seen = log.wakes.flush.seen();
        if stopping.flush.load(Ordering::Acquire) {
            return;
        }

        let unflushed = log.unflushed();
        let since = match unflushed {
            Some(_) => *waiting_since.get_or_insert_with(Instant::now),
            None if log.is_full() => {
                log.wakes.flush.wait(seen, RETRY_INTERVAL);
                log.flush_step();
                continue;
            }
            None => {
                waiting_since = None;
                log.wakes.flush.wait(seen, UNTIL_WOKEN);
                continue;
            }
        };

        let waited = since.elapsed();
        let enough = unflushed.is_some_and(|bytes| bytes >= log.options.flush_from_bytes());
        let is_small =
            unflushed < Some(SMALL_BACKLOG_BYTES) && !log.waits.is_blocked_by(WaitReason::Journal);
        let delay = if is_small {
            SMALL_FLUSH_DELAY
        } else {
            FLUSH_DELAY
        };
        if !enough && waited < delay {
            log.wakes.flush.wait(seen, delay - waited);
            continue;
        }

        match log.flush_step() {
            StepOutcome::Worked => waiting_since = None,
            StepOutcome::Blocked | StepOutcome::Idle => {
                log.wakes.flush.wait(seen, RETRY_INTERVAL);
            }
        }
    }
}

fn run_journal(log: &Log, stopping: &StopFlags) {
    loop {
        let seen = log.wakes.journal.seen();
        if stopping.journal.load(Ordering::Acquire) {
            return;
        }
        let started = Instant::now();
        let progress = log.make_journal_step();
        let took = started.elapsed();
        let pause = match progress {
            StepOutcome::Worked if log.waits.is_blocked_by(WaitReason::Journal) => continue,
            StepOutcome::Worked if log.is_making_first_file() => continue,
            StepOutcome::Worked => took * PREALLOCATION_PAUSE_FACTOR,
            _ => UNTIL_WOKEN,
        };
        log.wakes.journal.wait(seen, pause);
    }
}

fn run_checkpoint(log: &Log, stopping: &StopFlags) {
    let mut seen = log.wakes.checkpoint.seen();
    let mut timer = CheckpointTimer::default();
    // Check the stop flag before the first wait: an immediate `close` may have notified before `seen` was read.
    while !stopping.checkpoint.load(Ordering::Acquire) {
        let is_requested = log.wakes.checkpoint.wait(seen, CHECKPOINT_INTERVAL);
        seen = log.wakes.checkpoint.seen();
        if stopping.checkpoint.load(Ordering::Acquire) {
            return;
        }
        let now = Instant::now();
        let flushed = log.flushing.lock().end;
        let is_needed = is_requested || log.is_full() || !log.garbage.lock().is_empty();
        if (is_needed || timer.is_due(now, flushed)) && log.checkpoint_step() == StepOutcome::Worked
        {
            timer.checkpointed(now, flushed);
        }
    }
}
