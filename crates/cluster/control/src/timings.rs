//! The timeouts and intervals of Raft and the controller.

use std::time::Duration;

use crate::time_scale::TimeScale;

/// Timeouts and intervals. Tests may shorten the defaults proportionally.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Timings {
    /// The leader's heartbeat interval. Must be less than half of `election_min`.
    pub heartbeat: Duration,
    /// The minimum election timeout, counted from the expiry of the last leader's lease.
    pub election_min: Duration,
    /// The maximum election timeout, which is also the length of the leader lease. A dead leader is replaced within
    /// twice this time plus a round trip.
    pub election_max: Duration,
    /// The interval at which the controller evaluates the cluster.
    pub look: Duration,
    /// The time for which gossip must report a node as down before it is fenced.
    pub fence_after: Duration,
    /// The time after which a node that gossip has never seen is fenced.
    pub unknown_after: Duration,
    /// The time that must pass before leadership moves to a voter. The voter must have been alive and caught up for
    /// this long, and the current leader must have led for this long.
    pub steady: Duration,
    /// The minimum interval between leadership transfers.
    pub between_transfers: Duration,
    /// The time without a quorum after which a leader stops sending heartbeats, so that followers can elect another.
    pub quorum_timeout: Duration,
    /// The time that [`crate::Control::propose`] and [`crate::Control::fresh`] wait for the leader's response,
    /// including retries. They may then wait as long again for this node to apply the log.
    pub propose: Duration,
    pub call: Duration,
    /// The extra time for which an unresponsive leader keeps its role. It is the amount by which the configured failure
    /// timeout exceeds its default.
    ///
    /// The election timeouts are not extended, so that elections at startup or after a split vote stay fast.
    pub failure_grace: Duration,
}

impl Timings {
    /// Returns the production timings for a LAN. Nodes scale them automatically to longer round trips.
    pub const fn product() -> Self {
        Self {
            heartbeat: Duration::from_millis(150),
            election_min: Duration::from_millis(500),
            election_max: Duration::from_millis(1000),
            look: Duration::from_millis(250),
            fence_after: Duration::from_millis(2500),
            unknown_after: Duration::from_secs(10),
            steady: Duration::from_secs(30),
            between_transfers: Duration::from_secs(60),
            quorum_timeout: Duration::from_secs(3),
            propose: Duration::from_secs(10),
            call: Duration::from_secs(2),
            failure_grace: Duration::ZERO,
        }
    }

    pub(crate) fn at(&self, time_scale: TimeScale) -> Self {
        Self {
            heartbeat: time_scale.stretch(self.heartbeat),
            election_min: time_scale.stretch(self.election_min),
            election_max: time_scale.stretch(self.election_max),
            quorum_timeout: time_scale.stretch(self.quorum_timeout),
            call: time_scale.stretch(self.call),
            ..self.clone()
        }
    }

    /// Returns the minimum interval between identical heartbeats to a learner. It is shorter than `election_max`, the
    /// time after which the learner would count as unresponsive.
    pub(crate) fn learner_interval(&self) -> Duration {
        self.election_max.saturating_sub(self.heartbeat * 2)
    }
}

impl Default for Timings {
    fn default() -> Self {
        Self::product()
    }
}
