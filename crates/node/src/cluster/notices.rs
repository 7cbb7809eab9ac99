//! Says in the log, once each, what an operator must know of the cluster: which nodes are down, and whether there is a
//! majority of the voters.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use model::{Instant, NodeId};
use tokio::time::sleep;

use super::NodeCluster;
use crate::majority;

/// Between two looks.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// How long there must be no majority, or one again, before that is said: an election is no news.
const STEADY: Duration = Duration::from_secs(2);

/// What is wrong with the cluster, as one node sees it.
#[derive(Debug, Clone, Default)]
pub(super) struct Troubles {
    /// The nodes that there are.
    pub nodes: BTreeSet<NodeId>,
    /// Those of them that are down.
    pub down: BTreeSet<NodeId>,
    /// The silent voters, when no majority answers.
    pub majority_lost: Option<Vec<NodeId>>,
}

/// Something that is said once.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Notice {
    Down(NodeId),
    Back(NodeId),
    MajorityLost(Vec<NodeId>),
    MajorityBack,
}

/// What was said.
#[derive(Debug, Default)]
struct Notices {
    down: BTreeSet<NodeId>,
    is_majority_lost: bool,
    /// Since when that has not been true.
    otherwise_since: Option<Instant>,
}

/// Looks for as long as the node runs.
pub(crate) async fn run(cluster: Arc<NodeCluster>) {
    let mut notices = Notices::default();
    let begun = tokio::time::Instant::now();
    loop {
        if let Some(troubles) = cluster.troubles() {
            let now = Instant::ZERO.after(begun.elapsed());
            notices.look(now, troubles).iter().for_each(Notice::log);
        }
        sleep(LOOK_INTERVAL).await;
    }
}

impl Notices {
    fn look(&mut self, now: Instant, troubles: Troubles) -> Vec<Notice> {
        // A node that was removed is not back.
        self.down.retain(|node| troubles.nodes.contains(node));
        let down = troubles.down.difference(&self.down).copied();
        let back = self.down.difference(&troubles.down).copied();
        let mut notices: Vec<Notice> = down.map(Notice::Down).collect();
        notices.extend(back.map(Notice::Back));
        self.down = troubles.down;

        if troubles.majority_lost.is_some() == self.is_majority_lost {
            self.otherwise_since = None;
        } else if now.since(*self.otherwise_since.get_or_insert(now)) >= STEADY {
            self.otherwise_since = None;
            self.is_majority_lost = !self.is_majority_lost;
            notices.push(match troubles.majority_lost {
                Some(silent) => Notice::MajorityLost(silent),
                None => Notice::MajorityBack,
            });
        }
        notices
    }
}

impl Notice {
    fn log(&self) {
        match self {
            Self::Down(node) => tracing::warn!("node {node} is down"),
            Self::Back(node) => tracing::info!("node {node} is back"),
            Self::MajorityLost(silent) => tracing::warn!("{}", majority::lost(silent)),
            Self::MajorityBack => tracing::info!("a majority of the voters answers again"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(ids: &[u16]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    /// Milliseconds, nodes, those that are down, whether there is no majority; what is said.
    type Look<'a> = (u64, &'a [u16], &'a [u16], bool, Vec<Notice>);

    #[test]
    fn everything_is_said_once() {
        let mut notices = Notices::default();
        let (one, two) = (NodeId(1), NodeId(2));
        let looks: [Look<'_>; 10] = [
            (0, &[0, 1, 2], &[], false, vec![]),
            (500, &[0, 1, 2], &[1], false, vec![Notice::Down(one)]),
            (1000, &[0, 1, 2], &[1], false, vec![]),
            (1500, &[0, 1, 2], &[1, 2], true, vec![Notice::Down(two)]),
            (3000, &[0, 1, 2], &[1, 2], true, vec![]),
            (
                3500,
                &[0, 1, 2],
                &[1, 2],
                true,
                vec![Notice::MajorityLost(vec![one, two])],
            ),
            (9000, &[0, 1, 2], &[1, 2], true, vec![]),
            (9500, &[0, 1, 2], &[1], false, vec![Notice::Back(two)]),
            (11_500, &[0, 1, 2], &[1], false, vec![Notice::MajorityBack]),
            (12_000, &[0, 2], &[], false, vec![]),
        ];
        for (millis, nodes, down, is_lost, said) in looks {
            let troubles = Troubles {
                nodes: ids(nodes),
                down: ids(down),
                majority_lost: is_lost.then(|| ids(down).into_iter().collect()),
            };
            let now = Instant::ZERO.after(Duration::from_millis(millis));
            assert_eq!(notices.look(now, troubles), said, "after {millis} ms");
        }
    }
}
