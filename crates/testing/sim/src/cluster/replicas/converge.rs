//! Checks that replicas converge after faults stop.

use std::time::Duration;

use broker::ReadStart;
use model::{Offset, PartitionId};
use simcluster::machine_of;
use sorted::SortedMap;

use super::check::{L1, V4, V5};
use super::publishers::Topic;
use super::world::{State, World};
use crate::check::{Violation, ensure};

const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(40);
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

impl World {
    /// Heals all faults, then waits until every replica is in sync and publishers make progress.
    pub(super) async fn converge_replicas(&self, topic: &Topic) -> Result<(), Violation> {
        self.heal();
        let acknowledged = self.lock().history.acknowledged;
        let until = self.now().after(CONVERGENCE_TIMEOUT);
        loop {
            self.pass(CHECK_INTERVAL).await?;
            let state = self.lock();
            let unhealthy_reason = state.unhealthy_reason(topic);
            let has_progress = state.history.acknowledged >= acknowledged + 20;
            drop(state);
            match unhealthy_reason {
                None if has_progress => return Ok(()),
                _ if self.now() < until => {}
                None => return Err(Violation::new(V4, "publishers make no progress")),
                Some(why) => return Err(Violation::new(V5, why)),
            }
        }
    }

    /// Reads the topic through random nodes, and checks that no committed record is missing. Stop the clients first.
    pub(super) async fn read_all(&self, topic: &Topic) -> Result<(), Violation> {
        self.wait_until_equal(topic).await?;
        let known: SortedMap<PartitionId, Offset> = {
            let state = self.lock();
            let partitions = state.history.partitions.iter();
            partitions.map(|(id, known)| (*id, known.end())).collect()
        };
        let until = self.now().after(CONVERGENCE_TIMEOUT);
        let mut start = ReadStart::Earliest;
        let mut next = SortedMap::new();
        let mut reached = SortedMap::new();
        loop {
            if let Some(polled) = self.poll(topic, &start).await {
                self.seen(topic, &polled, &mut next)?;
                reached.extend(polled.cursor.positions().iter().copied());
                start = ReadStart::Cursor(polled.cursor);
            }
            self.pass(Duration::from_millis(1)).await?;
            let lacks = known
                .iter()
                .find(|(id, end)| reached.get(&id.index).is_none_or(|at| at < end));
            match lacks {
                None => return Ok(()),
                Some((id, end)) => ensure(self.now() < until, L1, || {
                    format!(
                        "{id} was committed to {end}, and is read to {:?}",
                        reached.get(&id.index)
                    )
                })?,
            }
        }
    }

    async fn wait_until_equal(&self, topic: &Topic) -> Result<(), Violation> {
        let until = self.now().after(CONVERGENCE_TIMEOUT);
        loop {
            self.pass(CHECK_INTERVAL).await?;
            let Some(why) = self.lock().difference(topic) else {
                return Ok(());
            };
            ensure(self.now() < until, V5, || why)?;
        }
    }
}

impl State {
    /// Describes the first node that is not serving or partition that is under-replicated.
    fn unhealthy_reason(&self, topic: &Topic) -> Option<String> {
        let catalog = self.cluster.catalog();
        let left = || self.machines.iter().filter(|machine| !machine.is_removed);
        for machine in left() {
            if self.cluster.broker_on(machine_of(machine.id)).is_none() {
                return Some(format!("node {} does not serve", machine.id));
            }
        }
        let agreed = catalog.topic_by_id(topic.id)?;
        let factor = left().count().min(3);
        for (index, state) in agreed.partitions.iter().enumerate() {
            if state.isr.len() != factor || state.replicas.len() != factor {
                return Some(format!("partition {index}: {state:?}"));
            }
        }
        None
    }

    /// Describes the first difference between replicas. Compares from the highest start offset, because an
    /// unacknowledged deletion may have reached only some replicas.
    fn difference(&self, topic: &Topic) -> Option<String> {
        let catalog = self.cluster.catalog();
        let agreed = catalog.topic_by_id(topic.id)?;
        for (index, state) in (0..).map(model::PartitionIndex).zip(&agreed.partitions) {
            let id = topic.partition(index);
            let copy = |node: &model::NodeId| {
                let contents = self.machines[machine_of(*node)].contents.lock();
                contents.replicas.get(&id).cloned()
            };
            let starts = state.replicas.iter().filter_map(copy).map(|it| it.start);
            let start = starts.max().unwrap_or_default();
            let held = |node: &model::NodeId| {
                let mut copy = copy(node)?;
                Some((copy.end, copy.batches.split_off(&start)))
            };
            let mut replicas = state.replicas.iter();
            let first = replicas.next().and_then(held);
            if let Some(other) = replicas.find(|node| held(node) != first) {
                return Some(format!(
                    "{id}: the replica on node {other} differs; {state:?}"
                ));
            }
        }
        None
    }
}
