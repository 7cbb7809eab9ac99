//! Lets the controller replace a leader whose disk hangs.
//!
//! Such a leader normally transfers its partitions itself. After a Raft election it cannot do so, because Raft on that
//! node then waits for the hanging disk.

use std::time::Duration;

use broker_topics::placement::CHANGES_PER_COMMAND_MAX;
use catalog::{Catalog, PartitionChange};
use model::{Instant, Mode, NodeId, PartitionId, PartitionIndex};
use sorted::SortedSet;

use super::change;
use super::interim_leaders::InterimLeaderRanks;
use crate::Replication;

/// The interval between checks. A node is replaced only if it is slow in two consecutive checks, so it has this long to
/// give up its leaderships voluntarily.
const CHECK_INTERVAL: Duration = Duration::from_millis(750);

/// The nodes that were too slow to lead at the last check.
#[derive(Debug, Default)]
pub(super) struct SlowLeaders {
    checked: Instant,
    nodes: SortedSet<NodeId>,
}

impl Replication {
    pub(super) async fn replace_slow_leaders(&self, last: &mut SlowLeaders) {
        let now = self.node.now();
        if now.since(last.checked) < CHECK_INTERVAL {
            return;
        }
        let watchdog = &self.watchdog;
        let is_slow = |id: &NodeId| watchdog.has_slow_disk(*id) && watchdog.can_be_relieved(*id);
        let nodes: SortedSet<NodeId> = self.node.others().into_iter().filter(is_slow).collect();
        let overdue = &nodes & &last.nodes;
        *last = SlowLeaders {
            checked: now,
            nodes,
        };
        if overdue.is_empty() || !self.node.is_controller() {
            return;
        }
        let changes = transfers(&self.node.catalog(), &overdue);
        if let Err(error) = self.propose_changes(changes).await {
            tracing::debug!(%error, "could not replace a leader with a slow disk");
        }
    }
}

/// Returns transfers for the partitions that `slow` nodes lead and that have an in-sync replica on another node. Returns at
/// most as many as fit in one command.
fn transfers(catalog: &Catalog, slow: &SortedSet<NodeId>) -> Vec<PartitionChange> {
    let mut interim_leaders = InterimLeaderRanks::default();
    let mut changes = Vec::new();
    for topic in catalog.topics().filter(|it| it.mode == Mode::Leader) {
        for (index, state) in (0..).map(PartitionIndex).zip(&topic.partitions) {
            let partition = PartitionId {
                topic: topic.id,
                index,
            };
            if let Some(leader) = state.leader.filter(|it| slow.contains(it))
                && let Some(next) =
                    interim_leaders.leader(catalog, partition, state, &|it| slow.contains(&it))
                && changes.len() < CHANGES_PER_COMMAND_MAX
            {
                let isr = state.isr.iter().copied().filter(|it| *it != leader);
                changes.push(change(partition, state, isr.collect(), Some(next)));
            }
        }
    }
    changes
}
