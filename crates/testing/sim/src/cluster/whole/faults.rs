//! Counts injected faults, so that tests can assert that every kind occurred.

use std::fmt;

use simcluster::{Machine, NetworkFault};
use sorted::SortedMap;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    Killed,
    PowerCut,
    /// A process shut down gracefully.
    Stopped,
    Paused,
    /// The controller was paused long enough to force an election.
    ControllerPaused,
    /// A request was queued for a paused process.
    ArrivedLate,
    /// A request was dropped because a paused process's queue was full.
    QueueFull,
    SlowDisk,
    FailedDisk,
    LostDisk,
    /// A data directory was restored from an old backup.
    OldDisk,
    Joined,
    /// A joining machine requested the id of a live node.
    TakenId,
    Removed,
    Drained,
    /// The operator declared a node's disk lost.
    ForgottenDisk,
    /// The network was partitioned into two sides.
    Halves,
    /// A machine was isolated.
    Alone,
    ControllerAlone,
    /// A machine could not receive.
    Deaf,
    /// A machine could not send.
    Mute,
    OneWay,
    /// The network was partitioned, with one machine connected to both sides.
    Bridge,
    /// Each machine reached only its two neighbours.
    Ring,
    /// The network delayed, lost or duplicated datagrams.
    BadLinks,
    /// A process started with a drifting monotonic clock.
    ClockDrift,
    Leap,
    WallClockJump,
}

impl Fault {
    pub const ALL: [Self; 28] = [
        Self::Killed,
        Self::PowerCut,
        Self::Stopped,
        Self::Paused,
        Self::ControllerPaused,
        Self::ArrivedLate,
        Self::QueueFull,
        Self::SlowDisk,
        Self::FailedDisk,
        Self::LostDisk,
        Self::OldDisk,
        Self::Joined,
        Self::TakenId,
        Self::Removed,
        Self::Drained,
        Self::ForgottenDisk,
        Self::Halves,
        Self::Alone,
        Self::ControllerAlone,
        Self::Deaf,
        Self::Mute,
        Self::OneWay,
        Self::Bridge,
        Self::Ring,
        Self::BadLinks,
        Self::ClockDrift,
        Self::Leap,
        Self::WallClockJump,
    ];

    /// Classifies a network fault, given the controller's machine.
    pub(super) fn of_network_fault(
        network_fault: &NetworkFault,
        controller: Option<Machine>,
    ) -> Option<Self> {
        Some(match network_fault {
            NetworkFault::Halves(_) => Self::Halves,
            NetworkFault::Alone(one) if Some(*one) == controller => Self::ControllerAlone,
            NetworkFault::Alone(_) => Self::Alone,
            NetworkFault::Deaf(_) => Self::Deaf,
            NetworkFault::Mute(_) => Self::Mute,
            NetworkFault::OneWay(..) => Self::OneWay,
            NetworkFault::Bridge(_) => Self::Bridge,
            NetworkFault::Ring => Self::Ring,
            NetworkFault::Bad(_) => Self::BadLinks,
            NetworkFault::Good => return None,
        })
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FaultCounts(SortedMap<Fault, u64>);

impl FaultCounts {
    pub fn count(&self, fault: Fault) -> u64 {
        self.0.get(&fault).copied().unwrap_or_default()
    }

    pub(super) fn note(&mut self, fault: Fault) {
        *self.0.entry(fault).or_default() += 1;
    }

    pub fn add(&mut self, other: &Self) {
        for (fault, count) in &other.0 {
            *self.0.entry(*fault).or_default() += count;
        }
    }
}

impl fmt::Display for FaultCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = Fault::ALL.map(|fault| format!("{fault:?} {}", self.count(fault)));
        f.write_str(&counts.join(", "))
    }
}
