//! Exhaustive crash testing: a power cut at every disk operation, in every crash mode.
//!
//! The workload runs once. After each mutating disk operation, before it returns, the disk is copied as each crash mode
//! would leave it. A store is recovered from the copy and compared with the history up to that point.

use std::panic::resume_unwind;
use std::sync::Arc;
use std::thread;

use model::Rng;
use parking_lot::Mutex;
use simdisk::{CrashMode, Op, SimDisk};

use crate::check::recovery::{self, StoreContents};
use crate::check::{S2, Violation};
use crate::driver::Driver;
use crate::engine;
use crate::history::History;
use crate::plan::{self, SLOTS, Step};
use crate::trace::Trace;

/// Percentage of crashes after which the recovered store gets additional checks.
const DEEPER_PERCENT: u64 = 8;

#[derive(Debug, Clone, Copy)]
pub struct CrashRun {
    /// Determines the workload and which writes survive each crash.
    pub seed: u64,
    pub steps: usize,
    /// Number of shards, for parallel runs or sampling. A run crashes at the operations where `number % parts == part`.
    pub parts: u64,
    pub part: u64,
    /// If set, crashes only at this operation and adds a trace to any violation.
    pub only: Option<u64>,
}

#[derive(Debug, Clone, Copy, Default)]
pub struct CrashReport {
    pub crash_points: u64,
    pub recoveries: u64,
    pub acks: u64,
}

#[derive(Debug, Default)]
struct Progress {
    report: CrashReport,
    violation: Option<Violation>,
}

pub fn explore(run: CrashRun) -> Result<CrashReport, Violation> {
    let progress = Arc::new(Mutex::new(Progress::default()));
    let mut driver = Driver::over(SimDisk::new(run.seed), Trace::OFF);
    watch(&driver, run, &progress);
    driver.open()?;
    for (number, step) in plan::steps(run.seed, run.steps).into_iter().enumerate() {
        driver
            .step(step)
            .map_err(|violation| violation.at(format!("step {number}, {step}")))?;
        if let Some(violation) = progress.lock().violation.take() {
            return Err(violation.at(format!("step {number}, {step}")));
        }
    }
    driver.check_acks()?;
    driver.check_now()?;
    driver.disk.observe(None);
    let mut report = progress.lock().report;
    report.acks = driver.history.lock().acks.len() as u64;
    Ok(report)
}

/// Crashes at every operation, or only at the given one, on all processors.
pub fn explore_all(seed: u64, steps: usize, only: Option<u64>) -> Result<CrashReport, Violation> {
    let parts = thread::available_parallelism().map_or(1, |count| count.get() as u64);
    let run = |part| CrashRun {
        seed,
        steps,
        parts,
        part,
        only,
    };
    thread::scope(|scope| {
        let spawn = |part| scope.spawn(move || explore(run(part)));
        let mut total = CrashReport::default();
        for thread in (0..parts).map(spawn).collect::<Vec<_>>() {
            let report = thread.join().unwrap_or_else(|panic| resume_unwind(panic))?;
            total.crash_points += report.crash_points;
            total.recoveries += report.recoveries;
            total.acks = report.acks;
        }
        Ok(total)
    })
}

fn watch(driver: &Driver, run: CrashRun, progress: &Arc<Mutex<Progress>>) {
    let history = Arc::clone(&driver.history);
    let progress = Arc::clone(progress);
    driver.disk.observe(Some(Box::new(move |disk, op| {
        let mut progress = progress.lock();
        let chosen = match run.only {
            Some(number) => op.number == number,
            None => op.number % run.parts == run.part,
        };
        if !chosen || progress.violation.is_some() {
            return;
        }
        let history = history.lock();
        progress.report.crash_points += 1;
        for crash in CrashMode::ALL {
            progress.report.recoveries += 1;
            if let Err(violation) = cut(disk, op, crash, run, &history) {
                progress.violation = Some(violation.at(format!("{} at [{op}]", crash.as_str())));
                return;
            }
        }
    })));
}

fn cut(
    disk: &SimDisk,
    op: &Op,
    crash: CrashMode,
    run: CrashRun,
    history: &History,
) -> Result<(), Violation> {
    let seed = run.seed ^ (op.number << 8) ^ crash as u64;
    let found_disk = disk.crash(crash, seed);
    // Recovery modifies the disk, so copy it first for the additional checks.
    let mut rng = Rng::new(seed);
    let copy = rng
        .chance(DEEPER_PERCENT)
        .then(|| engine::copy(&found_disk));
    let (log, found) = recovery::s3_torn_tail_is_truncated(&found_disk)?;
    recovery::s2_recovery_is_a_prefix_with_every_ack(&found, history)?;
    let Some(copy) = copy else { return Ok(()) };
    let times = recovery::find_times(&log, &found)?;
    recovery::s7_indexes_are_derivable(&copy, &found, &times)?;
    let mut history = history.clone();
    history.adopt(&found.bounds());
    crash_during_recovery(&copy, &found, &history, &mut rng)?;
    drop(log);
    let trace = run.only.map_or(Trace::OFF, |_| Trace::ON);
    let mut driver = Driver::resume(found_disk, history, trace)?;
    second_life(&mut driver, seed).map_err(|violation| {
        let trace = driver.trace.text();
        violation.at(format!("{trace}in the second life"))
    })
}

/// Checks S2: a second crash during recovery does not change the recovered contents.
fn crash_during_recovery(
    disk: &SimDisk,
    expected: &StoreContents,
    history: &History,
    rng: &mut Rng,
) -> Result<(), Violation> {
    for _ in 0..3 {
        let again = engine::copy(disk);
        let number = again.op_count() + rng.below(24);
        again.crash_at(number);
        drop(engine::open(&again));
        let crash = *rng.pick(&CrashMode::ALL).unwrap_or(&CrashMode::Torn);
        let found_disk = again.crash(crash, rng.next());
        let place = || {
            format!(
                "after a {} crash at operation {number} of recovery",
                crash.as_str()
            )
        };
        let (_, found) = recovery::s3_torn_tail_is_truncated(&found_disk)
            .map_err(|violation| violation.at(place()))?;
        recovery::s2_recovery_is_a_prefix_with_every_ack(&found, history)
            .map_err(|violation| violation.at(place()))?;
        if found != *expected {
            return Err(Violation::new(S2, "recovery gives something else").at(place()));
        }
    }
    Ok(())
}

/// Checks that a recovered store accepts appends and that they survive another crash.
fn second_life(driver: &mut Driver, seed: u64) -> Result<(), Violation> {
    let appends = (0..SLOTS).map(|slot| Step::append(slot, 2, 300));
    for step in appends.chain([Step::Commit, Step::Flush, Step::Checkpoint]) {
        driver.step(step)?;
    }
    driver.step(Step::append(0, 1, 50))?;
    driver.step(Step::Commit)?;
    driver.check_now()?;
    let crashed = driver.disk.crash(CrashMode::Torn, seed);
    driver.crash_to(crashed)
}
