//! Simulates publishers of a gossip topic that retry on other nodes, so that many batches lie in two or three origin logs.
//!
//! Every kind of reader must get each acknowledged batch, whichever nodes and coordinators have served it. Once the nodes have
//! converged, a new reader must get each batch once.

mod clients;

use std::sync::Arc;
use std::time::Duration;

use broker::{Broker, Delivered, DuplicatePolicy, ReadRequest, ReadStart};
use parking_lot::Mutex;
use sorted::{SortedMap, SortedSet};
use tokio::task::JoinHandle;

use super::check::{R1, R2};
use super::contents::BatchNumber;
use super::publishers::{Topic, batch_of};
use super::readers::poll_of;
use super::world::World;
use crate::Violation;
use crate::check::ensure;

const FAULT_PHASE: Duration = Duration::from_secs(25);
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reader {
    Cursor,
    ByTime,
    Group,
    Queue,
}

#[derive(Debug, Default)]
struct Ledger {
    acknowledged: SortedSet<BatchNumber>,
    received: SortedSet<(Reader, BatchNumber)>,
}

/// A handle to the state that the clients share.
#[derive(Debug, Clone)]
struct Workload {
    world: World,
    topic: Topic,
    ledger: Arc<Mutex<Ledger>>,
}

pub(super) async fn live(world: &World) -> Result<(), Violation> {
    world.start_cluster(world.machine_count());
    world.pass(Duration::from_secs(1)).await?;
    let workload = Workload {
        world: world.clone(),
        topic: world.create_topic(world.new_topic("t", 1)).await?,
        ledger: Arc::default(),
    };

    let readers = workload.spawn_readers();
    let publishers = workload.spawn_publishers();
    world.storm(FAULT_PHASE).await?;
    world.heal();
    publishers.iter().for_each(JoinHandle::abort);

    workload
        .until_none(R1, async || workload.undelivered())
        .await?;
    readers.iter().for_each(JoinHandle::abort);
    workload
        .until_none(R2, async || workload.misread().await)
        .await
}

impl Reader {
    const ALL: [Self; 4] = [Self::Cursor, Self::ByTime, Self::Group, Self::Queue];
}

impl Workload {
    fn receive(&self, reader: Reader, delivered: &Delivered) {
        if let Some((number, _)) = batch_of(&delivered.record, delivered.offset) {
            self.ledger.lock().received.insert((reader, number));
            self.world.lock().report.deliveries += 1;
        }
    }

    async fn until_none(
        &self,
        invariant: &'static str,
        find_fault: impl AsyncFn() -> Option<String>,
    ) -> Result<(), Violation> {
        let until = self.world.now().after(CONVERGENCE_TIMEOUT);
        loop {
            self.world.pass(Duration::from_secs(1)).await?;
            let Some(fault) = find_fault().await else {
                return Ok(());
            };
            ensure(self.world.now() < until, invariant, || fault)?;
        }
    }

    /// Describes an acknowledged batch that a reader has not received.
    fn undelivered(&self) -> Option<String> {
        let ledger = self.ledger.lock();
        Reader::ALL.into_iter().find_map(|reader| {
            let mut numbers = ledger.acknowledged.iter();
            let number = numbers.find(|it| !ledger.received.contains(&(reader, **it)))?;
            Some(format!("the reader {reader:?} never got batch {number}"))
        })
    }

    /// Describes an acknowledged batch that a new reader on some node does not get exactly once.
    async fn misread(&self) -> Option<String> {
        for machine in 0..self.world.machine_count() {
            let Some((_, broker)) = self.world.broker_on(machine) else {
                return Some(format!("node {machine} does not serve"));
            };
            for policy in [DuplicatePolicy::FirstReached, DuplicatePolicy::Primary] {
                let counts = self.count_batches(&broker, policy).await;
                for number in &self.ledger.lock().acknowledged {
                    let count = counts.get(number).copied().unwrap_or(0);
                    if count != 1 {
                        return Some(format!(
                            "with {policy:?}, node {machine} serves batch {number} {count} times"
                        ));
                    }
                }
            }
        }
        None
    }

    /// Reads the topic from its beginning, until its end or the first error.
    async fn count_batches(
        &self,
        broker: &Broker,
        duplicates: DuplicatePolicy,
    ) -> SortedMap<BatchNumber, u32> {
        let mut counts = SortedMap::new();
        let mut start = ReadStart::Earliest;
        loop {
            let request = ReadRequest {
                duplicates,
                ..poll_of(&self.topic.name, start, 100, Duration::from_millis(100)).into()
            };
            let polled = broker.poll(request).await.ok();
            let Some(polled) = polled.filter(|it| !it.records.is_empty()) else {
                return counts;
            };

            for it in &polled.records {
                let begun = batch_of(&it.record, it.offset).filter(|(_, base)| *base == it.offset);
                if let Some((number, _)) = begun {
                    *counts.entry(number).or_default() += 1;
                }
            }
            start = ReadStart::Cursor(polled.cursor);
        }
    }
}
