//! A scripted test of the epochs of an origin log. A node that restarts and cannot confirm the end of its log begins a
//! new epoch, at an offset derived from its clock.
//!
//! First the node pushes the start of a new epoch to nodes that lack the end of the previous one. Then it restarts with
//! a clock that is behind the new epoch.

use std::sync::atomic::Ordering;
use std::time::Duration;

use broker::ReadStart;
use model::OFFSETS_PER_EPOCH;
use simcluster::{Machine, NetworkFault};
use sorted::SortedSet;

use super::super::check::{G5, HARNESS};
use super::super::publishers::Topic;
use super::super::readers::poll_of;
use super::super::world::World;
use super::SETTLE_TIME;
use crate::check::{Violation, ensure};

const ORIGIN: Machine = 0;
/// The topic's age at the first restart. It exceeds the clock's error, so that the second boot is dated after the
/// topic's creation.
const TOPIC_AGE: Duration = Duration::from_secs(30);
const CLOCK_ERROR_MS: i64 = -20_000;
const ATTEMPTS: usize = 200;
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn live(world: &World) -> Result<(), Violation> {
    let topic = world.start_gossip_cluster().await?;
    publish(world, &topic).await?;
    world.converge().await?;
    world.pass(TOPIC_AGE).await?;

    world.lock().cluster.links.isolate(ORIGIN);
    publish(world, &topic).await?;
    world.lock().kill(ORIGIN, None);

    // Let the node send but not receive. It pushes only its new batches, and the others cannot pull the batch from
    // before the restart, so they get the new epoch first.
    world.lock().cluster.links.heal();
    world.lock().cluster.links.set(&NetworkFault::Deaf(ORIGIN));
    world.start(ORIGIN);
    publish(world, &topic).await?;
    world.pass(SETTLE_TIME).await?;

    world.heal();
    world.converge().await?;
    world.read_everywhere(&topic).await?;

    // An isolated node cannot ask the others where its log ends, so it begins another epoch.
    world.lock().cluster.links.isolate(ORIGIN);
    restart_with_earlier_clock(world);
    publish(world, &topic).await?;
    world.heal();
    world.converge().await?;
    world.read_everywhere(&topic).await?;

    let epochs = count_epochs(world, &topic).await?;
    ensure(epochs == 3, HARNESS, || {
        format!("the log has {epochs} epochs, but each of the two restarts should begin one")
    })
}

async fn count_epochs(world: &World, topic: &Topic) -> Result<usize, Violation> {
    let serving = world.broker_on(ORIGIN);
    let (_, broker) = serving.ok_or_else(|| Violation::new(HARNESS, "the origin is down"))?;
    let poll = poll_of(&topic.name, ReadStart::Earliest, 1_000, Duration::ZERO);
    let polled = broker.poll(poll).await;
    let polled = polled.map_err(|error| Violation::new(HARNESS, error))?;

    let offsets = polled.records.iter().map(|it| it.offset.get());
    Ok(SortedSet::from_iter(offsets.map(|it| it / OFFSETS_PER_EPOCH)).len())
}

fn restart_with_earlier_clock(world: &World) {
    world.lock().kill(ORIGIN, None);
    world.lock().machines[ORIGIN]
        .clock_error_ms
        .store(CLOCK_ERROR_MS, Ordering::Relaxed);
    world.start(ORIGIN);
}

async fn publish(world: &World, topic: &Topic) -> Result<(), Violation> {
    let mut refusing = None;
    for _ in 0..ATTEMPTS {
        let number = world.next_batch();
        let batch = world.batch(None, number, 1);
        if world
            .publish_at(topic, ORIGIN, number, &batch, &mut refusing)
            .await
        {
            return Ok(());
        }
        world.pass(RETRY_INTERVAL).await?;
    }
    Err(Violation::new(
        G5,
        format!("node {ORIGIN} accepts no batch"),
    ))
}
