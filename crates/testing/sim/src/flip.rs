//! Checks that bit rot in any kind of file is reported and never served (S3).
//!
//! One bit is flipped in a copy of a healthy disk. Either the store refuses to open, and opens intact once the bit is
//! restored, or every read returns exact records or reports the damaged range.

use model::Rng;
use seglog::{ReadError, StoreError};
use simdisk::{CrashMode, SimDisk};
use wire::Batch;

use crate::check::recovery::{self, PartitionContents, StoreContents};
use crate::check::{OrViolate, S3, Violation, ensure};
use crate::driver::Driver;
use crate::engine::{self, Log};
use crate::plan::{self, Step};
use crate::trace::Trace;

/// Length of each file's prefix in which every byte gets a flip, because it holds headers and tables.
const FRONT_BYTES: u64 = 128;

#[derive(Debug, Clone, Copy, Default)]
pub struct FlipReport {
    pub flips: u64,
    pub refused: u64,
    /// Flips that a read reported as damage.
    pub reported: u64,
    pub harmless: u64,
}

#[derive(Debug, Clone, Copy)]
enum ShutdownKind {
    Closed,
    /// Killed while idle, after the last group commit was confirmed, with records still in the journal.
    Killed,
}

/// Runs `steps` workload steps, then flips bits in every file, including `per_page` random bits per 4 KiB.
pub fn explore(seed: u64, steps: usize, per_page: u64) -> Result<FlipReport, Violation> {
    let mut report = FlipReport::default();
    for state in [ShutdownKind::Closed, ShutdownKind::Killed] {
        let disk = leave(seed, steps, state)?;
        let expected = baseline(&disk)?;
        for (path, len) in disk.files() {
            for (byte, bit) in targets(seed, len, per_page) {
                let place = || format!("{state:?}, {path}, byte {byte}, bit {bit}");
                flip(&disk, &path, byte, bit, &expected, &mut report)
                    .map_err(|violation| violation.at(place()))?;
            }
        }
    }
    Ok(report)
}

/// Runs the workload and returns the resulting disk.
fn leave(seed: u64, steps: usize, state: ShutdownKind) -> Result<SimDisk, Violation> {
    let mut driver = Driver::new(seed, Trace::OFF)?;
    for step in plan::steps(seed, steps) {
        driver.step(step)?;
    }
    match state {
        ShutdownKind::Closed => driver.step(Step::Reopen)?,
        ShutdownKind::Killed => {
            driver.step(Step::Flush)?;
            for slot in 0..plan::SLOTS {
                driver.step(Step::append(slot, 2, 700))?;
                driver.step(Step::Commit)?;
            }
            driver.step(Step::IdleMark)?;
        }
    }
    driver.check_now()?;
    if matches!(state, ShutdownKind::Closed) {
        driver.close();
    }
    Ok(driver.disk.crash(CrashMode::KeepAll, seed))
}

fn baseline(disk: &SimDisk) -> Result<StoreContents, Violation> {
    let (_, found) = recovery::s3_torn_tail_is_truncated(&engine::copy(disk))?;
    Ok(found)
}

/// Returns the (byte, bit) positions to flip: every byte of the prefix and a sample of each page.
fn targets(seed: u64, len: u64, per_page: u64) -> Vec<(u64, u8)> {
    let mut rng = Rng::new(seed ^ len);
    let mut targets: Vec<(u64, u8)> = (0..len.min(FRONT_BYTES))
        .map(|byte| (byte, rng.below(8) as u8))
        .collect();
    for page in (0..len).step_by(4096) {
        let within = (len - page).min(4096);
        let front = (0..48.min(within)).step_by(3).map(|at| page + at);
        let random: Vec<u64> = (0..per_page).map(|_| page + rng.below(within)).collect();
        targets.extend(front.chain(random).map(|byte| (byte, rng.below(8) as u8)));
    }
    targets
}

fn flip(
    disk: &SimDisk,
    path: &str,
    byte: u64,
    bit: u8,
    expected: &StoreContents,
    report: &mut FlipReport,
) -> Result<(), Violation> {
    let flipped = engine::copy(disk);
    flipped.flip_bit(path, byte, bit);
    report.flips += 1;
    match engine::open(&flipped) {
        Ok(log) if s3_damage_is_reported_never_served(&log, expected)? => report.reported += 1,
        Ok(_) => report.harmless += 1,
        Err(error) => {
            s3_a_refused_start_changes_nothing(&flipped, &error, expected, || {
                flipped.flip_bit(path, byte, bit);
            })?;
            report.refused += 1;
        }
    }
    Ok(())
}

/// Checks S3: every read returns exact records or reports damage. Returns whether any damage was reported.
pub(crate) fn s3_damage_is_reported_never_served(
    log: &Log,
    expected: &StoreContents,
) -> Result<bool, Violation> {
    let ids: Vec<_> = expected
        .partitions
        .iter()
        .map(|partition| partition.id)
        .collect();
    ensure(log.partitions() == ids, S3, || {
        format!("partitions are {:?}", log.partitions())
    })?;
    let mut reported = false;
    for partition in &expected.partitions {
        reported |= reads_are_exact_or_damaged(log, partition)?;
    }
    Ok(reported)
}

fn reads_are_exact_or_damaged(log: &Log, expected: &PartitionContents) -> Result<bool, Violation> {
    let id = expected.id;
    let bounds = log.bounds(id).or_violate(S3)?;
    ensure(bounds == expected.bounds, S3, || {
        format!(
            "{id}: {bounds:?} with no error reported, was {:?}",
            expected.bounds
        )
    })?;
    let mut at = bounds.start;
    let mut reported = false;
    while at < bounds.end {
        match log.read(id, at, 3_000) {
            Ok(batches) => {
                let end = batches.last().map_or(at, Batch::next_offset);
                let wanted = expected.batches.iter();
                let wanted =
                    wanted.filter(|b| b.next_offset() > at && b.header().base_offset < end);
                ensure(end > at && wanted.eq(&batches), S3, || {
                    format!("{id}: wrong at {at}")
                })?;
                at = end;
            }
            Err(ReadError::Damaged {
                at: from,
                resume_at,
            }) => {
                let sane = from <= at && resume_at > at && resume_at <= bounds.end;
                ensure(sane, S3, || {
                    format!("{id} at {at}: damaged {from}..{resume_at}")
                })?;
                reported = true;
                at = resume_at;
            }
            Err(error) => return Err(Violation::new(S3, format!("{id} at {at}: {error}"))),
        }
    }
    Ok(reported)
}

/// Checks S3: a failed open leaves the disk unchanged, so all records are readable after `repair`.
fn s3_a_refused_start_changes_nothing(
    disk: &SimDisk,
    error: &StoreError,
    expected: &StoreContents,
    repair: impl FnOnce(),
) -> Result<(), Violation> {
    let honest = matches!(error, StoreError::Damaged(_) | StoreError::Format(_));
    ensure(honest, S3, || {
        format!("refused for the wrong reason: {error}")
    })?;
    repair();
    let (_, found) = recovery::s3_torn_tail_is_truncated(disk)
        .map_err(|violation| violation.at(format!("after repairing \"{error}\"")))?;
    ensure(found == *expected, S3, || {
        format!("\"{error}\", and then something is missing")
    })
}
