//! Throttles heartbeats to learners.
//!
//! openraft sends heartbeats to every node, periodically and for each linearizable read. Voters need them to suppress
//! elections. Learners do not, so an unchanged heartbeat is sent to a learner only often enough for both sides to
//! detect a failure. An edge node gets a heartbeat only if it differs from the previous one, so that an idle link stays
//! silent.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catalog::RaftId;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::raft::AppendEntriesRequest;
use openraft::type_config::alias::WatchReceiverOf;
use tokio::time::Instant;

use crate::raft_types::{Position, TypeConfig, Vote};

const EDGE_INTERVAL_MIN: Duration = Duration::from_secs(5);

/// A watch on openraft's current leader and membership.
pub(crate) type ServerMetrics = WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>;

/// A view of the current Raft membership. Empty until Raft has started.
#[derive(Clone, Default)]
pub(crate) struct RaftMembers(Arc<OnceLock<ServerMetrics>>);

impl RaftMembers {
    pub(crate) fn set(&self, metrics: ServerMetrics) {
        let _ = self.0.set(metrics);
    }

    pub(crate) fn is_voter(&self, node: RaftId) -> bool {
        self.0.get().is_some_and(|metrics| {
            let metrics = metrics.borrow_watched();
            let mut voters = metrics.membership_config.voter_ids();
            voters.any(|voter| voter == node.0)
        })
    }

    pub(crate) fn is_learner(&self, node: RaftId) -> bool {
        self.0.get().is_some_and(|metrics| {
            let metrics = metrics.borrow_watched();
            let mut learners = metrics.membership_config.membership().non_write_voter_ids();
            learners.any(|learner| learner == node.0)
        })
    }
}

impl fmt::Debug for RaftMembers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RaftMembers").finish_non_exhaustive()
    }
}

#[derive(Debug, Default)]
pub(crate) struct HeartbeatThrottle {
    /// The last acknowledged heartbeat, and the time at which it was sent.
    answered: Option<(Heartbeat, Instant)>,
}

/// The contents of a heartbeat: the leader's vote, the previous log id, and the committed log id.
type Heartbeat = (Vote, Option<Position>, Option<Position>);

impl HeartbeatThrottle {
    /// Returns whether `to` is a learner that acknowledged an identical heartbeat less than `learner_interval` ago.
    pub(crate) fn is_redundant(
        &self,
        members: &RaftMembers,
        to: RaftId,
        request: &AppendEntriesRequest<TypeConfig>,
        learner_interval: Duration,
    ) -> bool {
        let is_fresh = |(heartbeat, at): &(Heartbeat, Instant)| {
            request.entries.is_empty()
                && *heartbeat == heartbeat_of(request)
                && at.elapsed() < learner_interval
        };
        self.answered.as_ref().is_some_and(is_fresh) && members.is_learner(to)
    }

    pub(crate) fn note(&mut self, request: &AppendEntriesRequest<TypeConfig>, at: Instant) {
        self.answered = Some((heartbeat_of(request), at));
    }
}

/// The state of the heartbeats to an edge node. Their only purpose is to deliver a commit index that replication has
/// failed to deliver.
///
/// Each heartbeat is sent from a background task, because openraft would otherwise expect the response as quickly as
/// from a voter.
#[derive(Debug, Default)]
pub(crate) struct EdgeHeartbeats {
    acknowledged: Option<Heartbeat>,
    /// The earliest time for the next heartbeat.
    next: Option<Instant>,
}

impl EdgeHeartbeats {
    /// Returns whether to send this heartbeat now.
    pub(crate) fn admit(&mut self, request: &AppendEntriesRequest<TypeConfig>) -> bool {
        let now = Instant::now();
        let is_due = self.acknowledged != Some(heartbeat_of(request)) && self.next <= Some(now);
        if is_due {
            self.next = Some(now + EDGE_INTERVAL_MIN);
        }
        is_due
    }

    pub(crate) fn acknowledge(&mut self, request: &AppendEntriesRequest<TypeConfig>) {
        self.acknowledged = Some(heartbeat_of(request));
    }
}

fn heartbeat_of(request: &AppendEntriesRequest<TypeConfig>) -> Heartbeat {
    (request.vote, request.prev_log_id, request.leader_commit)
}
