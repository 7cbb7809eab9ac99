//! Runs production brokers on one thread in simulated time: publishing, replication, ISR changes, leader epochs,
//! truncation and recovery. The network and disks are simulated. Raft is replaced by one shared catalog that reaches
//! each node with a delay.
//!
//! Each seed injects faults while clients run. Then the faults stop, and all replicas must converge.

pub mod access;
mod agreement;
mod check;
mod contents;
mod converge;
pub mod gossip;
mod groups;
mod history;
mod in_sync;
mod life;
mod machine;
mod member;
pub mod new_topics;
mod operator;
mod origins;
mod publishers;
pub mod queues;
mod readers;
pub mod scheduled;
mod startup;
mod store;
mod storm;
mod view;
mod world;

use std::time::Duration;

use broker::{NewTopic, TopicSettings};
use model::{Rng, TopicName};
use tokio::task::JoinHandle;

use self::check::HARNESS;
use self::publishers::Topic;
use self::world::World;
use super::format_trace;
use crate::Violation;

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
    pub deletions: u64,
    pub commits: u64,
    /// Provisional topics that were merged into another topic.
    pub merged: u64,
    /// Commands that were refused because the rights of their client had changed.
    pub stale_guards: u64,
    /// Leases that reached a worker.
    pub deliveries: u64,
    pub redriven: u64,
    /// Delayed messages whose cancellation was confirmed.
    pub cancelled: u64,
    /// The longest time that a gossip topic took to converge after publishing stopped.
    pub convergence: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scenario {
    Replicated,
    Gossip,
    NewTopics,
    Access,
    Queue,
    GossipQueue,
    Scheduled,
    GossipScheduled,
}

pub fn run(seed: u64) -> Result<Report, Violation> {
    simulate(seed, false, Scenario::Replicated, async |it| {
        live(it, seed).await
    })
    .0
}

pub fn trace(seed: u64) -> String {
    format_trace(simulate(seed, true, Scenario::Replicated, async |it| {
        live(it, seed).await
    }))
}

fn simulate(
    seed: u64,
    is_verbose: bool,
    scenario: Scenario,
    live: impl AsyncFnOnce(&World) -> Result<(), Violation>,
) -> (Result<Report, Violation>, String) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => return (Err(Violation::new(HARNESS, error)), String::new()),
    };
    // Prefer tmpfs, because hark.db is synced often.
    let files = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
    let files = match files {
        Ok(files) => files,
        Err(error) => return (Err(Violation::new(HARNESS, error)), String::new()),
    };
    let mut times = Rng::new(seed);
    let draw = move || Duration::from_micros(20 + times.below(2_000));
    broker::testing::simulate_disk_time(Some(Box::new(draw)));
    let lived = runtime.block_on(async {
        let world = World::new(seed, is_verbose, files.path(), scenario);
        let lived = live(&world).await;
        let at = world.now().since(model::Instant::ZERO);
        let mut state = world.lock();
        let report = state.summary();
        let trace = std::mem::take(&mut state.trace);
        (
            lived
                .map(|()| report)
                .map_err(|it| it.at(format!("at {at:?}"))),
            trace,
        )
    });
    drop(runtime);
    broker::testing::simulate_disk_time(None);
    lived
}

async fn live(world: &World, seed: u64) -> Result<(), Violation> {
    drop(tokio::spawn(world.clone().run_controller()));
    // The remaining machines join later.
    let first = {
        let mut state = world.lock();
        let others = state.machines.len() as u64 - 2;
        3 + state.rng.below(others) as usize
    };
    (0..first).for_each(|machine| world.start(machine));
    let topic = world.create_workload_topic().await?;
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
    async fn create_workload_topic(&self) -> Result<Topic, Violation> {
        let partitions = 1 + self.lock().rng.below(3) as u32;
        let name: TopicName = "t"
            .parse()
            .map_err(|error| Violation::new(HARNESS, error))?;
        let new = NewTopic {
            partitions: Some(partitions),
            replication_factor: Some(3),
            settings: TopicSettings {
                segment_bytes: Some(64 * 1024),
                ..TopicSettings::default()
            },
            ..NewTopic::named(name)
        };
        self.make(new).await
    }

    async fn make(&self, new: NewTopic) -> Result<Topic, Violation> {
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

impl world::State {
    fn summary(&self) -> Report {
        let epochs = self.agreement.newest.partitions();
        Report {
            acknowledged: self.history.acknowledged,
            leaders: epochs
                .map(|(_, _, state)| u64::from(state.leader_epoch.0))
                .sum(),
            ..self.report.clone()
        }
    }
}
