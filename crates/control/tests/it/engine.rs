//! Defects of the pinned openraft release that `control` compensates for. See `docs/decisions/2026-11-21-consensus.md`.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::world::{World, topic};

/// The kind of the answer "snapshot installed".
const INSTALLED: u8 = 4;
/// The kind of a read request, and of its answer.
const READ: u8 = 7;

#[tokio::test(start_paused = true)]
async fn a_snapshot_is_not_acknowledged_before_it_is_on_disk() {
    // With a pause the follower receives the entries, and learns that they are committed, before the leader purges them.
    for pause in [0, 300, 2500].map(Duration::from_millis) {
        let mut world = World::new();
        world.snapshot_after = Some(8);
        for id in 1..=3 {
            world.start(id).await.unwrap();
        }
        world.converge(3).await;
        let leader = world.leader().unwrap();
        let follower = if leader == 2 { 3 } else { 2 };
        let stored = world.control(follower).status().last;
        world.nodes[&follower].disk.set_full(true);
        world.take_answer_kinds(follower);
        for n in 0..10 {
            world.control(leader).propose(topic(n)).await.unwrap();
            sleep(pause).await;
        }
        sleep(Duration::from_secs(10)).await;
        assert!(world.control(leader).status().snapshot > stored);
        let answers = world.take_answer_kinds(follower);
        assert!(!answers.contains(&INSTALLED), "{pause:?}: {answers:?}");
        world.nodes[&follower].disk.set_full(false);
        world.until_equal().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_does_not_wait_for_an_entry_that_a_new_leader_has_dropped() {
    let world = World::of(3).await;
    let leader = world.leader().unwrap();
    let follower = if leader == 2 { 3 } else { 2 };
    world.control(leader).propose(topic(1)).await.unwrap();
    // The answer of a deposed leader whose log was longer.
    let dropped = world.control(leader).status().last.unwrap() + 5;
    world.answer_once(vec![READ], [&[READ][..], &dropped.to_be_bytes()].concat());
    let started = Instant::now();
    let catalog = world.control(follower).fresh().await.unwrap();
    assert_eq!(catalog.topics().count(), 1);
    let timings = &world.timings;
    assert!((timings.election_min..timings.election_max).contains(&started.elapsed()));
}
