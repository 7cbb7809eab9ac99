//! A scripted test in which a partition's leadership moves, often twice, while a node's disk hangs. The writes of a
//! deposed leader then complete late.

use std::time::Duration;

use tokio::task::JoinHandle;

use super::world::World;
use super::{Scenario, simulate};
use crate::Violation;
use crate::trace::Trace;

const ROUNDS: usize = 60;
const PUBLISHERS: usize = 4;
const HANG_MS_MAX: u64 = 400;
const STEP_MS_MAX: u64 = 80;
const STEPS: usize = 5;

pub(crate) fn run(seed: u64) -> Result<(), Violation> {
    simulate(seed, Trace::OFF, Scenario::Replicas, live)
        .0
        .map(drop)
}

async fn live(world: &World) -> Result<(), Violation> {
    world.start_cluster(3);
    let topic = world.create_topic(world.new_topic("t", 1)).await?;
    let publish = || tokio::spawn(world.clone().publish_singly(topic.clone(), false));
    let publishers = [(); PUBLISHERS].map(|()| publish());
    let mut rng = world.lock().rng.fork();
    for _ in 0..ROUNDS {
        let until = world
            .now()
            .after(Duration::from_millis(rng.below(HANG_MS_MAX)));
        world.lock().machines[rng.index(3)].disk_hangs_until = until;
        for _ in 0..STEPS {
            // A cancelled batch is not resent, so the next leader may see a gap in its node's sequence numbers.
            let impatient = [(); PUBLISHERS].map(|()| publish());
            world
                .pass(Duration::from_millis(rng.below(STEP_MS_MAX)))
                .await?;
            impatient.iter().for_each(JoinHandle::abort);
            world.lock().hand_over(&mut rng);
        }
    }
    world.converge_replicas(&topic).await?;
    publishers.iter().for_each(JoinHandle::abort);
    world.read_all(&topic).await
}
