//! The coordinator's configuration.

use core::time::Duration;

use model::limits;

/// The coordinator's settings; `default()` is what a node uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// The time that the first rebalance of an empty group waits for more members. Restarts with each new member, up to
    /// the rebalance timeout. Zero by default.
    pub initial_rebalance_delay: Duration,
    pub session_timeout_min: Duration,
    pub session_timeout_max: Duration,
    /// The time that an empty group keeps its commits.
    pub commit_retention: Duration,
    pub members_max: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            initial_rebalance_delay: Duration::ZERO,
            session_timeout_min: limits::SESSION_TIMEOUT_MIN,
            session_timeout_max: limits::SESSION_TIMEOUT_MAX,
            commit_retention: limits::COMMIT_RETENTION_DEFAULT,
            members_max: limits::GROUP_MEMBERS_MAX,
        }
    }
}
