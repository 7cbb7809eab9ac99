//! Decides whether a node may continue its origin log at the end offset that it finds on its disk.
//!
//! A record leaves its origin node only after the local sync. So even after a crash, the data directory of the last
//! boot holds every offset that any other node or client has seen. If the directory may be an older copy, the log must
//! *jump*: skip ahead past all offsets that may have been used.
//!
//! When a node boots and suspects that its directory is outdated, it starts a new *epoch*, which it writes into all
//! later batches. If a log's last batch has that epoch, the log has already been checked since that boot, however many
//! restarts have followed.

use core::fmt;

use model::{LeaderEpoch, Offset, OriginEpoch, Timestamp};

/// The lowest epoch in the batches of an origin log. It is higher than any leader epoch that a partition in leader mode
/// reaches.
pub const FIRST_ORIGIN_EPOCH: LeaderEpoch = LeaderEpoch(1 << 24);

/// Whether a data directory is known to be the one that the node's previous boot left behind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DirectoryState {
    /// The node stopped cleanly, or only its process died, or it never ran.
    Current,
    /// The machine went down while the node was running. A restored snapshot of a running machine looks the same.
    Unconfirmed,
    /// The directory is a copy, or replaces a lost one.
    Outdated,
}

/// The latest boots at which a node suspected that its data directory was outdated. This state is stored in the data
/// directory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Continuity {
    pub outdated: Option<SuspectedRollback>,
    pub unconfirmed: Option<SuspectedRollback>,
}

/// A boot at which the data directory may have been outdated, and the epoch that it started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SuspectedRollback {
    pub at: Timestamp,
    pub epoch: LeaderEpoch,
}

/// The state of a node's own origin log before the first append since the node started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OwnLogState {
    /// A time before which no node can have written to the topic.
    pub created: Timestamp,
    pub last_epoch: Option<LeaderEpoch>,
    pub replicas: ReplicaComparison,
}

/// The result of asking the other replicas for their end offsets of the log.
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
    /// The topic's predecessor is still open, and this log's start offset depends on where that one ends.
    OpenPredecessor,
    /// The cluster was restored from backups before this node joined. A node that the backups do not know may have had
    /// the same slot, and so have written to the same origin log.
    ReusedSlot,
}

impl Continuity {
    /// Returns the state after the node has started at `now`. Starts a new epoch unless `directory` is known to be
    /// current.
    #[must_use]
    pub fn after_boot(mut self, directory: DirectoryState, now: Timestamp) -> Self {
        // If the directory is an older copy, the node may have used higher epochs after that copy was made. Only an
        // epoch derived from the clock is sure to exceed them.
        let by_clock = OriginEpoch::after(Offset::ZERO, now).get();
        let epoch = LeaderEpoch(self.epoch().0.max(by_clock).saturating_add(1));
        match directory {
            DirectoryState::Current => {}
            DirectoryState::Unconfirmed => {
                self.unconfirmed = Some(SuspectedRollback { at: now, epoch });
            }
            DirectoryState::Outdated => self.outdated = Some(SuspectedRollback { at: now, epoch }),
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
            |boot: SuspectedRollback| log.created <= boot.at && log.last_epoch < Some(boot.epoch);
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
