//! Checks Raft safety, and that catalogs at the same index are equal, against each process's status and disk.

use std::sync::Arc;
use std::time::Duration;

use catalog::{Catalog, Command, RaftId};
use control::{Control, Role, Status};
use model::BootId;
use sorted::SortedSet;

use super::super::super::check::{E1, E2, E3, E4, E5, M1, M5};
use super::super::super::membership::Process;
use super::super::bytes::{Origin, Payload};
use super::super::disk::Record;
use super::super::world::State;
use super::{CommittedEntry, ConsensusObserver};
use crate::Violation;
use crate::check::{OrViolate, ensure};

/// Time allowed for a disk to catch up with the reported status: several syncs of a slow disk.
const DISK_GRACE_PERIOD: Duration = Duration::from_secs(15);

impl State {
    /// Extends the observed committed log from a process's disk, up to its commit index.
    pub(super) fn feed(&mut self, id: Process, status: &Status) -> Result<(), Violation> {
        let Some(committed) = status.committed else {
            return Ok(());
        };
        let Some(machine) = self.machine_of(id) else {
            return Ok(());
        };
        let record = Arc::clone(&self.machines[machine].disk.record);
        while self.watch.agreed.len() as u64 <= committed {
            let next = self.watch.agreed.len() as u64;
            let Some((origin, payload)) = record.lock().entry(next).cloned() else {
                return Ok(());
            };
            if let Some(boot) = self.watch.agree(origin, status.term, &payload)? {
                self.m5_boot_is_durable_before_registration(boot)?;
            }
        }
        Ok(())
    }

    /// Checks M5: a node persists its boot id before it registers.
    fn m5_boot_is_durable_before_registration(&self, boot: BootId) -> Result<(), Violation> {
        let mut disks = self.machines.iter().map(|machine| &machine.disk);
        let disk = disks.find(|disk| disk.ancestors.last() == Some(&boot));
        ensure(
            disk.is_none_or(|disk| disk.record.lock().knows(boot)),
            M5,
            || format!("{boot} is registered, but its disk has no record of it"),
        )
    }

    pub(super) fn compare(&mut self, id: Process, status: &Status) -> Result<(), Violation> {
        let process = &self.processes[&id];
        let record = self.machines[process.machine].disk.record.lock();
        let watch = &mut self.watch;
        watch.newest_revision = watch.newest_revision.max(status.revision);
        watch.e1_one_leader(id, status)?;
        watch.e4_leader_completeness(status, &record)?;
        watch.e5_indexes_are_monotonic(id, status)?;
        if !process.pause.is_on() {
            watch.e3_committed_entries_never_change(id, status, &record)?;
            watch.e5_applied_is_in_the_log(id, status)?;
        }
        let catalog = process.control.as_ref().map(Control::view);
        catalog.map_or(Ok(()), |catalog| {
            watch.m1_catalogs_are_equal(id, status, &catalog)
        })
    }
}

impl ConsensusObserver {
    /// Records the next committed entry. Returns the boot id if the entry is a registration.
    fn agree(
        &mut self,
        origin: Origin,
        by_term: u64,
        payload: &Payload,
    ) -> Result<Option<BootId>, Violation> {
        let mut registered = None;
        match payload {
            Payload::Blank => {}
            Payload::Voters(sets) => {
                let set = |set: &Vec<u64>| set.iter().copied().map(RaftId).collect();
                self.voters = sets.iter().map(set).collect();
                let leaves = |set: &SortedSet<RaftId>| !set.contains(&RaftId(origin.1));
                if self.voters.iter().all(leaves) {
                    self.self_removals.entry(origin).or_insert(self.now);
                }
            }
            Payload::Command { proposal, command } => {
                self.commands.insert(command.clone());
                if self.proposals.insert(*proposal) {
                    let command = Command::decode(command);
                    let command = command.or_violate(M1)?;
                    let _ = self.ledger.apply(&command)?;
                    if let Command::Register(start) = command {
                        registered = Some(start.boot);
                    }
                }
            }
        }
        let fingerprint = self.ledger.catalog().fingerprint();
        self.agreed.push(CommittedEntry {
            origin,
            by_term,
            payload: payload.clone(),
            fingerprint,
        });
        Ok(registered)
    }

    fn e1_one_leader(&mut self, id: Process, status: &Status) -> Result<(), Violation> {
        let Some(me) = status.me.filter(|_| status.role == Role::Leader) else {
            return Ok(());
        };
        let leader = *self.leaders.entry((status.term, me.0)).or_insert(id);
        ensure(leader == id, E1, || {
            format!("process {leader} led term {} as {me:?} before", status.term)
        })
    }

    /// Checks E4 (Leader Completeness), using the term in which an entry was committed. An entry written in one term
    /// may be missing from the next leader and still be committed later.
    fn e4_leader_completeness(&self, status: &Status, record: &Record) -> Result<(), Violation> {
        if status.role != Role::Leader {
            return Ok(());
        }
        let earlier = |agreed: &CommittedEntry| agreed.by_term < status.term;
        let Some(last) = self.agreed.iter().rposition(earlier) else {
            return Ok(());
        };
        let last = last as u64;
        ensure(status.last >= Some(last), E4, || {
            format!("leads, and ends at {:?} before {last}", status.last)
        })?;
        let held = record.log.get(&last).map(|(origin, _)| *origin);
        let agreed = self.agreed.get(last as usize).map(|agreed| agreed.origin);
        ensure(held.is_none() || held == agreed, E4, || {
            format!("leads, and has at {last} what {held:?} wrote, not {agreed:?}")
        })
    }

    fn e5_indexes_are_monotonic(&mut self, id: Process, status: &Status) -> Result<(), Violation> {
        let seen = self.seen.entry(id).or_default();
        ensure(status.term >= seen.term, E5, || {
            format!("the term decreased from {}", seen.term)
        })?;
        ensure(status.committed >= seen.committed, E5, || {
            format!("the commit index decreased from {:?}", seen.committed)
        })?;
        ensure(status.applied >= seen.applied, E5, || {
            format!("the applied index decreased from {:?}", seen.applied)
        })?;
        let order = [status.purged, status.snapshot, status.last];
        ensure(order.is_sorted(), E5, || {
            "purged, snapshot and last are out of order".to_owned()
        })?;
        ensure(status.committed <= status.last, E5, || {
            "committed and last are out of order".to_owned()
        })?;
        seen.term = status.term;
        seen.committed = status.committed;
        seen.applied = status.applied;
        Ok(())
    }

    /// Checks E5: applied ≤ last. The Raft engine can apply entries while it waits for the write that advances `last`,
    /// so only a lasting difference is a violation.
    fn e5_applied_is_in_the_log(&mut self, id: Process, status: &Status) -> Result<(), Violation> {
        let seen = self.seen.entry(id).or_default();
        if status.applied <= status.last {
            seen.ahead_since = None;
            return Ok(());
        }
        let since = *seen.ahead_since.get_or_insert(self.now);
        ensure(self.now.since(since) < DISK_GRACE_PERIOD, E5, || {
            "applied and last are out of order".to_owned()
        })
    }

    /// Checks that a disk's committed entries match the observed log (E2, E3). Installing a snapshot can briefly put
    /// the commit index ahead of the disk, so only a lasting difference is a violation.
    fn e3_committed_entries_never_change(
        &mut self,
        id: Process,
        status: &Status,
        record: &Record,
    ) -> Result<(), Violation> {
        let Some(committed) = status.committed else {
            return Ok(());
        };
        let seen = self.seen.entry(id).or_default();
        let known = self.agreed.len() as u64;
        for index in seen.compared..(committed + 1).min(known) {
            let Some((agreed, entry)) = self.agreed.get(index as usize).zip(record.log.get(&index))
            else {
                if record.reaches(index) {
                    continue;
                }
                // The entry is committed but has not reached this disk yet.
                return Ok(());
            };
            let (origin, payload) = entry;
            let same = compare(index, agreed, origin, payload);
            if same.is_err() {
                let since = *seen.differs_since.get_or_insert(self.now);
                return if self.now.since(since) < DISK_GRACE_PERIOD {
                    Ok(())
                } else {
                    same
                };
            }
            seen.differs_since = None;
            seen.compared = index + 1;
        }
        Ok(())
    }

    fn m1_catalogs_are_equal(
        &mut self,
        id: Process,
        status: &Status,
        catalog: &Catalog,
    ) -> Result<(), Violation> {
        let seen = self.seen.entry(id).or_default();
        let known = seen.fingerprint.filter(|(at, _)| *at == catalog.revision());
        // Cached, because a fingerprint hashes the whole catalog.
        let (_, fingerprint) = known.unwrap_or_else(|| (catalog.revision(), catalog.fingerprint()));
        seen.fingerprint = Some((catalog.revision(), fingerprint));
        let Some(agreed) = status
            .applied
            .and_then(|applied| self.agreed.get(applied as usize))
        else {
            return Ok(());
        };
        ensure(agreed.fingerprint == fingerprint, M1, || {
            format!(
                "the catalog's fingerprint differs from the log's: {:x}",
                agreed.fingerprint
            )
        })
    }
}

fn compare(
    index: u64,
    agreed: &CommittedEntry,
    origin: &Origin,
    payload: &Payload,
) -> Result<(), Violation> {
    ensure(agreed.origin == *origin, E3, || {
        format!(
            "entry {index} is from {origin:?}, but the committed one is from {:?}",
            agreed.origin
        )
    })?;
    ensure(agreed.payload == *payload, E2, || {
        format!(
            "two entries at {index} of {origin:?}: {payload:?}, {:?}",
            agreed.payload
        )
    })
}
