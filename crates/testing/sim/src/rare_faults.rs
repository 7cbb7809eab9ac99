//! Scripts for the sequences of faults that random schedules reach only once in hundreds of seeds.

use simdisk::{Crash, OpKind};

use crate::Violation;
use crate::cluster::replicas::gossip;
use crate::driver::Driver;
use crate::plan::{LONG_SLOT, Step};

type Script = fn(&mut Driver) -> Result<(), Violation>;

const STORAGE: [(&str, Script); 3] = [
    ("failed journal sync", restart_after_a_failed_journal_sync),
    ("failed segment sync", fail_the_sync_of_a_write_in_place),
    ("start on a full disk", create_before_the_first_checkpoint),
];

pub fn run(seed: u64) -> Result<(), Violation> {
    for (name, script) in STORAGE {
        run_storage(seed, script).map_err(|violation| violation.at(name))?;
    }
    gossip::restart_with_unsent_batch(seed)
}

/// Runs a script on a store with one record, then cuts the power and checks the recovery.
fn run_storage(seed: u64, script: Script) -> Result<(), Violation> {
    let mut driver = Driver::new(seed)?;
    driver.step(Step::Create { slot: LONG_SLOT })?;
    driver.check_takes_appends()?;
    script(&mut driver)?;
    driver.crash_to(driver.disk.crash(Crash::LoseAll, seed))
}

/// The restarted store reads a record from the page cache that the disk does not hold.
fn restart_after_a_failed_journal_sync(driver: &mut Driver) -> Result<(), Violation> {
    driver.disk.fail(OpKind::Sync, "journal", 0);
    commit(driver, 20)?;
    // Without space, no checkpoint makes the record durable in its segment.
    driver.disk.set_capacity(Some(0));
    driver.restart()
}

fn fail_the_sync_of_a_write_in_place(driver: &mut Driver) -> Result<(), Violation> {
    driver.disk.fail(OpKind::Sync, ".segment", 0);
    commit(driver, 1_000)
}

fn create_before_the_first_checkpoint(driver: &mut Driver) -> Result<(), Violation> {
    driver.close();
    driver.disk.set_capacity(Some(0));
    driver.open()?;
    driver.step(Step::Create { slot: 0 })
}

fn commit(driver: &mut Driver, value_bytes: usize) -> Result<(), Violation> {
    driver.step(Step::Append {
        slot: LONG_SLOT,
        records: 1,
        value_bytes,
    })?;
    driver.step(Step::Commit)
}
