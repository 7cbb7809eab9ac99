//! Runs production brokers on one thread in simulated time: publishing, replication, ISR changes, leader epochs,
//! truncation and recovery. The network and disks are simulated. Raft is replaced by one shared catalog that reaches
//! each node with a delay.
//!
//! Each seed injects faults while clients run. Then the faults stop, and all replicas must converge.

mod access;
mod check;
mod commands;
mod contents;
mod converge;
mod edge;
pub(crate) mod gossip;
mod groups;
pub mod histories;
mod history;
mod in_sync;
mod keys;
pub(crate) mod late_writes;
mod machine;
mod mqtt;
mod mqtt_door;
mod new_topics;
mod operator;
mod origins;
mod publishers;
mod queues;
mod readers;
mod retries;
mod scheduled;
mod startup;
mod store;
mod storm;
mod transactions;
mod world;

use std::time::Duration;

use broker::NewTopic;
use model::{Mode, Rng};
use tokio::task::JoinHandle;

use self::check::HARNESS;
use self::publishers::Topic;
use self::world::World;
use super::commands::topic_name;
use super::in_simulated_time;
use crate::Violation;
use crate::trace::Trace;

const FAULT_PHASE: Duration = Duration::from_secs(40);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    pub starts: u64,
    pub acknowledged: u64,
    pub leaders: u64,
    /// Leader changes requested by the operator.
    pub handovers: u64,
    pub removed: u64,
    pub replaced: u64,
    /// Gaps reported to readers for batches whose every copy was on a replaced disk.
    pub gaps: u64,
    pub deletions: u64,
    pub commits: u64,
    /// Topics that a node created on its own for a first message, and later merged into another topic of the same name.
    pub merged: u64,
    /// Commands that were refused because the rights of their client had changed.
    pub stale_guards: u64,
    /// Leases that reached a worker, or messages that reached an MQTT subscriber.
    pub deliveries: u64,
    pub redriven: u64,
    /// Delayed messages whose cancellation was confirmed.
    pub cancelled: u64,
    /// Conditional publishes whose condition did not hold.
    pub conflicts: u64,
    /// Lookups that were marked as possibly outdated.
    pub outdated: u64,
    /// Transactions that had stored messages, and were never committed.
    pub aborted: u64,
    /// Batches that an edge node acknowledged while its uplink was cut.
    pub acknowledged_away: u64,
    /// Records that an edge node served while its uplink was cut.
    pub served_away: u64,
    /// MQTT sessions that were resumed on another node.
    pub moves: u64,
    /// MQTT publishes that were sent again on a new connection, by a client or a node.
    pub resent: u64,
    /// Acknowledged records that compaction had removed from a node at the end.
    pub compacted: u64,
    /// Times that a node's log ran out of disk space, and then recovered.
    pub full_disks: u64,
    /// Changes of a topic's mode.
    pub switches: u64,
    /// The longest time that a gossip topic took to converge after publishing stopped.
    pub convergence: Duration,
}

/// A workload with its checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scenario {
    Replicas,
    Gossip,
    Retries,
    NewTopics,
    Access,
    Queues,
    Scheduled,
    Keys,
    Transactions,
    Edge,
    Mqtt,
    Histories,
}

impl Scenario {
    pub const ALL: [Self; 12] = [
        Self::Replicas,
        Self::Gossip,
        Self::Retries,
        Self::NewTopics,
        Self::Access,
        Self::Queues,
        Self::Scheduled,
        Self::Keys,
        Self::Transactions,
        Self::Edge,
        Self::Mqtt,
        Self::Histories,
    ];

    /// Returns the name on the simulator's command line.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Replicas => "replicas",
            Self::Gossip => "gossip",
            Self::Retries => "retries",
            Self::NewTopics => "new-topics",
            Self::Access => "access",
            Self::Queues => "queues",
            Self::Scheduled => "scheduled",
            Self::Keys => "keys",
            Self::Transactions => "transactions",
            Self::Edge => "edge",
            Self::Mqtt => "mqtt",
            Self::Histories => "long-histories",
        }
    }

    pub fn run(self, seed: u64) -> Result<Report, Violation> {
        self.play(seed, Trace::OFF).0
    }

    pub fn trace(self, seed: u64) -> String {
        let (result, trace) = self.play(seed, Trace::ON);
        trace.finish(&result)
    }

    fn play(self, seed: u64, trace: Trace) -> (Result<Report, Violation>, Trace) {
        simulate(seed, trace, self, async |world| match self {
            Self::Replicas => live(world, seed).await,
            Self::Gossip | Self::Edge => gossip::live(world).await,
            Self::Retries => retries::live(world).await,
            Self::NewTopics => new_topics::live(world).await,
            Self::Access => access::live(world).await,
            Self::Queues => queues::live(world).await,
            Self::Scheduled => scheduled::live(world).await,
            Self::Keys => keys::live(world, seed).await,
            Self::Transactions => transactions::live(world).await,
            Self::Mqtt => mqtt::live(world, seed).await,
            Self::Histories => histories::live(world, &histories::History::draw(seed)).await,
        })
    }

    /// Returns the mode of the topics that a seed tests.
    const fn mode(self, seed: u64) -> Mode {
        match self {
            Self::Gossip | Self::Retries | Self::NewTopics | Self::Edge | Self::Histories => {
                Mode::Gossip
            }
            Self::Mqtt if !seed.is_multiple_of(3) => Mode::Gossip,
            Self::Queues | Self::Scheduled if seed.is_multiple_of(4) => Mode::Gossip,
            _ => Mode::Leader,
        }
    }

    /// Returns whether a seed's cluster has an edge node besides its hubs.
    fn has_edge(self, seed: u64) -> bool {
        match self {
            Self::Edge | Self::Histories => true,
            Self::Mqtt => self.mode(seed) == Mode::Gossip && seed.is_multiple_of(2),
            _ => false,
        }
    }
}

fn simulate(
    seed: u64,
    trace: Trace,
    scenario: Scenario,
    live: impl AsyncFnOnce(&World) -> Result<(), Violation>,
) -> (Result<Report, Violation>, Trace) {
    // Prefer tmpfs, because hark.db is synced often.
    let files = match tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()) {
        Ok(files) => files,
        Err(error) => return (Err(Violation::new(HARNESS, error)), trace),
    };
    let mut times = Rng::new(seed);
    let draw = move || Duration::from_micros(20 + times.below(2_000));
    broker::testing::simulate_disk_time(Some(Box::new(draw)));
    let (world, lived) = in_simulated_time(async {
        let world = World::new(seed, trace, files.path(), scenario);
        let result = live(&world).await;
        // A panic comes first, because it is the likely cause of any other violation.
        let result = crate::panics::check().and(result);
        let at = world.now().since(model::Instant::ZERO);
        let mut state = world.lock();
        let result = result.map(|()| state.summary());
        let result = result.map_err(|it| it.at(format!("at {at:?}")));
        let trace = std::mem::take(&mut state.trace);
        (world.clone(), (result, trace))
    });
    broker::testing::simulate_disk_time(None);

    // The world and its brokers refer to each other. Break that cycle, or neither would be freed.
    let nodes = std::mem::take(&mut world.lock().cluster.nodes);
    drop(nodes);
    lived
}

async fn live(world: &World, seed: u64) -> Result<(), Violation> {
    // Start at least three machines. The others join when the fault phase starts them.
    world.start_cluster(3 + world.below(world.machine_count() as u64 - 2) as usize);
    let topic = world
        .create_topic(segmented(world.new_topic("t", 3)))
        .await?;
    // A quarter of the seeds use message ids.
    let clients = world.clients(&topic, seed % 8 < 2);
    world.storm(FAULT_PHASE).await?;
    world.converge_replicas(&topic).await?;
    clients.iter().for_each(JoinHandle::abort);
    world.read_all(&topic).await?;
    world.check_commits().await?;
    world.check_deliveries(&topic).await
}

impl World {
    /// Returns a topic in the scenario's mode. A replicated one has three replicas and a random number of partitions.
    fn new_topic(&self, name: &str, partitions_max: u64) -> NewTopic {
        let mut new = NewTopic::named(topic_name(name));
        new.mode = self.lock().mode;
        if new.mode == Mode::Leader {
            new.partitions = Some(1 + self.below(partitions_max) as u32);
            new.replication_factor = Some(3);
        }
        new
    }

    async fn create_topic(&self, new: NewTopic) -> Result<Topic, Violation> {
        let mut last = "no node serves".to_owned();
        for _ in 0..100 {
            self.pass(Duration::from_millis(100)).await?;
            let Some((_, _, broker)) = self.any_broker() else {
                continue;
            };
            match broker.create_topic(new.clone()).await {
                Ok(made) => {
                    return Ok(Topic {
                        name: new.name,
                        id: made.id,
                        partitions: new.partitions.unwrap_or(1),
                    });
                }
                Err(error) => last = error.to_string(),
            }
        }
        Err(Violation::new(HARNESS, last))
    }

    fn clients(&self, topic: &Topic, has_ids: bool) -> Vec<JoinHandle<()>> {
        let idempotent = (0..3).map(|_| {
            let publishing = self.clone().publish_idempotently(topic.clone());
            tokio::spawn(publishing)
        });
        let plain = [false, has_ids]
            .map(|has_ids| tokio::spawn(self.clone().publish_singly(topic.clone(), has_ids)));
        let readers = (0..2).map(|_| tokio::spawn(self.clone().read(topic.clone())));
        let members = (0..2).map(|number| {
            let reading = self.clone().read_as_member(topic.clone(), number);
            tokio::spawn(reading)
        });
        let others = [
            tokio::spawn(self.clone().commit(topic.clone())),
            tokio::spawn(self.clone().delete_records(topic.clone())),
        ];
        let clients = idempotent.chain(plain).chain(readers).chain(members);
        clients.chain(others).collect()
    }
}

/// Gives a topic small segments, so that they roll during a run.
const fn segmented(mut new: NewTopic) -> NewTopic {
    new.settings.segment_bytes = Some(64 * 1024);
    new
}

impl world::State {
    fn summary(&self) -> Report {
        let catalog = self.cluster.catalog();
        let epochs = catalog.partitions();
        Report {
            acknowledged: self.history.acknowledged,
            leaders: epochs
                .map(|(_, _, state)| u64::from(state.leader_epoch.0))
                .sum(),
            ..self.report.clone()
        }
    }
}
