//! Decides whether a node may continue its origin log at the end offset that it finds on its disk.
//!
//! A record leaves its origin node only after the local sync. So even after a crash, the directory that the last boot wrote
//! holds every offset that anyone has seen. Offsets must jump only if the directory may be an older copy.
//!
//! A boot that suspects an outdated directory starts a new *epoch*, which the node writes into all later batches. If a log's
//! last batch has that epoch, the log has been checked since that boot, no matter how many restarts ago that was.

use core::fmt;

use model::{LeaderEpoch, Offset, OriginEpoch, Timestamp};

/// The lowest epoch in the batches of an origin log. No partition in leader mode has that many leaders.
pub const FIRST_ORIGIN_EPOCH: LeaderEpoch = LeaderEpoch(1 << 24);

/// The relation of a data directory to the node's previous boot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DirectoryState {
    /// The node stopped cleanly, or only its process died, or it never ran.
    Current,
    /// The machine went down while the node was running. A restored snapshot of a running machine looks the same.
    Unconfirmed,
    /// The directory is a copy, or replaces a lost one.
    Outdated,
}

/// The latest boots at which a node suspected that its directory was outdated. It is stored in that directory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Continuity {
    pub outdated: Option<SuspectBoot>,
    pub unconfirmed: Option<SuspectBoot>,
}

/// A boot at which the data directory may have been outdated, and the epoch that it started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SuspectBoot {
    pub at: Timestamp,
    pub epoch: LeaderEpoch,
}

/// The state of an origin log before its first append in a boot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OwnLogState {
    /// A time before which no node can have written to the topic.
    pub created: Timestamp,
    pub last_epoch: Option<LeaderEpoch>,
    pub replicas: ReplicaComparison,
}

/// The result of asking the other replicas for their end of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaComparison {
    NoneAhead,
    SomeSilent,
    SomeAhead,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JumpCause {
    ReplicaAhead,
    OutdatedDirectory,
    UnconfirmedDirectory,
    /// The start of the log depends on a predecessor of the topic.
    OpenPredecessor,
    /// A node that the cluster has forgotten in a rollback may have written the same log.
    ReusedSlot,
}

impl Continuity {
    /// Returns the state for a boot at `now`.
    #[must_use]
    pub fn after_boot(mut self, directory: DirectoryState, now: Timestamp) -> Self {
        // The lost history may have used epochs that this directory does not know. Only an epoch derived from the clock is sure
        // to exceed them.
        let by_clock = OriginEpoch::after(Offset::ZERO, now).get();
        let epoch = LeaderEpoch(self.epoch().0.max(by_clock).saturating_add(1));
        match directory {
            DirectoryState::Current => {}
            DirectoryState::Unconfirmed => self.unconfirmed = Some(SuspectBoot { at: now, epoch }),
            DirectoryState::Outdated => self.outdated = Some(SuspectBoot { at: now, epoch }),
        }
        self
    }

    /// Returns the epoch for new batches.
    pub fn epoch(&self) -> LeaderEpoch {
        let boots = self.outdated.iter().chain(&self.unconfirmed);
        boots.map(|it| it.epoch).fold(FIRST_ORIGIN_EPOCH, Ord::max)
    }

    /// Checks that no offset after the local end of a log was ever used.
    pub fn check(&self, log: &OwnLogState) -> Result<(), JumpCause> {
        let applies =
            |boot: SuspectBoot| log.created <= boot.at && log.last_epoch < Some(boot.epoch);
        match log.replicas {
            ReplicaComparison::SomeAhead => Err(JumpCause::ReplicaAhead),
            _ if self.outdated.is_some_and(applies) => Err(JumpCause::OutdatedDirectory),
            ReplicaComparison::SomeSilent if self.unconfirmed.is_some_and(applies) => {
                Err(JumpCause::UnconfirmedDirectory)
            }
            ReplicaComparison::SomeSilent | ReplicaComparison::NoneAhead => Ok(()),
        }
    }
}

impl fmt::Display for JumpCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ReplicaAhead => "another node has records of this node's log that its disk lacked",
            Self::OutdatedDirectory => "the data directory is a copy, or replaces a lost one",
            Self::UnconfirmedDirectory => "the machine went down while the node ran, and not all replicas can confirm the end of its log",
            Self::ReusedSlot => "this node has joined after the cluster started from copies, which may lack an earlier writer of its log",
            Self::OpenPredecessor => "the partition's final offset before the change of mode is not known yet",
        })
    }
}
