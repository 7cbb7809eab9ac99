//! Simulates a gossip topic. Every node must accept batches throughout the faults, even if it boots while isolated, and
//! readers switch between nodes. After faults stop, all nodes must converge. Then disks are replaced.
//!
//! The scenario `edge` adds an edge node, which must pass the same checks as the hubs.

mod away;
mod clients;
mod converge;
mod full_disks;
mod reader;
mod replacing;
mod restart;
mod values;

use std::time::Duration;

use simcluster::Machine;
use tokio::task::JoinHandle;

use super::check::HARNESS;
use super::publishers::Topic;
use super::world::World;
use super::{Scenario, segmented, simulate};
use crate::Violation;
use crate::check::ensure;
use crate::trace::Trace;

const FAULT_PHASE: Duration = Duration::from_secs(30);
/// Time allowed for a node to boot and accept the subscription.
const SUBSCRIBED_WITHIN: Duration = Duration::from_secs(10);
/// Duration of publishing after the last fault.
const SETTLE_TIME: Duration = Duration::from_secs(2);

pub(crate) fn restart_with_unsent_batch(seed: u64) -> Result<(), Violation> {
    let (result, _) = simulate(seed, Trace::OFF, Scenario::Gossip, restart::live);
    result.map(drop)
}

pub(super) async fn live(world: &World) -> Result<(), Violation> {
    let topic = world.start_gossip_cluster().await?;
    let values = world.create_values().await?;
    let mut readers: Vec<_> = (0..3)
        .map(|_| tokio::spawn(world.clone().follow(topic.clone())))
        .collect();
    if world.lock().edge().is_some() {
        readers.push(tokio::spawn(world.clone().read_while_away(topic.clone())));
    }
    readers.extend(world.value_readers(&values));
    let mut publishers = world.publishers(&topic);
    publishers.extend(world.value_publishers(&values));
    if world.chance(40) {
        let until = world.now().after(FAULT_PHASE);
        drop(tokio::spawn(world.clone().fill_disks(until)));
    }
    world.storm(FAULT_PHASE).await?;
    world.heal();
    world.pass(SETTLE_TIME).await?;
    publishers.iter().for_each(JoinHandle::abort);
    world.converge().await?;
    world.read_everywhere(&topic).await?;
    world.check_values(&values).await?;

    let machine = world.below(world.machine_count() as u64) as Machine;
    world.restart_on_empty_disk(machine, None).await?;
    let publishers = world.publishers(&topic);
    world.pass(SETTLE_TIME).await?;
    publishers.iter().for_each(JoinHandle::abort);
    world.converge().await?;
    world.read_everywhere(&topic).await?;
    world.check_values(&values).await?;

    world.replace_disks_in_turn(&topic).await?;
    world.converge().await?;
    world.read_everywhere(&topic).await?;
    readers.iter().for_each(JoinHandle::abort);

    // The last phase loses messages on purpose. Skip it if there is an edge node, which would still have them.
    if world.lock().edge().is_none() && world.chance(50) {
        world.replace_disks_in_haste(&topic).await?;
    }
    Ok(())
}

impl World {
    /// Starts all nodes, and creates a gossip topic that each of them stores.
    async fn start_gossip_cluster(&self) -> Result<Topic, Violation> {
        self.start_cluster(self.machine_count());
        let topic = self.create_topic(segmented(self.new_topic("t", 1))).await?;
        self.lock().witness.origins.watch(topic.id);
        self.subscribe_all_nodes(&topic).await?;
        Ok(topic)
    }

    /// Subscribes every node to the topic, including nodes that are not assigned replicas.
    async fn subscribe_all_nodes(&self, topic: &Topic) -> Result<(), Violation> {
        let topics = std::slice::from_ref(&topic.name);
        for machine in 0..self.machine_count() {
            let until = self.now().after(SUBSCRIBED_WITHIN);
            loop {
                if let Some((_, broker)) = self.broker_on(machine)
                    && broker.subscribe_node(topics, None, true).await.is_ok()
                {
                    break;
                }
                ensure(self.now() < until, HARNESS, || {
                    format!("machine {machine} cannot subscribe")
                })?;
                self.pass(Duration::from_millis(50)).await?;
            }
        }
        Ok(())
    }

    fn publishers(&self, topic: &Topic) -> Vec<JoinHandle<()>> {
        let machines = 0..self.machine_count();
        machines
            .flat_map(|it| self.publishers_at(topic, it))
            .collect()
    }

    /// Spawns two publishers: one with retries and one without.
    fn publishers_at(&self, topic: &Topic, machine: Machine) -> [JoinHandle<()>; 2] {
        let surely = self.clone().publish_with_retries(topic.clone(), machine);
        let once = self.clone().publish_once(topic.clone(), machine);
        [tokio::spawn(surely), tokio::spawn(once)]
    }
}
