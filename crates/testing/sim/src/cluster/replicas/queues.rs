//! Simulates a work queue.
//!
//! During the faults, workers lease jobs and acknowledge, return or reject them through random nodes. Afterwards every
//! job must be acknowledged or failed, and a redrive must deliver the failed ones.
//!
//! A *take* is a worker's request for jobs. An *answer* is its ack, nack, rejection or extension of a lease.
//!
//! Every fourth seed uses a gossip topic, on which a queue promises only that no job is lost.

mod clients;
mod converge;
mod ledger;

use std::sync::Arc;
use std::time::Duration;

use broker::{NewQueue, QueueSettingsChange, ReadStart};
use model::{Mode, Rng, TopicName};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use self::ledger::Ledger;
use super::check::HARNESS;
use super::world::World;
use crate::Violation;

const FAULT_PHASE: Duration = Duration::from_secs(30);
const QUEUE: &str = "work";
const WORKERS: u32 = 5;
/// A number of attempts that no job reaches, so that only a rejection fails it.
const UNLIMITED_ATTEMPTS: u32 = 1_000;

/// The features that a seed enables.
#[derive(Debug, Clone, Copy)]
struct QueueFeatures {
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
    plan: QueueFeatures,
    topic: TopicName,
    ledger: Arc<Mutex<Ledger>>,
}

pub(super) async fn live(world: &World) -> Result<(), Violation> {
    world.start_cluster(world.machine_count());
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

impl QueueFeatures {
    fn draw(mode: Mode, rng: &mut Rng) -> Self {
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
        let mode = world.lock().mode;
        let plan = QueueFeatures::draw(mode, &mut world.lock().rng);
        world.note(format_args!("{plan:?}"));
        let topic = world.create_topic(world.new_topic("jobs", 4)).await?.name;
        let failed_topic = if plan.has_failed_topic {
            Some(world.create_topic(world.new_topic("failed", 4)).await?.name)
        } else {
            None
        };
        // Without a failed (dead-letter) topic, failed jobs keep counting against `max_open`, and would block a small
        // queue for good.
        let is_small = plan.has_failed_topic && world.chance(40);
        let new = NewQueue {
            name: QUEUE.to_owned(),
            topic: Some((topic.clone(), ReadStart::Earliest)),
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
