//! Restarts of the store under test, and the checks around them.

use std::io::ErrorKind;

use simdisk::SimDisk;

use super::Driver;
use crate::check::recovery::{self, StoreContents};
use crate::check::{S2, S10, Violation, acks, ensure};
use crate::history::PartitionExistence;
use crate::plan::{SLOTS, Step};

impl Driver {
    pub(super) fn reopen(&mut self) -> Result<(), Violation> {
        if self.log.is_some() {
            self.close();
            let open = self.history.lock().waiting().count();
            ensure(open == 0, S2, || {
                format!("{open} appends unanswered after a close")
            })?;
        }
        self.open()
    }

    /// Simulates a process crash and restart. The page cache survives.
    pub(crate) fn restart(&mut self) -> Result<(), Violation> {
        self.kill_process()?;
        self.open()
    }

    pub(crate) fn kill_process(&mut self) -> Result<(), Violation> {
        self.check_acks()?;
        self.log = None;
        Ok(())
    }

    pub(crate) fn close(&mut self) {
        if let Some(log) = self.log.take() {
            log.close();
        }
    }

    /// Simulates a power cut and recovers from `disk`, the post-crash disk.
    pub(crate) fn crash_to(&mut self, disk: SimDisk) -> Result<(), Violation> {
        self.kill_process()?;
        self.disk = disk;
        self.ops_seen = 0;
        self.process_start_op = 0;
        self.history.lock().acks.clear();
        self.trace.note(format_args!("power cut"));
        self.open()
    }

    pub(crate) fn open(&mut self) -> Result<(), Violation> {
        self.process_start_op = self.disk.op_count();
        let (log, found) = recovery::s3_torn_tail_is_truncated(&self.disk)?;
        recovery::s2_recovery_is_a_prefix_with_every_ack(&found, &self.history.lock())?;
        self.history.lock().adopt(&found.bounds());
        for slot in &mut self.slots {
            let gone = |place: &mut usize| {
                self.history.lock().at(*place).presence != PartitionExistence::Present
            };
            let _ = slot.take_if(gone);
        }
        self.log = Some(log);
        self.note_ops();
        Ok(())
    }

    /// Checks that the store holds exactly the acked records.
    pub(crate) fn check_now(&self) -> Result<Option<StoreContents>, Violation> {
        let Some(log) = &self.log else {
            return Ok(None);
        };
        let found = StoreContents::read(log)?;
        let history = self.history.lock();
        recovery::s2_recovery_is_a_prefix_with_every_ack(&found, &history)?;
        drop(history);
        self.check_ends()?;
        recovery::find_times(log, &found)?;
        Ok(Some(found))
    }

    /// Checks that each partition ends at its last acked record, even if the store has stopped.
    pub(crate) fn check_ends(&self) -> Result<(), Violation> {
        let Some(log) = &self.log else { return Ok(()) };
        let history = self.history.lock();
        for partition in &history.partitions {
            let Ok(bounds) = log.bounds(partition.id) else {
                continue;
            };
            let end = bounds.end;
            let acked = partition.acked_end();
            ensure(end == acked || partition.new_end.is_some(), S2, || {
                format!("{} is readable to {end}, acked to {acked}", partition.id)
            })?;
        }
        Ok(())
    }

    /// Checks that each ack followed a sync of its data (S1) and file name (S6), and no failed write (S4).
    pub(crate) fn check_acks(&self) -> Result<(), Violation> {
        let ops = self.disk.ops_since(0);
        let history = self.history.lock();
        let writes = acks::writes_of_batches(&ops, &history);
        acks::s1_acked_bytes_were_synced(&writes, &history)?;
        let life = &ops[ops.partition_point(|op| op.number < self.process_start_op)..];
        acks::s4_a_failed_write_or_sync_stops_the_store(life, &history)?;
        acks::s6_acked_files_have_durable_names(&ops, &writes, &history)
    }

    /// Checks S10: only an I/O error may stop the store, never a full disk.
    pub(crate) fn check_why_stopped(&self) -> Result<(), Violation> {
        let life = self.disk.ops_since(self.process_start_op);
        let failed = life.iter().any(|op| op.error == Some(ErrorKind::Other));
        ensure(failed, S10, || {
            "the store has stopped, and nothing had failed".to_owned()
        })
    }

    /// Checks S10: appends are acked again once there is space.
    pub(crate) fn check_takes_appends(&mut self) -> Result<(), Violation> {
        self.drain_queue()?;
        let Some(slot) = (0..SLOTS).find(|slot| self.partition(*slot).is_some()) else {
            return Ok(());
        };
        // A partition with an unfinished truncation rejects appends, so finish it first.
        self.step(Step::Truncate { slot, percent: 100 })?;
        self.drain_queue()?;
        let before = self.history.lock().acks.len();
        self.step(Step::append(slot, 1, 100))?;
        // Run the background steps too: if the journal is full, the append waits for a checkpoint.
        self.drain_queue()?;
        let after = self.history.lock().acks.len();
        ensure(after > before, S10, || {
            "there is space, and appends are still refused".to_owned()
        })
    }

    /// Runs a fixed number of rounds of the background steps, enough for all queued appends to complete.
    fn drain_queue(&mut self) -> Result<(), Violation> {
        for _ in 0..8 {
            for step in [
                Step::Commit,
                Step::Flush,
                Step::Checkpoint,
                Step::MakeJournal,
            ] {
                self.step(step)?;
            }
        }
        Ok(())
    }

    pub(crate) fn check_now_if_readable(&self) -> Result<(), Violation> {
        if self.disk.has_faults() {
            Ok(())
        } else {
            self.check_now().map(|_| ())
        }
    }
}
