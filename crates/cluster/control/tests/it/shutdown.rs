//! Graceful shutdown.

use std::time::Duration;

use tokio::time::Instant;

use crate::helpers::{has_topic, sleep_ms, topic};
use crate::world::World;

#[tokio::test(start_paused = true)]
async fn a_hanging_disk_does_not_block_shutdown() {
    let mut world = World::of(1).await;
    world.commit(1, topic(1)).await;
    world.nodes[&1]
        .disk
        .set_sync_time(Duration::from_secs(3600));
    let control = world.control(1).clone();
    let hanging = tokio::spawn(async move { control.propose(topic(2)).await });
    sleep_ms(100).await;
    let begin = Instant::now();
    world.control(1).close().await;
    let took = begin.elapsed();
    assert!(took <= Duration::from_secs(6), "{took:?}");
    let outcome = hanging.await.unwrap();
    assert!(outcome.is_err(), "{outcome:?}");
    // The acknowledged command survives.
    world.nodes[&1].disk.set_sync_time(Duration::ZERO);
    world.kill(1);
    world.start(1).await.unwrap();
    let view = world.control(1).view();
    assert!(has_topic(&view, 1));
}
