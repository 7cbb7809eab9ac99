//! Simulates a gossip topic. Every node must accept batches throughout the faults, even if it boots while isolated, and
//! readers switch between nodes. After faults stop, all nodes must converge.

mod clients;
mod converge;
mod restart;

use std::time::Duration;

use broker::{NewTopic, TopicSettings};
use model::Mode;
use tokio::task::JoinHandle;

use super::check::HARNESS;
use super::publishers::Topic;
use super::world::World;
use super::{Report, Scenario, format_trace, simulate};
use crate::Violation;
use crate::check::ensure;

const FAULT_PHASE: Duration = Duration::from_secs(30);
/// Time allowed for a node to boot and accept the subscription.
const SUBSCRIBED_WITHIN: Duration = Duration::from_secs(10);
/// Duration of publishing after the last fault.
const SETTLE_TIME: Duration = Duration::from_secs(2);

pub fn run(seed: u64) -> Result<Report, Violation> {
    simulate(seed, false, Scenario::Gossip, live).0
}

pub fn trace(seed: u64) -> String {
    format_trace(simulate(seed, true, Scenario::Gossip, live))
}

pub(crate) fn restart_with_unsent_batch(seed: u64) -> Result<(), Violation> {
    simulate(seed, false, Scenario::Gossip, restart::live)
        .0
        .map(drop)
}

async fn live(world: &World) -> Result<(), Violation> {
    let topic = world.start_gossip_cluster().await?;
    let readers: Vec<_> = (0..3)
        .map(|_| tokio::spawn(world.clone().follow(topic.clone())))
        .collect();
    let publishers = world.publishers(&topic);
    world.storm(FAULT_PHASE).await?;
    world.heal();
    world.pass(SETTLE_TIME).await?;
    publishers.iter().for_each(JoinHandle::abort);
    world.converge().await?;
    world.read_everywhere(&topic).await?;
    world.empty_a_disk().await?;
    let publishers = world.publishers(&topic);
    world.pass(SETTLE_TIME).await?;
    publishers.iter().for_each(JoinHandle::abort);
    world.converge().await?;
    world.read_everywhere(&topic).await?;
    readers.iter().for_each(JoinHandle::abort);
    Ok(())
}

impl World {
    /// Starts all nodes, and creates a gossip topic that each of them stores.
    async fn start_gossip_cluster(&self) -> Result<Topic, Violation> {
        drop(tokio::spawn(self.clone().run_controller()));
        let machines = self.lock().machines.len();
        (0..machines).for_each(|machine| self.start(machine));
        let name = "t".parse();
        let new = NewTopic {
            mode: Mode::Gossip,
            settings: TopicSettings {
                segment_bytes: Some(64 * 1024),
                ..TopicSettings::default()
            },
            ..NewTopic::named(name.map_err(|error| Violation::new(HARNESS, error))?)
        };
        let topic = self.make(new).await?;
        self.lock().witness.origins.watch(topic.id);
        self.subscribe_all_nodes(&topic).await?;
        Ok(topic)
    }

    /// Subscribes every node to the topic, including nodes that are not assigned replicas.
    async fn subscribe_all_nodes(&self, topic: &Topic) -> Result<(), Violation> {
        let machines = self.lock().machines.len();
        for machine in 0..machines {
            let until = self.now().after(SUBSCRIBED_WITHIN);
            loop {
                let process = self.lock().machines[machine].process.clone();
                let broker = process.and_then(|process| process.broker);
                let is_subscribed = match broker {
                    Some(broker) => broker
                        .subscribe_node(std::slice::from_ref(&topic.name), None, true)
                        .await
                        .is_ok(),
                    None => false,
                };
                if is_subscribed {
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

    /// Spawns two publishers per node: one with retries and one without.
    fn publishers(&self, topic: &Topic) -> Vec<JoinHandle<()>> {
        let machines = self.lock().machines.len();
        let publishers = (0..machines).flat_map(|machine| {
            let surely = self.clone().publish_with_retries(topic.clone(), machine);
            let once = self.clone().publish_once(topic.clone(), machine);
            [tokio::spawn(surely), tokio::spawn(once)]
        });
        publishers.collect()
    }
}
