//! Random combinations of disk faults, which the exhaustive tests cannot cover.
//!
//! Each seed enables a random subset of the fault kinds (swarm testing), then runs through several crashes and
//! restarts. Invariants are checked after each recovery.

use std::time::Duration;

use model::Rng;
use simdisk::{CrashMode, OpKind, SimDisk};

use crate::check::recovery::StoreContents;
use crate::check::{S3, Violation};
use crate::driver::Driver;
use crate::engine;
use crate::flip;
use crate::plan::{self, Step};
use crate::trace::Trace;

const STEPS: usize = 400;

/// Regression seeds: each one once found a bug.
pub const KNOWN_SEEDS: [u64; 8] = [132, 361, 1048, 5508, 20023, 1_003_915, 3_090_981, 2844];

#[derive(Debug, Clone, Copy, Default)]
pub struct ChaosReport {
    /// Power cuts and restarts survived.
    pub lives: u64,
    /// Records acked since the last power cut.
    pub acks: u64,
}

/// The file system's policy for overwriting a block. Derived from the seed without drawing from the RNG, so that other
/// random choices are unaffected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OverwritePolicy {
    /// Overwrite in place, like ext4.
    InPlace,
    /// Copy on write, like btrfs.
    Copied,
    /// Copy on write only for blocks shared with a reflink copy, like XFS.
    CopiedIfShared,
}

impl OverwritePolicy {
    const fn of(seed: u64) -> Self {
        match seed % 4 {
            1 => Self::Copied,
            2 => Self::CopiedIfShared,
            _ => Self::InPlace,
        }
    }
}

#[derive(Debug)]
struct EnabledFaults {
    rewrites: OverwritePolicy,
    power: bool,
    writes: bool,
    syncs: bool,
    reads: bool,
    space: bool,
    slow: bool,
    rot: bool,
}

impl EnabledFaults {
    fn draw(seed: u64, rng: &mut Rng) -> Self {
        let rewrites = OverwritePolicy::of(seed);
        Self {
            rewrites,
            power: rng.chance(60),
            writes: rng.chance(35),
            syncs: rng.chance(35),
            reads: rng.chance(25),
            // Copy on write only matters if disk space is limited.
            space: rng.chance(35) || rewrites != OverwritePolicy::InPlace,
            slow: rng.chance(20),
            rot: rng.chance(30),
        }
    }
}

pub fn run(seed: u64) -> Result<ChaosReport, Violation> {
    live(&mut Driver::new(seed, Trace::OFF)?, seed)
}

/// Returns the steps, disk operations and acks of one seed, one per line. The trace is deterministic.
pub fn trace(seed: u64) -> Result<String, Violation> {
    let mut driver = Driver::new(seed, Trace::ON)?;
    let result = live(&mut driver, seed);
    Ok(driver.trace.finish(&result))
}

fn live(driver: &mut Driver, seed: u64) -> Result<ChaosReport, Violation> {
    let mut rng = Rng::new(seed ^ 0xc4a0_5000);
    let mut faults = EnabledFaults::draw(seed, &mut rng);
    driver
        .disk
        .set_copy_on_write(faults.rewrites == OverwritePolicy::Copied);
    let mut report = ChaosReport::default();
    for (number, step) in plan::steps(seed, STEPS).into_iter().enumerate() {
        let lived = one_step(driver, step, &faults, &mut rng);
        report.lives +=
            lived.map_err(|violation| violation.at(format!("step {number}, {step}")))?;
    }
    driver.disk.set_capacity(None);
    driver.disk.heal();
    faults.space = false;
    report.lives += revive(driver, &faults, &mut rng)?;
    driver.check_takes_appends()?;
    let found = driver.check_now()?;
    driver.check_acks()?;
    report.acks = driver.history.lock().acks.len() as u64;
    if let Some(found) = found.filter(|_| faults.rot) {
        rot(driver, &found, &mut rng)?;
    }
    Ok(report)
}

fn one_step(
    driver: &mut Driver,
    step: Step,
    faults: &EnabledFaults,
    rng: &mut Rng,
) -> Result<u64, Violation> {
    inject(driver, faults, rng);
    if matches!(step, Step::Reopen) {
        // Reopening may fail after an I/O error, so clear those faults. It must succeed on a full disk, so sometimes
        // fill the disk first.
        driver.disk.heal();
        fill_before_a_start(&driver.disk, faults);
        if faults.rewrites != OverwritePolicy::InPlace {
            // Otherwise closing the store would use up the space that reopening needs.
            driver.disk.set_capacity(None);
        }
    }
    driver.step(step)?;
    if driver.has_stopped() {
        driver.check_why_stopped()?;
        driver.check_ends()?;
        return revive(driver, faults, rng);
    }
    if faults.power && rng.chance(2) {
        return power_cut(driver, faults, rng).map(|()| 1);
    }
    if rng.chance(5) {
        driver.check_now_if_readable()?;
    }
    Ok(0)
}

fn inject(driver: &Driver, faults: &EnabledFaults, rng: &mut Rng) {
    let disk = &driver.disk;
    if faults.writes && rng.chance(1) {
        disk.fail(OpKind::Write, "", rng.below(4));
    }
    if faults.syncs && rng.chance(1) {
        let kind = if rng.chance(75) {
            OpKind::Sync
        } else {
            OpKind::SyncDir
        };
        disk.fail(kind, "", rng.below(3));
    }
    if faults.reads && rng.chance(2) {
        disk.fail(OpKind::Read, "", rng.below(3));
    }
    if faults.slow && rng.chance(5) {
        disk.set_sync_cost(Duration::from_millis(rng.below(5_000)));
    }
    if faults.space && rng.chance(4) {
        // Fill the disk now or soon, or lift the limit.
        let room = driver.disk.used() + rng.below(12_000);
        disk.set_capacity(rng.chance(60).then_some(room));
    }
    if faults.rewrites == OverwritePolicy::CopiedIfShared && rng.chance(3) {
        if rng.chance(70) {
            disk.copy_all_files();
        } else {
            disk.forget_copies();
        }
    }
}

/// Restarts a stopped store, with or without a power cut. Returns the number of restarts.
fn revive(driver: &mut Driver, faults: &EnabledFaults, rng: &mut Rng) -> Result<u64, Violation> {
    if !driver.has_stopped() {
        return Ok(0);
    }
    driver.disk.heal();
    if rng.chance(50) {
        return power_cut(driver, faults, rng).map(|()| 1);
    }
    fill_before_a_start(&driver.disk, faults);
    driver.restart()?;
    Ok(1)
}

/// Cuts the power, and sometimes cuts it again during recovery.
fn power_cut(driver: &mut Driver, faults: &EnabledFaults, rng: &mut Rng) -> Result<(), Violation> {
    let mut found = driver.disk.crash(pick(rng), rng.next());
    driver.kill_process()?;
    while rng.chance(25) {
        found.crash_at(found.op_count() + rng.below(30));
        drop(engine::open(&found));
        found = found.crash(pick(rng), rng.next());
    }
    fill_before_a_start(&found, faults);
    driver.crash_to(found)
}

/// Prepares the disk for a restart of the store: either lifts the capacity limit, or sets it just above current usage.
///
/// The limit is set only if space faults are enabled. The choice depends on usage rather than the RNG, so that other
/// random choices are unaffected.
fn fill_before_a_start(disk: &SimDisk, faults: &EnabledFaults) {
    let used = disk.used();
    let tight = faults.space && !used.is_multiple_of(3);
    // On copy-on-write disks, recovery needs free space to rewrite the last group commit.
    let least = match faults.rewrites {
        OverwritePolicy::InPlace => 0,
        OverwritePolicy::Copied | OverwritePolicy::CopiedIfShared => engine::JOURNAL_FILE_BYTES,
    };
    disk.set_capacity(tight.then_some(used + least + used % 5_000));
}

fn pick(rng: &mut Rng) -> CrashMode {
    *rng.pick(&CrashMode::ALL).unwrap_or(&CrashMode::Torn)
}

/// Flips random bits while the store is open, and checks that reads report the damage (S3).
fn rot(driver: &Driver, found: &StoreContents, rng: &mut Rng) -> Result<(), Violation> {
    let files = driver.disk.files();
    for _ in 0..4 {
        if let Some((path, len)) = rng.pick(&files) {
            driver
                .disk
                .flip_bit(path, rng.below(*len), rng.below(8) as u8);
        }
    }
    let reported = driver.with_open(|log| flip::s3_damage_is_reported_never_served(log, found));
    reported.map_err(|violation| {
        Violation {
            invariant: S3,
            ..violation
        }
        .at("rot under an open store")
    })?;
    Ok(())
}
