//! Tells the cluster which copies of what this node leads are in sync. Lets the home of a partition lead it again once it has
//! everything, and another copy if this node can store nothing. While a home is away, the others share what it led.

mod deputies;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use catalog::{Catalog, Command, NodeState, PartitionChange, PartitionState};
use model::{NodeId, PartitionId, TopicId};
use seglog::Health;
use tokio::time::sleep;

use self::deputies::Deputies;
use super::Replication;
use crate::replica::Replica;
use crate::revision::News;
use crate::topics::placement::CHANGED_AT_ONCE;

/// How often to check.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);
/// The least time between two looks for each partition: twenty times what a look at it takes.
const LOOK_INTERVAL_PER_PARTITION: Duration = Duration::from_micros(5);
/// A follower that has not asked for this long, and the time of a message on top, is looked after.
const SILENCE: Duration = Duration::from_millis(300);

/// What is to be done for the copies of what this node leads.
#[derive(Debug, Default)]
struct Due {
    /// Followers that should have asked for more by now.
    silent: BTreeSet<NodeId>,
    /// Partitions with another ISR than the cluster knows.
    in_sync: Vec<(Arc<Replica>, PartitionChange)>,
    /// Partitions that other nodes are to lead.
    leaving: Vec<(Arc<Replica>, PartitionChange)>,
    /// Whether they leave because this node can store nothing.
    must_leave: bool,
    /// Partitions that were looked at.
    partitions: u32,
}

impl Replication {
    /// Runs until it is stopped.
    pub(crate) async fn watch_followers(self: Arc<Self>, mut stopped: News) {
        let mut pause = Duration::ZERO;
        while stopped.unless_changed(sleep(pause)).await.is_some() {
            pause = LOOK_INTERVAL;
            if self.node.is_leaving() {
                continue;
            }
            let due = self.due_for_copies();
            pause = pause.max(LOOK_INTERVAL_PER_PARTITION * due.partitions);
            for node in due.silent {
                self.watchdog.check_alive(node).await;
            }
            tokio::select! {
                biased;
                () = stopped.changed() => return,
                () = self.tell_who_is_in_sync(&due.in_sync) => {}
            }
            // Goes on to the end: partitions that take nothing must not stay so.
            self.let_others_lead(due.leaving, due.must_leave).await;
        }
    }

    fn due_for_copies(&self) -> Due {
        let (now, catalog) = (self.node.now(), self.node.catalog());
        let silence = SILENCE + self.node.farthest();
        let mut due = Due {
            must_leave: self.node.health() != Health::Ok,
            ..Due::default()
        };
        let mut deputies = Deputies::default();
        let is_fenced = |node| catalog.node(node).is_none_or(|node| node.fenced);
        for (_, replica, agreed) in self.led_copies() {
            due.partitions += 1;
            let me = Some(self.node.id());
            if due.must_leave
                && let Some(next) = deputies.leader(&catalog, replica.id, &agreed, me)
            {
                let others = agreed.isr.iter().filter(|node| **node != self.node.id());
                let change = change(&replica, &agreed, others.copied().collect(), Some(next));
                due.leaving.push((replica, change));
                continue;
            }
            due.silent.extend(replica.silent_followers(now, silence));
            if catalog
                .partition(replica.id)
                .is_none_or(|it| it.epoch != agreed.epoch)
            {
                // The catalog would skip a change that is based on this state.
                continue;
            }
            if let Some(isr) = replica.next_isr(now, is_fenced) {
                let change = change(&replica, &agreed, isr, agreed.leader);
                due.in_sync.push((replica, change));
            } else if let Some(next) = self.next_leader(&catalog, &mut deputies, &replica, &agreed)
            {
                let change = change(&replica, &agreed, agreed.isr.clone(), Some(next));
                due.leaving.push((replica, change));
            }
        }
        due
    }

    async fn tell_who_is_in_sync(&self, requests: &[(Arc<Replica>, PartitionChange)]) {
        for requests in requests.chunks(CHANGED_AT_ONCE) {
            let changes = requests.iter().map(|(_, change)| change.clone()).collect();
            let command = Command::ChangePartitions { changes };
            let outcome = self.node.cluster.propose(command).await;
            let catalog = self.node.catalog();
            for (replica, change) in requests {
                let epoch = catalog.partition(replica.id).map(|state| state.epoch);
                if outcome.is_err() {
                    replica.isr_request_unanswered();
                } else if epoch == Some(change.expected_epoch) {
                    // The catalog skips a change that adds a node which was fenced meanwhile.
                    replica.isr_request_rejected();
                }
            }
        }
    }

    /// The node that is to lead instead of this one: at once if this node is to lose its copy, otherwise once the copies
    /// have been steady for a while.
    fn next_leader(
        &self,
        catalog: &Catalog,
        deputies: &mut Deputies,
        replica: &Replica,
        agreed: &PartitionState,
    ) -> Option<NodeId> {
        let me = self.node.id();
        if agreed.home() == Some(me) || !replica.serves() {
            return None;
        }
        let next = deputies.leader(catalog, replica.id, agreed, None);
        let next = next.filter(|next| *next != me)?;
        let place = agreed.replicas.iter().position(|node| *node == me);
        let is_surplus =
            place.is_none_or(|place| place >= self.topics.wanted_copies(replica.id.topic));
        let is_draining = catalog
            .node(me)
            .is_some_and(|node| node.state == NodeState::Draining);
        let patience = match is_surplus || is_draining {
            true => Duration::ZERO,
            false => self.node.options.home_patience,
        };
        (replica.steady_for(self.node.now()) >= patience).then_some(next)
    }

    async fn let_others_lead(&self, leaving: Vec<(Arc<Replica>, PartitionChange)>, must: bool) {
        let leaving = leaving.into_iter().take(CHANGED_AT_ONCE);
        let (partitions, changes): (Vec<_>, Vec<_>) = leaving.unzip();
        if !partitions.is_empty() {
            // One that is not ready does not keep the others here.
            let command = |ready: &BTreeSet<PartitionId>| {
                let is_ready = |change: &PartitionChange| must || ready.contains(&change.partition);
                let changes: Vec<_> = changes.into_iter().filter(is_ready).collect();
                (!changes.is_empty()).then_some(Command::ChangePartitions { changes })
            };
            self.hand_over(&partitions, command).await;
        }
    }

    /// The partitions with several copies that this node leads.
    pub(crate) fn led_copies(
        &self,
    ) -> impl Iterator<Item = (TopicId, Arc<Replica>, Arc<PartitionState>)> {
        let me = self.node.id();
        let topics = self.topics.led().into_iter();
        topics.flat_map(move |topic| {
            let partitions = topic.partitions.iter().filter_map(|partition| {
                let agreed = partition.agreed();
                let is_mine = agreed.is_led_by(me) && agreed.replicas.len() > 1;
                let partition = partition.replica().filter(|_| is_mine)?;
                Some((topic.id, partition, agreed))
            });
            partitions.collect::<Vec<_>>()
        })
    }
}

fn change(
    replica: &Replica,
    agreed: &PartitionState,
    isr: Vec<NodeId>,
    leader: Option<NodeId>,
) -> PartitionChange {
    PartitionChange {
        partition: replica.id,
        expected_epoch: agreed.epoch,
        replicas: agreed.replicas.clone(),
        isr,
        leader,
    }
}
