//! The log with its threads: the engine that the product runs.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use model::{Offset, PartitionId, Timestamp};
use parking_lot::Mutex;
use wire::Batch;

use crate::{
    Aged, Bounds, Disk, DiskSpace, Health, Part, PartitionSettings, ReadError, Sealer, Store,
    StoreError, Waits,
};

use super::waits::Blocker;
use super::{Log, LogOptions, Progress, Stats};

/// Committed batches wait this long for more, so that one write flushes many.
const FLUSH_AFTER: Duration = Duration::from_millis(10);
/// A full disk is tried again this often.
const TRY_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// A checkpoint is written this often if there is anything new, however little.
const CHECKPOINT_AFTER: Duration = Duration::from_secs(10);
/// While no commit waits for a journal file, the pause after each piece is this many times as long as writing it took.
const MAKING_PAUSES: u32 = 3;
/// Nothing to wait for; a wake ends it.
const UNTIL_WOKEN: Duration = Duration::from_secs(3600);

/// The log engine, driven by threads of its own.
#[derive(Debug)]
pub struct LogStore {
    pub(super) log: Arc<Log>,
    stopping: Arc<Stopping>,
    /// In the order in which they end; taken by the first caller of `close`.
    threads: Mutex<Vec<JoinHandle<()>>>,
}

/// Which threads are to end once nothing is left to do for them.
#[derive(Debug, Default)]
struct Stopping {
    commit: AtomicBool,
    flush: AtomicBool,
    checkpoint: AtomicBool,
    journal: AtomicBool,
}

impl LogStore {
    /// Opens the log, see [`Log::open`], and starts its threads.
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
        for (name, run) in [
            ("log-commit", run_commit as fn(&Log, &Stopping)),
            ("log-flush", run_flush),
            ("log-checkpoint", run_checkpoint),
            ("log-journal", run_journal),
        ] {
            store.start(name, run)?;
        }
        Ok(store)
    }

    /// Figures for a person or a metrics page.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.log.stats()
    }

    fn start(&self, name: &str, run: fn(&Log, &Stopping)) -> Result<(), StoreError> {
        let (log, stopping) = (Arc::clone(&self.log), Arc::clone(&self.stopping));
        let thread = thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || {
                let _ends = EndsLog(&log);
                run(&log, &stopping);
            })
            .map_err(|source| StoreError::Io {
                what: "cannot start a thread".to_owned(),
                source,
            })?;
        self.threads.lock().push(thread);
        Ok(())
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

    fn finished(&self, partition: PartitionId) -> Result<Vec<Part>, ReadError> {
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

    fn retain(&self, ages: &BTreeMap<PartitionId, Aged>) -> Result<(), StoreError> {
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

    fn waits(&self) -> Waits {
        self.log.waits.all()
    }

    fn close(&self) {
        self.log.refuse_new();
        let ends = [
            (&self.stopping.commit, &self.log.wakes.commit),
            (&self.stopping.flush, &self.log.wakes.flush),
            (&self.stopping.checkpoint, &self.log.wakes.checkpoint),
            (&self.stopping.journal, &self.log.wakes.journal),
        ];
        // A thread ends before those that it may wait for.
        for (thread, (stop, wake)) in self.threads.lock().drain(..).zip(ends) {
            stop.store(true, Ordering::Release);
            wake.notify();
            // A panic in it was reported where it happened.
            let _ended = thread.join();
        }
        self.log.close();
    }
}

impl Drop for LogStore {
    fn drop(&mut self) {
        self.close();
    }
}

/// A thread that panics, most likely in a `done`, takes the log with it, so that nobody waits for
/// what does not come.
struct EndsLog<'a>(&'a Log);

impl Drop for EndsLog<'_> {
    fn drop(&mut self) {
        if thread::panicking() {
            self.0.fail("one of its threads panicked".to_owned());
        }
    }
}

fn run_commit(log: &Log, stopping: &Stopping) {
    loop {
        let seen = log.wakes.commit.seen();
        let started = Instant::now();
        match log.commit_step() {
            Progress::Worked => log.waits.committed(started, Instant::now()),
            Progress::Blocked => {
                log.waits.found_blocked(started);
                log.wakes.commit.wait(seen, TRY_AGAIN_AFTER);
            }
            Progress::Idle if stopping.commit.load(Ordering::Acquire) => return,
            Progress::Idle => {
                log.waits.found_idle();
                mark_when_idle(log, seen);
            }
        }
    }
}

fn mark_when_idle(log: &Log, seen: u64) {
    let unmarked = log.journal.lock().is_unmarked();
    let wait = if unmarked {
        log.options.idle_mark_after
    } else {
        UNTIL_WOKEN
    };
    if !log.wakes.commit.wait(seen, wait) && unmarked {
        let marked = log.mark_durable_end();
        if marked == Progress::Blocked {
            log.wakes.commit.wait(seen, TRY_AGAIN_AFTER);
        }
    }
}

fn run_flush(log: &Log, stopping: &Stopping) {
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
                log.wakes.flush.wait(seen, TRY_AGAIN_AFTER);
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
        if !enough && waited < FLUSH_AFTER {
            log.wakes.flush.wait(seen, FLUSH_AFTER - waited);
            continue;
        }
        match log.flush_step() {
            Progress::Worked => waiting_since = None,
            Progress::Blocked | Progress::Idle => {
                log.wakes.flush.wait(seen, TRY_AGAIN_AFTER);
            }
        }
    }
}

fn run_journal(log: &Log, stopping: &Stopping) {
    loop {
        let seen = log.wakes.journal.seen();
        if stopping.journal.load(Ordering::Acquire) {
            return;
        }
        let started = Instant::now();
        let pause = match log.make_journal_step() {
            Progress::Worked if log.waits.is_blocked_by(Blocker::Journal) => continue,
            Progress::Worked => started.elapsed() * MAKING_PAUSES,
            _ => UNTIL_WOKEN,
        };
        log.wakes.journal.wait(seen, pause);
    }
}

fn run_checkpoint(log: &Log, stopping: &Stopping) {
    let mut seen = log.wakes.checkpoint.seen();
    // A log that is closed at once has told this thread before it looked for the first time.
    while !stopping.checkpoint.load(Ordering::Acquire) {
        log.wakes.checkpoint.wait(seen, CHECKPOINT_AFTER);
        seen = log.wakes.checkpoint.seen();
        if stopping.checkpoint.load(Ordering::Acquire) {
            return;
        }
        log.checkpoint_step();
    }
}
