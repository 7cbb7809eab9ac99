//! Simulates delayed messages. Clients schedule and cancel through random nodes during the faults, while the clock of
//! one machine jumps. Afterwards the topic must hold each message that was not cancelled, once and in order.
//!
//! Every fourth seed uses a gossip topic, whose messages wait on the nodes that accepted them.

mod clients;
mod ledger;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker::ReadStart;
use model::{Mode, TopicName};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use self::ledger::Ledger;
use super::check::D1;
use super::readers::{POLL_WAIT, poll_of};
use super::world::World;
use crate::check::{Violation, ensure};

const FAULT_PHASE: Duration = Duration::from_secs(30);
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(120);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The offsets by which one machine's clock is wrong. The positive ones are small, because a clock that is ahead can
/// lengthen new delays while a node with a correct clock is unreachable.
const CLOCK_ERRORS_MS: [i64; 6] = [0, 700, 4_000, 20_000, -4_000, -3_600_000];

/// A handle to the state that the clients share.
#[derive(Debug, Clone)]
struct Workload {
    world: World,
    mode: Mode,
    topic: TopicName,
    ledger: Arc<Mutex<Ledger>>,
}

pub(super) async fn live(world: &World) -> Result<(), Violation> {
    world.start_cluster(world.machine_count());
    // Long enough for all nodes to learn of each other, so that none trusts its own clock alone.
    world.pass(Duration::from_secs(6)).await?;
    let workload = Workload::create(world).await?;
    let reader = tokio::spawn(workload.clone().read());
    let mut clients: Vec<_> = (0..3)
        .map(|_| tokio::spawn(workload.clone().publish()))
        .collect();
    clients.push(tokio::spawn(workload.clone().move_clock()));
    if world.chance(60) {
        clients.push(tokio::spawn(world.clone().move_coordinators("__scheduled")));
    }
    world.storm(FAULT_PHASE).await?;
    world.heal();
    clients.iter().for_each(JoinHandle::abort);
    workload.converge().await?;
    reader.abort();
    Ok(())
}

impl Workload {
    async fn create(world: &World) -> Result<Self, Violation> {
        let new = world.new_topic("reminders", 3);
        Ok(Self {
            world: world.clone(),
            mode: new.mode,
            topic: world.create_topic(new).await?.name,
            ledger: Arc::default(),
        })
    }

    /// Reads the topic from the beginning, forever.
    async fn read(self) {
        let mut start = ReadStart::Earliest;
        loop {
            self.world.think(10).await;
            let poll = poll_of(&self.topic, start.clone(), 500, POLL_WAIT);
            let Some(Ok(polled)) = self
                .world
                .request(|it| async move { it.poll(poll).await })
                .await
            else {
                continue;
            };
            for delivered in &polled.records {
                let now = self.world.wall();
                let checked = self.ledger.lock().on_delivery(delivered, now);
                self.world.record_violation(checked);
            }
            start = ReadStart::Cursor(polled.cursor);
        }
    }

    async fn move_clock(self) {
        let machine = self.world.below(self.world.machine_count() as u64) as usize;
        loop {
            let error = CLOCK_ERRORS_MS[self.world.below(CLOCK_ERRORS_MS.len() as u64) as usize];
            let clock = Arc::clone(&self.world.lock().machines[machine].clock_error_ms);
            clock.store(error, Ordering::Relaxed);
            self.world.note(format_args!(
                "the clock of node {machine} is off by {error} ms"
            ));
            self.world.think(6_000).await;
        }
    }

    /// Waits until no message is scheduled or missing, and a little longer for any duplicate to be read.
    async fn converge(&self) -> Result<(), Violation> {
        let until = self.world.now().after(CONVERGENCE_TIMEOUT);
        loop {
            self.world.pass(CHECK_INTERVAL).await?;
            let page = self
                .world
                .request(|it| async move { it.scheduled(&self.topic, None, 1).await });
            let obstacle = match page.await {
                Some(Ok(page)) if page.total == 0 && !page.is_incomplete => {
                    self.ledger.lock().first_missing()
                }
                page => Some(format!("messages still wait: {page:?}")),
            };
            let Some(obstacle) = obstacle else { break };
            ensure(self.world.now() < until, D1, || obstacle)?;
        }
        self.world.pass(Duration::from_secs(3)).await?;
        let mode = self.world.lock().mode;
        self.ledger.lock().check_order(mode)
    }
}
