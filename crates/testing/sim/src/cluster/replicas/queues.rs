//! Simulates a work queue. Workers take and answer through random nodes during the faults. Afterwards every job must be
//! acknowledged or failed, and a redrive must deliver the failed ones.
//!
//! Every fourth seed uses a gossip topic, on which a queue promises only that no job is lost.

mod clients;
mod converge;
mod ledger;

use std::sync::Arc;
use std::time::Duration;

use broker::{NewQueue, NewTopic, QueueSettingsChange, Start};
use model::{Mode, Rng, TopicName};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use self::ledger::Ledger;
use super::check::HARNESS;
use super::world::World;
use super::{Report, Scenario, format_trace, simulate};
use crate::Violation;

const FAULT_PHASE: Duration = Duration::from_secs(30);
const QUEUE: &str = "work";
const WORKERS: u32 = 5;
/// A number of attempts that no job reaches, so that only a rejection fails it.
const UNLIMITED_ATTEMPTS: u32 = 1_000;

/// The features that a seed enables.
#[derive(Debug, Clone, Copy)]
struct Plan {
    mode: Mode,
    keys: u64,
    max_attempts: u32,
    has_failed_topic: bool,
    redrives_during_faults: bool,
    moves_coordinator: bool,
}

/// A handle to the state that the queue's clients share.
#[derive(Debug, Clone)]
struct Workload {
    world: World,
    plan: Plan,
    topic: TopicName,
    ledger: Arc<Mutex<Ledger>>,
}

pub fn run(seed: u64) -> Result<Report, Violation> {
    simulate(seed, false, scenario(seed), live).0
}

pub fn trace(seed: u64) -> String {
    format_trace(simulate(seed, true, scenario(seed), live))
}

const fn scenario(seed: u64) -> Scenario {
    match seed % 4 {
        0 => Scenario::GossipQueue,
        _ => Scenario::Queue,
    }
}

async fn live(world: &World) -> Result<(), Violation> {
    drop(tokio::spawn(world.clone().run_controller()));
    let machines = world.lock().machines.len();
    (0..machines).for_each(|machine| world.start(machine));
    world.pass(Duration::from_secs(1)).await?;
    let workload = Workload::create(world).await?;
    let workers: Vec<_> = (0..WORKERS)
        .map(|number| tokio::spawn(workload.clone().work(number)))
        .collect();
    let others = workload.publishers_and_operators();
    world.storm(FAULT_PHASE).await?;
    world.heal();
    others.iter().for_each(JoinHandle::abort);
    workload.ledger.lock().is_calm = true;
    workload.converge().await?;
    workers.iter().for_each(JoinHandle::abort);
    Ok(())
}

impl Plan {
    fn draw(scenario: Scenario, rng: &mut Rng) -> Self {
        let mode = match scenario {
            Scenario::GossipQueue => Mode::Gossip,
            _ => Mode::Leader,
        };
        Self {
            mode,
            keys: *rng.pick(&[3, 8, 24]).unwrap_or(&8),
            max_attempts: *rng.pick(&[2, UNLIMITED_ATTEMPTS]).unwrap_or(&2),
            has_failed_topic: rng.chance(50),
            redrives_during_faults: rng.chance(50),
            moves_coordinator: rng.chance(60),
        }
    }
}

impl Workload {
    async fn create(world: &World) -> Result<Self, Violation> {
        let scenario = world.lock().scenario;
        let plan = Plan::draw(scenario, &mut world.lock().rng);
        world.note(format_args!("{plan:?}"));
        let topic = create_topic(world, "jobs", plan.mode).await?;
        let failed_topic = match plan.has_failed_topic {
            true => Some(create_topic(world, "failed", plan.mode).await?),
            false => None,
        };
        // Without a failed topic, failed jobs stay open, and would fill a small queue for good.
        let is_small = plan.has_failed_topic && world.lock().rng.chance(40);
        let new = NewQueue {
            name: QUEUE.to_owned(),
            topic: Some((topic.clone(), Start::Earliest)),
            settings: QueueSettingsChange {
                lease: Some(Some(Duration::from_secs(2))),
                max_attempts: Some(Some(plan.max_attempts)),
                retry: Some(Some(Duration::from_millis(100))),
                retry_max: Some(Some(Duration::from_secs(1))),
                failed_topic: Some(failed_topic),
                max_open: Some(is_small.then_some(20)),
                ..QueueSettingsChange::default()
            },
        };
        let this = Self {
            world: world.clone(),
            plan,
            topic,
            ledger: Arc::new(Mutex::new(Ledger::new(plan))),
        };
        for _ in 0..100 {
            let created = this.request(|broker| broker.create_queue(new.clone()));
            if created.await.is_some() {
                return Ok(this);
            }
            world.pass(Duration::from_millis(100)).await?;
        }
        Err(Violation::new(HARNESS, "the queue cannot be created"))
    }

    fn publishers_and_operators(&self) -> Vec<JoinHandle<()>> {
        let mut clients: Vec<_> = (0..2)
            .map(|_| tokio::spawn(self.clone().publish()))
            .collect();
        if self.plan.redrives_during_faults {
            clients.push(tokio::spawn(self.clone().redrive_periodically()));
        }
        if self.plan.moves_coordinator {
            clients.push(tokio::spawn(self.clone().move_coordinator()));
        }
        clients
    }
}

async fn create_topic(world: &World, name: &str, mode: Mode) -> Result<TopicName, Violation> {
    let name = name.parse();
    let mut new = NewTopic::named(name.map_err(|error| Violation::new(HARNESS, error))?);
    new.mode = mode;
    if mode == Mode::Leader {
        new.partitions = Some(1 + world.lock().rng.below(4) as u32);
        new.replication_factor = Some(3);
    }
    Ok(world.make(new).await?.name)
}
