//! What time it is in the cluster. Nodes tell each other what their clocks say, so that a wrong one is noticed, is named,
//! and deletes nothing; see [`Votes`].

mod votes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use model::{Instant, NodeId, Timestamp};
use parking_lot::Mutex;
use tokio::time::sleep;

pub(crate) use self::votes::Range;
use self::votes::{Votes, millis};
use super::Watchdog;
use crate::remote::version::VERSION_OF_CLOCKS;
use crate::revision::RevisionWatcher;

/// How often the clocks are compared.
const COMPARE_INTERVAL: Duration = Duration::from_secs(5);
/// The same after a start, until all that are up have answered.
const FIRST_INTERVAL: Duration = Duration::from_millis(500);
const FIRST_TIME: Duration = Duration::from_secs(60);
/// The most other nodes that are asked: enough to know which clock is right, however large the cluster is.
const ASKED_MAX: usize = 8;
/// A clock that is further from the others than this is wrong.
const OFF_MIN_MS: i64 = 1_000;

/// The clocks of this node and of others.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    votes: Votes,
    /// Those of the others that are asked.
    asked: Vec<NodeId>,
    /// Nodes that are known to understand the question.
    understand: BTreeSet<NodeId>,
    /// What the log has last said of this node's clock, in milliseconds ahead.
    told: i64,
}

impl Clocks {
    /// When this run of the node began, as far as the clocks agree. At that time the monotonic one was 0.
    pub(crate) fn began(&self) -> Range {
        let known = self.known.lock();
        known.votes.began(&known.asked)
    }

    /// The latest that it can be now; `None` if that is not known.
    pub(crate) fn latest(&self, now: Instant) -> Option<Timestamp> {
        let began = self.began().latest?;
        Some(began.after(now.since(Instant::ZERO)))
    }

    /// By how many milliseconds the clock of this machine has to be corrected.
    fn correction(&self, wall: Timestamp, now: Instant) -> i64 {
        let began = wall.as_millis().saturating_sub(millis(now));
        let Range { earliest, latest } = self.began();
        let late = earliest.map_or(0, |it| it.as_millis().saturating_sub(began));
        let early = latest.map_or(0, |it| it.as_millis().saturating_sub(began));
        match (late, early) {
            (late, _) if late >= OFF_MIN_MS => late,
            (_, early) if early <= -OFF_MIN_MS => early,
            _ => 0,
        }
    }

    /// By how many milliseconds the clock of this node is ahead of the others.
    pub(crate) fn ahead(&self, me: NodeId) -> i64 {
        let ahead = self.known.lock().votes.ahead(me);
        ahead.get(&me).copied().unwrap_or_default()
    }

    /// Nodes whose clocks are wrong, and by how many milliseconds they are ahead of the others.
    pub(crate) fn off(&self, me: NodeId) -> BTreeMap<NodeId, i64> {
        let mut ahead = self.known.lock().votes.ahead(me);
        ahead.retain(|_, ahead| ahead.abs() >= OFF_MIN_MS);
        ahead
    }
}

impl Watchdog {
    /// Compares the clocks until it is stopped.
    pub(crate) async fn watch_clocks(self: Arc<Self>, mut stopped: RevisionWatcher) {
        loop {
            let compared = async {
                let have_all_answered = self.compare_clocks().await;
                // Some may be of an earlier release, and never will.
                let is_new = self.node.now() < Instant::ZERO.after(FIRST_TIME);
                let pause = match is_new && !have_all_answered {
                    true => FIRST_INTERVAL,
                    false => COMPARE_INTERVAL,
                };
                sleep(pause).await;
            };
            tokio::select! {
                biased;
                () = stopped.changed() => return,
                () = compared => {}
            }
        }
    }

    /// Looks at this node's clock, and notes who else is to be asked.
    pub(crate) fn look_at_clock(&self) {
        // The nodes after this one, then from the first on: each node asks another set.
        let mut asked = self.node.others();
        asked.sort_by_key(|id| *id < self.node.id());
        asked.truncate(ASKED_MAX);
        let mut known = self.clocks.known.lock();
        known.votes.keep(&asked);
        known.understand.retain(|id| asked.contains(id));
        known.asked = asked;
        let set = known.votes.look(self.node.clock.wall(), self.node.now());
        if set.abs() >= OFF_MIN_MS {
            let by = Duration::from_millis(set.unsigned_abs());
            let way = if set > 0 { "forward" } else { "back" };
            tracing::warn!(
                seconds = by.as_secs_f64(),
                "the clock of this machine was set {way} while the node runs; messages are kept as long as they would have been"
            );
        }
    }

    /// Whether all nodes that are up have answered.
    async fn compare_clocks(&self) -> bool {
        self.look_at_clock();
        let asked = self.clocks.known.lock().asked.clone();
        let up = asked
            .iter()
            .filter(|node| !self.node.cluster.is_down(**node));
        let answered = join_all(up.map(|node| self.ask_for_time(*node))).await;
        let correction = self
            .clocks
            .correction(self.node.clock.wall(), self.node.now());
        self.node.correct_clock(correction);
        self.tell_of_clock();
        answered.into_iter().all(|it| it)
    }

    async fn ask_for_time(&self, node: NodeId) -> bool {
        if !self.clocks.known.lock().understand.contains(&node) {
            let understands = self.remote.understands(node, VERSION_OF_CLOCKS).await;
            if understands.is_err() {
                return false;
            }
            self.clocks.known.lock().understand.insert(node);
        }
        let asked = self.node.now();
        let Some(time) = self.remote.time(node).await else {
            return false;
        };
        let now = self.node.now();
        self.clocks.known.lock().votes.hear(node, time, asked, now);
        true
    }

    /// Says in the log that this node's clock is wrong, once, and that it is right again.
    fn tell_of_clock(&self) {
        let off = self.clocks.off(self.node.id());
        let ahead = off.get(&self.node.id()).copied().unwrap_or_default();
        let told = std::mem::replace(&mut self.clocks.known.lock().told, ahead);
        let by = Duration::from_millis(ahead.unsigned_abs());
        match (told, ahead) {
            (0, 0) => {}
            (_, 0) => tracing::info!(
                "the clock of this machine agrees with those of the other nodes again"
            ),
            // It drifts, or the answers took longer.
            (told, ahead) if told.signum() == ahead.signum() && told.abs() > ahead.abs() / 2 => {
                self.clocks.known.lock().told = told;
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
