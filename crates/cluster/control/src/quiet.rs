//! Throttles heartbeats to learners.
//!
//! openraft sends heartbeats to every node, periodically and for each linearizable read. Voters need them to suppress
//! elections. Learners do not, so an unchanged heartbeat is repeated only often enough for both sides to detect a
//! failure.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catalog::RaftId;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::raft::AppendEntriesRequest;
use openraft::type_config::alias::WatchReceiverOf;
use tokio::time::Instant;

use crate::engine::{Engine, Position, Vote};

/// A watch on openraft's current leader and membership.
pub(crate) type ServerMetrics = WatchReceiverOf<Engine, RaftServerMetrics<Engine>>;

/// A view of the current Raft membership. Empty until Raft has started.
#[derive(Clone, Default)]
pub(crate) struct Roster(Arc<OnceLock<ServerMetrics>>);

impl Roster {
    pub(crate) fn set(&self, metrics: ServerMetrics) {
        let _ = self.0.set(metrics);
    }

    fn is_learner(&self, node: RaftId) -> bool {
        self.0.get().is_some_and(|metrics| {
            let metrics = metrics.borrow_watched();
            let mut learners = metrics.membership_config.membership().learner_ids();
            learners.any(|learner| learner == node.0)
        })
    }
}

impl fmt::Debug for Roster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Roster").finish_non_exhaustive()
    }
}

/// The throttling state for the heartbeats to one node.
#[derive(Debug, Default)]
pub(crate) struct Signs {
    /// The last acknowledged heartbeat, and the time at which it was sent.
    answered: Option<(Sign, Instant)>,
}

/// The contents of a heartbeat: the leader's vote, the previous log id, and the committed log id.
type Sign = (Vote, Option<Position>, Option<Position>);

impl Signs {
    /// Returns whether `to` is a learner that acknowledged an identical heartbeat less than `rest` ago.
    pub(crate) fn is_spare(
        &self,
        roster: &Roster,
        to: RaftId,
        request: &AppendEntriesRequest<Engine>,
        rest: Duration,
    ) -> bool {
        let is_fresh = |(sign, at): &(Sign, Instant)| {
            request.entries.is_empty() && *sign == sign_of(request) && at.elapsed() < rest
        };
        self.answered.as_ref().is_some_and(is_fresh) && roster.is_learner(to)
    }

    /// Records that the heartbeat sent at `at` was acknowledged.
    pub(crate) fn note(&mut self, request: &AppendEntriesRequest<Engine>, at: Instant) {
        self.answered = Some((sign_of(request), at));
    }
}

fn sign_of(request: &AppendEntriesRequest<Engine>) -> Sign {
    (request.vote, request.prev_log_id, request.leader_commit)
}
