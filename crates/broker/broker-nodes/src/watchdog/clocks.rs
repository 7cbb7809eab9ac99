//! Compares the nodes' wall clocks, so that a wrong clock is reported and cannot make records expire early.
//!
//! The *cluster time* is the median of the compared clocks. See [`ClockVotes`].

mod jumps;
mod votes;

use std::sync::Arc;
use std::time::Duration;

use model::{Instant, NodeId, Timestamp};
use parking_lot::Mutex;
use sorted::{Order as _, SortedMap};
use tasks::join_all;
use tokio::time::sleep;

use self::jumps::ClockJumpFilter;
pub(crate) use self::votes::TimeBounds;
use self::votes::{ClockVotes, millis};
use super::{Watchdog, rpc};

const COMPARE_INTERVAL: Duration = Duration::from_secs(5);
/// The interval at which an edge node compares its clock with a hub's.
const EDGE_INTERVAL: Duration = Duration::from_secs(300);
/// The comparison interval during the first [`STARTUP_PERIOD`] after startup, until all live nodes have responded.
const STARTUP_INTERVAL: Duration = Duration::from_millis(500);
const STARTUP_PERIOD: Duration = Duration::from_secs(60);
/// The time after which an edge node that has started without a connection to a hub trusts its own clock.
const EDGE_STARTUP_PERIOD: Duration = Duration::from_secs(10);
/// Maximum number of nodes queried. That is enough to outvote a wrong clock in a cluster of any size.
const QUERIED_NODES_MAX: usize = 8;
/// The minimum skew at which a clock counts as wrong.
const SKEW_MIN_MS: i64 = 1_000;

#[derive(Debug, Default)]
pub struct ClockSkewMonitor {
    known: Mutex<ClockState>,
}

#[derive(Debug, Default)]
struct ClockState {
    votes: ClockVotes,
    jumps: ClockJumpFilter,
    asked: Vec<NodeId>,
    /// The time of the last response from each node.
    answered: SortedMap<NodeId, Instant>,
    /// The skew of this node's clock that was last logged, in milliseconds; positive if the clock is ahead.
    logged_skew: i64,
}

impl ClockSkewMonitor {
    /// Returns bounds on the cluster time at which this process started, when its monotonic clock was 0.
    pub fn began(&self) -> TimeBounds {
        let known = self.known.lock();
        known.votes.began(&known.asked)
    }

    /// Returns an upper bound on the current cluster time, if one is known.
    pub fn latest(&self, now: Instant) -> Option<Timestamp> {
        let began = self.began().latest?;
        Some(began.after(now.since(Instant::ZERO)))
    }

    /// Returns the milliseconds to add to the local wall clock, or 0 if its skew is tolerable.
    fn correction(&self, wall: Timestamp, now: Instant) -> i64 {
        let began = wall.as_millis().saturating_sub(millis(now));
        let TimeBounds { earliest, latest } = self.began();
        let late = earliest.map_or(0, |it| it.as_millis().saturating_sub(began));
        let early = latest.map_or(0, |it| it.as_millis().saturating_sub(began));
        match (late, early) {
            (late, _) if late >= SKEW_MIN_MS => late,
            (_, early) if early <= -SKEW_MIN_MS => early,
            _ => 0,
        }
    }

    pub fn ahead(&self, me: NodeId) -> i64 {
        let ahead = self.known.lock().votes.ahead(me);
        ahead.get(&me).copied().unwrap_or_default()
    }

    /// Returns the nodes with wrong clocks, and how many milliseconds each is ahead.
    pub fn off(&self, me: NodeId) -> SortedMap<NodeId, i64> {
        let mut ahead = self.known.lock().votes.ahead(me);
        ahead.retain(|_, ahead| ahead.abs() >= SKEW_MIN_MS);
        ahead
    }
}

impl Watchdog {
    pub async fn watch_clocks(self: Arc<Self>) {
        loop {
            let have_all_answered = self.compare_clocks().await;
            // Limit the fast retries, because a node may never respond.
            let is_new = self.node.now() < Instant::ZERO.after(STARTUP_PERIOD);
            if is_new && !have_all_answered {
                sleep(STARTUP_INTERVAL).await;
            } else {
                sleep(COMPARE_INTERVAL).await;
            }
        }
    }

    /// Returns a lower and an upper bound on the current cluster time, or `None` if too few clocks have been compared.
    /// Unlike [`ClockSkewMonitor::began`], it accepts a jump of the local clock once the jump has persisted.
    pub fn cluster_time(&self) -> Option<(Timestamp, Timestamp)> {
        let now = self.node.now();
        let wall = self.node.clock.wall();
        let elapsed = millis(now);
        let bounds = |ignores_silent: bool| {
            let mut known = self.clocks.known.lock();
            let own = known.jumps.record(wall.as_millis() - elapsed, now);
            let mut asked = known.asked.clone();
            asked.retain(|node| !ignores_silent || known.votes.has_reading(*node));
            let (earliest, latest) = known.votes.began_given(own, &asked)?;
            let time = |began: i64| Timestamp::from_millis(began.saturating_add(elapsed));
            time(earliest).zip(time(latest))
        };
        // After the startup period, silent nodes may be ignored. Otherwise there might never be enough readings,
        // because a cluster can have a majority of its voters while most of its nodes are down.
        let may_ignore_silent = if self.node.cluster.is_edge() {
            now >= Instant::ZERO.after(EDGE_STARTUP_PERIOD)
        } else {
            now >= Instant::ZERO.after(STARTUP_PERIOD) && self.node.can_propose()
        };
        bounds(false).or_else(|| may_ignore_silent.then(|| bounds(true))?)
    }

    /// Returns true if a live node has yet to report its time.
    pub fn awaits_clock(&self) -> bool {
        let known = self.clocks.known.lock();
        let is_awaited = |node| !known.votes.has_reading(node) && !self.node.cluster.is_down(node);
        known.asked.iter().copied().any(is_awaited)
    }

    /// Reads the local clock, warns if it has jumped, and selects the nodes to query.
    pub fn sample_clock(&self) {
        // Take the next nodes in id order, wrapping around, so that each node queries a different set.
        let mut asked = self.node.other_hubs();
        let me = self.node.id();
        asked.order_by(|a, b| (*a < me).cmp(&(*b < me)));
        asked.truncate(QUERIED_NODES_MAX);
        let mut known = self.clocks.known.lock();
        known.votes.keep(&asked);
        known.answered.retain(|id, _| asked.contains(id));
        known.asked = asked;
        let wall = self.node.clock.wall();
        let now = self.node.now();
        known.jumps.record(wall.as_millis() - millis(now), now);
        let set = known.votes.record_local(wall, now);
        if set.abs() >= SKEW_MIN_MS {
            let by = Duration::from_millis(set.unsigned_abs());
            let way = if set > 0 { "forward" } else { "back" };
            tracing::warn!(
                seconds = by.as_secs_f64(),
                "the clock of this machine was set {way} while the node runs; messages are kept as long as they would have been"
            );
        }
    }

    /// Queries the other clocks and updates the local correction. Returns whether all live nodes responded.
    async fn compare_clocks(&self) -> bool {
        self.sample_clock();
        let asked = self.clocks.known.lock().asked.clone();
        let up = asked
            .iter()
            .filter(|node| !self.node.cluster.is_down(**node) && self.is_query_due(**node));
        let answered = join_all(up.map(|node| self.query_time(*node))).await;
        let wall = self.node.clock.wall();
        let now = self.node.now();
        self.node.correct_clock(self.clocks.correction(wall, now));
        self.log_skew();
        answered.into_iter().all(|it| it)
    }

    fn is_query_due(&self, node: NodeId) -> bool {
        let answered = self.clocks.known.lock().answered.get(&node).copied();
        !self.node.cluster.is_edge()
            || answered.is_none_or(|at| self.node.now().since(at) >= EDGE_INTERVAL)
    }

    async fn query_time(&self, node: NodeId) -> bool {
        let asked = self.node.now();
        let Some(time) = rpc::time(&self.remote, node).await else {
            return false;
        };
        let now = self.node.now();
        let mut known = self.clocks.known.lock();
        known.votes.record_remote(node, time, asked, now);
        known.answered.insert(node, now);
        true
    }

    fn log_skew(&self) {
        let off = self.clocks.off(self.node.id());
        let ahead = off.get(&self.node.id()).copied().unwrap_or_default();
        let logged_skew = std::mem::replace(&mut self.clocks.known.lock().logged_skew, ahead);
        let by = Duration::from_millis(ahead.unsigned_abs());

        match (logged_skew, ahead) {
            (0, 0) => {}
            (_, 0) => tracing::info!(
                "the clock of this machine agrees with those of the other nodes again"
            ),
            // Do not warn again unless the skew has doubled or changed its sign: small changes come from drift or
            // latency.
            (logged_skew, ahead)
                if logged_skew.signum() == ahead.signum()
                    && logged_skew.abs() > ahead.abs() / 2 =>
            {
                self.clocks.known.lock().logged_skew = logged_skew;
            }
            (_, 1..) => tracing::warn!(
                seconds = by.as_secs_f64(),
                "the clock of this machine is ahead of those of the other nodes; set it, for example with NTP"
            ),
            (_, _) => tracing::warn!(
                seconds = by.as_secs_f64(),
                "the clock of this machine is behind those of the other nodes; set it, for example with NTP"
            ),
        }
    }
}
