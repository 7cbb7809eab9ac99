//! Simulates transactions on one topic, which a group copies into a second topic.
//!
//! Kafka-style producers of both protocol versions commit, abort or abandon their transactions, and some of their
//! requests arrive a second time, later. Other clients send each transaction as a single request.
//!
//! In some seeds the first topic gains a partition during the run.

mod ledger;
mod producers;
mod requests;

use std::sync::Arc;
use std::time::Duration;

use broker::ReadStart;
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use self::ledger::Ledger;
use super::check::T4;
use super::publishers::Topic;
use super::readers::{POLL_WAIT, poll_of};
use super::world::World;
use crate::check::{Violation, ensure};

const STORMS: u32 = 4;
const CALM_PHASE: Duration = Duration::from_secs(5);
const FAULT_PHASE: Duration = Duration::from_secs(5);
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(120);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// A handle to the state that the clients share.
#[derive(Debug, Clone)]
struct Workload {
    world: World,
    input: Topic,
    output: Topic,
    ledger: Arc<Mutex<Ledger>>,
}

type OnMessage = fn(&mut Ledger, &[u8]) -> Result<(), Violation>;

pub(super) async fn live(world: &World) -> Result<(), Violation> {
    world.start_cluster(world.machine_count());
    let workload = Workload {
        world: world.clone(),
        input: world.create_topic(world.new_topic("input", 3)).await?,
        output: world.create_topic(world.new_topic("output", 2)).await?,
        ledger: Arc::default(),
    };
    let it = || workload.clone();
    let readers = [
        tokio::spawn(it().read(it().input, Ledger::on_input)),
        tokio::spawn(it().read(it().output, Ledger::on_output)),
        tokio::spawn(it().copy("first")),
        tokio::spawn(it().copy("second")),
    ];
    // The producers that share an id fence each other.
    let producers = [
        ("one", false),
        ("two", true),
        ("shared", false),
        ("shared", true),
    ];
    let mut writers =
        Vec::from(producers.map(|(id, renews_epoch)| tokio::spawn(it().produce(id, renews_epoch))));
    writers.push(tokio::spawn(it().send_requests()));
    if world.chance(60) {
        writers.push(tokio::spawn(
            world.clone().move_coordinators("__transactions"),
        ));
    }
    if world.chance(30) {
        writers.push(tokio::spawn(it().add_partition()));
    }
    // Alternate short fault phases with calm ones. A transaction needs several partitions to be available at once, so
    // few would commit during one long fault phase.
    for _ in 0..STORMS {
        world.pass(CALM_PHASE).await?;
        world.storm(FAULT_PHASE).await?;
        world.heal();
    }
    writers.iter().for_each(JoinHandle::abort);
    workload.converge().await?;
    readers.iter().for_each(JoinHandle::abort);
    world.lock().report.aborted = workload.ledger.lock().aborted();
    Ok(())
}

impl Workload {
    /// Reads a topic from the beginning, forever.
    async fn read(self, topic: Topic, on_message: OnMessage) {
        let mut start = ReadStart::Earliest;
        loop {
            self.world.think(30).await;
            let poll = poll_of(&topic.name, start.clone(), 500, POLL_WAIT);
            let Some(Ok(polled)) = self
                .world
                .request(|it| async move { it.poll(poll).await })
                .await
            else {
                continue;
            };
            for delivered in &polled.records {
                let checked = on_message(
                    &mut self.ledger.lock(),
                    delivered.record.value.as_deref().unwrap_or_default(),
                );
                self.world
                    .record_violation(checked.map_err(|it| it.at(format!("{delivered:?}"))));
            }
            start = ReadStart::Cursor(polled.cursor);
        }
    }

    async fn add_partition(self) {
        let name = &self.input.name;
        let count = self.input.partitions + 1;
        loop {
            self.world.think(6_000).await;
            let changed = self
                .world
                .request(|it| async move { it.repartition(name, count).await });
            if let Some(Ok(_)) = changed.await {
                return;
            }
        }
    }

    /// Waits until all transactions have ended, and checks that the readers get exactly the committed ones.
    ///
    /// A final transaction writes to every partition. Once a reader has its messages, it has passed all earlier ones.
    async fn converge(&self) -> Result<(), Violation> {
        let until = self.world.now().after(CONVERGENCE_TIMEOUT);
        loop {
            self.world.pass(CHECK_INTERVAL).await?;
            let list = self
                .world
                .request(|it| async move { it.transactions().await })
                .await;
            if matches!(&list, Some(Ok(it)) if it.transactions.is_empty() && !it.is_incomplete) {
                break;
            }
            ensure(self.world.now() < until, T4, || {
                format!("unfinished: {list:?}")
            })?;
        }
        let last = loop {
            if let Some(number) = self.send_request(0..self.input.partitions).await {
                break number;
            }
            self.world.pass(CHECK_INTERVAL).await?;
            ensure(self.world.now() < until, T4, || {
                "no transaction commits".to_owned()
            })?;
        };
        while !self.ledger.lock().is_read(last) {
            self.world.pass(CHECK_INTERVAL).await?;
            ensure(self.world.now() < until, T4, || {
                "a reader is held back".to_owned()
            })?;
        }
        loop {
            self.world.pass(Duration::from_secs(2)).await?;
            let checked = self.ledger.lock().check_complete();
            if checked.is_ok() || self.world.now() >= until {
                return checked;
            }
        }
    }
}
