//! Clusters with long round-trip times.

use std::time::Duration;

use tokio::time::Instant;

use crate::helpers::{sleep_ms, topic};
use crate::world::World;

/// The first is roughly Europe to East Asia. The second exceeds any real distance on Earth.
const ROUND_TRIPS: [Duration; 2] = [Duration::from_millis(150), Duration::from_millis(400)];

async fn spread(round_trip: Duration) -> World {
    let mut world = World::new();
    world.set_round_trip(round_trip);
    world.start_all(3).await;
    world
}

#[tokio::test(start_paused = true)]
async fn leadership_is_stable_and_commands_commit() {
    for round_trip in ROUND_TRIPS {
        let world = spread(round_trip).await;
        let begun = Instant::now();
        world.until_leader(10).await;
        let before = world.control(1).status().term;
        let mut n = 0;
        while begun.elapsed() < Duration::from_secs(60) {
            let asked = Instant::now();
            let control = world.control(1 + (n % 3) as u16);
            control.propose(topic(n)).await.unwrap();
            let took = asked.elapsed();
            assert!(took < round_trip * 8, "{took:?} of {round_trip:?}");
            sleep_ms(500).await;
            n += 1;
        }
        // Only the transfer to the highest node may start a new term.
        let terms = world.control(1).status().term - before;
        assert!(terms <= 1, "{terms} other controllers at {round_trip:?}");
        assert_eq!(world.leader(), Some(3));
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_controller_is_replaced_within_ten_seconds() {
    for round_trip in ROUND_TRIPS {
        let mut world = spread(round_trip).await;
        for _ in 0..4 {
            let dead = world.until_leader(10).await;
            world.kill(dead);
            let next = world.until_leader(10).await;
            let proposed = world.control(next).propose(topic(dead.into())).await;
            assert!(
                proposed.is_ok() || proposed.is_err_and(|it| it.to_string().contains("exists"))
            );
            world.start(dead).await.unwrap();
            world.until_equal().await;
        }
    }
}
