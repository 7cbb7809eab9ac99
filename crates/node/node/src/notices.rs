//! Logs each change in cluster health once: a node goes down or returns, or the Raft majority is lost or regained.

use std::sync::Arc;
use std::time::Duration;

use model::{Instant, NodeId};
use node_net::cluster::{ClusterHealth, NodeCluster};
use sorted::SortedSet;
use tokio::time::sleep;

use crate::majority;

/// The log target, chosen so that `--log-level node::cluster=…` selects these lines.
const TARGET: &str = "node::cluster::notices";
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Time for which a lost or regained majority must persist before it is logged. This hides ordinary elections.
const DEBOUNCE: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, PartialEq, Eq)]
enum HealthNotice {
    Down(NodeId),
    Back(NodeId),
    MajorityLost(Vec<NodeId>),
    MajorityBack,
}

#[derive(Debug, Default)]
struct HealthLog {
    down: SortedSet<NodeId>,
    is_majority_lost: bool,
    /// The time since which the observed majority has differed from `is_majority_lost`.
    differs_since: Option<Instant>,
}

pub(crate) async fn run(cluster: Arc<NodeCluster>) {
    let mut notices = HealthLog::default();
    let begun = tokio::time::Instant::now();
    loop {
        if let Some(health) = cluster.health() {
            let now = Instant::ZERO.after(begun.elapsed());
            notices
                .observe(now, health)
                .iter()
                .for_each(HealthNotice::log);
        }
        sleep(POLL_INTERVAL).await;
    }
}

impl HealthLog {
    fn observe(&mut self, now: Instant, health: ClusterHealth) -> Vec<HealthNotice> {
        // Forget removed nodes, so that they are not reported as back.
        self.down.retain(|node| health.nodes.contains(node));
        let down = health.down.difference(&self.down).copied();
        let back = self.down.difference(&health.down).copied();
        let mut notices: Vec<HealthNotice> = down.map(HealthNotice::Down).collect();
        notices.extend(back.map(HealthNotice::Back));
        self.down = health.down;

        if health.majority_lost.is_some() == self.is_majority_lost {
            self.differs_since = None;
        } else if now.since(*self.differs_since.get_or_insert(now)) >= DEBOUNCE {
            self.differs_since = None;
            self.is_majority_lost = !self.is_majority_lost;
            notices.push(match health.majority_lost {
                Some(silent) => HealthNotice::MajorityLost(silent),
                None => HealthNotice::MajorityBack,
            });
        }
        notices
    }
}

impl HealthNotice {
    fn log(&self) {
        match self {
            Self::Down(node) => tracing::warn!(target: TARGET, "node {node} is down"),
            Self::Back(node) => tracing::info!(target: TARGET, "node {node} is back"),
            Self::MajorityLost(silent) => {
                tracing::warn!(target: TARGET, "{}", majority::lost(silent));
            }
            Self::MajorityBack => {
                tracing::info!(target: TARGET, "a majority of the voters answers again");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(ids: &[u16]) -> SortedSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    /// Time in milliseconds, all nodes, down nodes, majority lost, expected notices.
    type Observation<'a> = (u64, &'a [u16], &'a [u16], bool, Vec<HealthNotice>);

    #[test]
    fn each_change_of_cluster_health_is_logged_once() {
        let mut notices = HealthLog::default();
        let one = NodeId(1);
        let two = NodeId(2);
        let observations: [Observation<'_>; 10] = [
            (0, &[0, 1, 2], &[], false, vec![]),
            (500, &[0, 1, 2], &[1], false, vec![HealthNotice::Down(one)]),
            (1000, &[0, 1, 2], &[1], false, vec![]),
            (
                1500,
                &[0, 1, 2],
                &[1, 2],
                true,
                vec![HealthNotice::Down(two)],
            ),
            (3000, &[0, 1, 2], &[1, 2], true, vec![]),
            (
                3500,
                &[0, 1, 2],
                &[1, 2],
                true,
                vec![HealthNotice::MajorityLost(vec![one, two])],
            ),
            (9000, &[0, 1, 2], &[1, 2], true, vec![]),
            (9500, &[0, 1, 2], &[1], false, vec![HealthNotice::Back(two)]),
            (
                11_500,
                &[0, 1, 2],
                &[1],
                false,
                vec![HealthNotice::MajorityBack],
            ),
            (12_000, &[0, 2], &[], false, vec![]),
        ];
        for (millis, nodes, down, is_lost, expected) in observations {
            let health = ClusterHealth {
                nodes: ids(nodes),
                down: ids(down),
                majority_lost: is_lost.then(|| ids(down).into_iter().collect()),
            };
            let now = Instant::ZERO.after(Duration::from_millis(millis));
            assert_eq!(notices.observe(now, health), expected, "after {millis} ms");
        }
    }
}
