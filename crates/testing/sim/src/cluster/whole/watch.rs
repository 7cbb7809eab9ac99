//! Observes Raft from outside, by sampling every process's status and disk.

mod agreement;
mod leadership;

use catalog::RaftId;
use control::Status;
use model::Instant;
use sorted::{SortedMap, SortedSet};

use super::super::ledger::Ledger;
use super::super::membership::Process;
use super::bytes::{Origin, Payload};
use super::world::State;
use crate::Violation;

/// The committed log and leadership history, as observed so far.
#[derive(Debug, Default)]
pub(super) struct ConsensusObserver {
    now: Instant,
    pub(super) ledger: Ledger,
    pub(super) agreed: Vec<CommittedEntry>,
    /// Ids of applied proposals, for deduplication.
    proposals: SortedSet<[u8; 16]>,
    pub(super) commands: SortedSet<Vec<u8>>,
    /// The last committed voter set, or both sets during joint consensus.
    pub(super) voters: Vec<SortedSet<RaftId>>,
    /// Leaders that removed themselves from the voter set, with the time of the change.
    self_removals: SortedMap<Origin, Instant>,
    /// The process that led, for each term and node.
    leaders: SortedMap<Origin, Process>,
    seen: SortedMap<Process, ProcessObservation>,
    pub(super) newest_revision: u64,
    /// Leadership transfers, keyed by the outgoing leader.
    transfers: SortedMap<Origin, Transfer>,
    /// Replication progress, keyed by leader process and follower.
    taken: SortedMap<(Process, RaftId), FollowerProgress>,
}

/// A committed entry, with the fingerprint of the catalog after applying it.
#[derive(Debug)]
pub(super) struct CommittedEntry {
    pub(super) origin: Origin,
    /// The term of the first process seen to know of the commit: an upper bound on the term in which the entry was
    /// committed.
    pub(super) by_term: u64,
    pub(super) payload: Payload,
    pub(super) fingerprint: u64,
}

#[derive(Debug)]
struct Transfer {
    at: Instant,
    /// Set if the transfer was forced by a shutdown, drain or removal.
    leaves: bool,
    /// The processes that know of the transfer. The rate limit applies to them if they become leader.
    known_to: SortedSet<Process>,
}

#[derive(Debug)]
struct FollowerProgress {
    leader: Origin,
    /// The highest acknowledged index.
    upto: Option<u64>,
    /// Send time of the latest acknowledged request.
    asked: Instant,
}

#[derive(Debug, Default)]
struct ProcessObservation {
    term: u64,
    committed: Option<u64>,
    applied: Option<u64>,
    /// The next index to compare with the committed log.
    compared: u64,
    /// The time since which the disk has differed from the committed log.
    differs_since: Option<Instant>,
    /// The time since which the applied index has exceeded the reported last index.
    ahead_since: Option<Instant>,
    fingerprint: Option<(u64, u64)>,
}

impl ConsensusObserver {
    /// Restarts the timers that bound how long a process's disk may lag its status, because the process was paused.
    pub(super) fn note_resumed(&mut self, process: Process) {
        if let Some(seen) = self.seen.get_mut(&process) {
            seen.differs_since = None;
            seen.ahead_since = None;
        }
    }

    /// Returns the highest index known to be committed.
    pub(super) fn last(&self) -> Option<u64> {
        (self.agreed.len() as u64).checked_sub(1)
    }

    /// Counts the leaders that transferred leadership or gave up their vote since `begin`.
    pub(super) fn transfers_since(&self, begin: Instant) -> usize {
        let transfers = self.transfers.iter().map(|(leader, it)| (leader, it.at));
        let gave = self.self_removals.iter().map(|(leader, at)| (leader, *at));
        let since = transfers.chain(gave).filter(|(_, at)| *at >= begin);
        let leaders: SortedSet<&Origin> = since.map(|(leader, _)| leader).collect();
        leaders.len()
    }

    pub(super) fn terms(&self) -> usize {
        self.leaders.len()
    }
}

impl State {
    /// Samples every process and checks the safety invariants.
    pub(super) fn look(&mut self) -> Result<(), Violation> {
        let statuses: Vec<(Process, Status)> = self
            .processes
            .iter()
            .filter_map(|(id, process)| Some((*id, process.control.as_ref()?.status())))
            .collect();
        for (id, status) in &statuses {
            self.feed(*id, status)?;
        }
        self.watch.now = self.now();
        for (id, status) in &statuses {
            self.compare(*id, status)
                .map_err(|it| it.at(format!("process {id}: {status:?}")))?;
        }
        self.check_history()
    }
}
