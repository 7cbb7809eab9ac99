//! Scripts for the sequences of faults that random schedules reach only once in hundreds of seeds.

use simdisk::{CrashMode, OpKind};

use crate::check::{Violation, ensure};
use crate::cluster::replicas::{gossip, late_writes};
use crate::driver::Driver;
use crate::engine::SEGMENT_FILES_OPEN_MAX;
use crate::plan::{LONG_SLOT, Step};
use crate::trace::Trace;

/// The disk decides at random what a failed sync loses, so each storage script is repeated.
const ROUNDS: u64 = 32;
/// The most commits that precede a script. The number varies between rounds, so that the script starts at different
/// positions in the journal.
const COMMITS_MAX: u64 = 4;
/// Marks a failure of the script itself.
const HARNESS: &str = "X1";

type Script = fn(&mut Driver) -> Result<(), Violation>;

const STORAGE: [(&str, Script); 5] = [
    ("failed journal sync", restart_after_a_failed_journal_sync),
    ("failed segment sync", fail_the_sync_of_a_write_in_place),
    ("start on a full disk", drop_before_the_first_checkpoint),
    ("interrupted flush", checkpoint_during_an_interrupted_flush),
    ("unflushed drop", checkpoint_after_an_unflushed_drop),
];

pub fn run(seed: u64) -> Result<(), Violation> {
    for (name, script) in STORAGE {
        for round in 0..ROUNDS {
            let result = run_storage(seed, round, script);
            result.map_err(|violation| violation.at(format!("{name}, round {round}")))?;
        }
    }
    gossip::restart_with_unsent_batch(seed)?;
    late_writes::run(seed)
}

/// Runs a script after some commits, then cuts the power and checks the recovery.
fn run_storage(seed: u64, round: u64, script: Script) -> Result<(), Violation> {
    let mut driver = Driver::new(seed ^ (round << 32), Trace::OFF)?;
    driver.step(Step::Create { slot: LONG_SLOT })?;
    make_journal_file(&mut driver)?;
    for _ in 0..=round % COMMITS_MAX {
        commit(&mut driver, 20)?;
        make_journal_file(&mut driver)?;
    }
    script(&mut driver)?;
    driver.crash_to(driver.disk.crash(CrashMode::LoseAll, seed))
}

/// Fails a journal sync and restarts the process. Recovery then finds a record in the page cache that the disk does not
/// hold.
fn restart_after_a_failed_journal_sync(driver: &mut Driver) -> Result<(), Violation> {
    commit_with_failed_sync(driver, "journal", 20)?;
    // Fill the disk, so that no checkpoint can make the record durable in its segment.
    driver.disk.set_capacity(Some(0));
    driver.restart()
}

fn fail_the_sync_of_a_write_in_place(driver: &mut Driver) -> Result<(), Violation> {
    // Large appends go straight to a segment only once a checkpoint has followed the first of them. So make one large
    // append, and run the background steps.
    commit(driver, 1_000)?;
    driver.check_takes_appends()?;
    commit_with_failed_sync(driver, ".segment", 1_000)
}

/// Restarts the store on a full disk, and drops a partition before any checkpoint.
///
/// In some rounds the last group commit ends exactly at the end of its journal file, so recovery cannot continue
/// writing after it.
fn drop_before_the_first_checkpoint(driver: &mut Driver) -> Result<(), Violation> {
    // Write more groups without preallocating, because a journal file is filled to its end only while the next file is
    // missing.
    (0..LONG_SLOT).try_for_each(|slot| driver.step(Step::Create { slot }))?;
    driver.disk.set_capacity(Some(0));
    driver.restart()?;
    driver.step(Step::Drop { slot: 0 })?;
    driver.disk.set_capacity(None);
    make_journal_file(driver)?;
    driver.step(Step::Commit)?;
    driver.step(Step::IdleMark)
}

/// Writes a checkpoint that lists segments after a write in place, but does not cover that write's group.
fn checkpoint_during_an_interrupted_flush(driver: &mut Driver) -> Result<(), Violation> {
    let commit_to_short_segments = |driver: &mut Driver, value_bytes| {
        make_journal_file(driver)?;
        driver.step(Step::append(0, 1, value_bytes))?;
        driver.step(Step::Commit)
    };
    driver.step(Step::Create { slot: 0 })?;
    // The second large append is written in place.
    commit_to_short_segments(driver, 1_000)?;
    driver.check_takes_appends()?;
    commit_to_short_segments(driver, 1_000)?;

    // Each of these needs a new segment. The flush may open half of the files, so it stops before the last one.
    for _ in 0..=SEGMENT_FILES_OPEN_MAX / 2 {
        commit_to_short_segments(driver, 3_000)?;
    }
    driver.step(Step::Flush)?;
    driver.step(Step::Checkpoint)
}

/// Writes a checkpoint that omits a dropped partition, but covers neither its last settings nor the append after them.
fn checkpoint_after_an_unflushed_drop(driver: &mut Driver) -> Result<(), Violation> {
    driver.step(Step::Flush)?;
    driver.step(Step::Create { slot: LONG_SLOT })?;
    make_journal_file(driver)?;
    commit(driver, 20)?;
    driver.step(Step::Drop { slot: LONG_SLOT })?;
    driver.step(Step::Checkpoint)
}

fn commit_with_failed_sync(driver: &mut Driver, file: &str, bytes: usize) -> Result<(), Violation> {
    driver.disk.fail(OpKind::Sync, file, 0);
    commit(driver, bytes)?;
    ensure(!driver.disk.has_faults(), HARNESS, || {
        format!("the commit has synced no {file} file")
    })
}

fn commit(driver: &mut Driver, value_bytes: usize) -> Result<(), Violation> {
    driver.step(Step::append(LONG_SLOT, 1, value_bytes))?;
    driver.step(Step::Commit)
}

/// Preallocates the next journal file, without which commits wait.
fn make_journal_file(driver: &mut Driver) -> Result<(), Violation> {
    (0..8).try_for_each(|_| driver.step(Step::MakeJournal))
}
