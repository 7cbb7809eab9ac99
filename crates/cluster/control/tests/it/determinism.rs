//! Determinism: the same seed produces the same messages.

use crate::helpers::{run_paused, sleep_ms, topic};
use crate::world::World;

async fn run(seed: u64) -> (u64, u64) {
    let mut world = World::with_seed(seed);
    world.start_all(3).await;
    for n in 0..20 {
        let dead = 1 + (n % 3) as u16;
        if n % 5 == 0 {
            world.kill(dead);
        }
        let alive = 1 + ((n + 1) % 3) as u16;
        world.control(alive).propose(topic(n)).await.ok();
        if n % 5 == 0 {
            world.start(dead).await.unwrap();
        }
        sleep_ms(700).await;
    }
    world.until_equal().await;
    world.heard()
}

#[test]
fn the_same_seed_gives_the_same_messages() {
    let first = run_paused(run(1));
    assert!(first.0 > 200, "{first:?}");
    assert_eq!(run_paused(run(1)), first);
    assert_ne!(run_paused(run(2)), first);
}
