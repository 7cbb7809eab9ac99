//! Guarantees that an update of openraft must preserve. See `docs/decisions/2026-11-21-consensus.md`.

use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use crate::helpers::topic;
use crate::world::World;

/// The kind byte of a snapshot request, and of its response.
const SNAPSHOT: u8 = 4;
/// The kind byte of a read index request, and of its response.
const READ: u8 = 7;

#[tokio::test(start_paused = true)]
async fn a_snapshot_is_not_acknowledged_before_it_is_on_disk() {
    let world = World::with_snapshots(5, 16).await;
    let leader_id = world.leader().unwrap();
    let mut others = (1..=5).filter(|id| *id != leader_id);
    let stalled = others.next().unwrap();
    let lagging = others.next().unwrap();
    let leader = world.control(leader_id);
    let disk = &world.nodes[&stalled].disk;

    // One follower stops writing shortly before the next snapshot, but learns that the entries up to it are committed.
    let mut commands = (0..).map(topic);
    let mut commit = async || {
        leader.propose(commands.next().unwrap()).await.unwrap();
        sleep(Duration::from_millis(20)).await;
    };
    world.cut(leader_id, lagging, true);
    let earlier = leader.status().snapshot;
    while leader.status().snapshot == earlier {
        commit().await;
    }
    let previous = leader.status().snapshot;
    while leader.status().snapshot == previous {
        disk.set_full(leader.status().last >= previous.map(|index| index + 12));
        commit().await;
    }
    let snapshot = leader.status().snapshot.unwrap();
    // The lagging follower needs that snapshot.
    let is_purged = || leader.status().purged > previous;
    world.until("the log is purged", 20, is_purged).await;
    world.cut(leader_id, lagging, false);
    let has_applied = |id| world.control(id).status().applied >= Some(snapshot);
    let both = || has_applied(stalled) && has_applied(lagging);
    world.until("both have the entries", 20, both).await;
    assert_eq!(leader.status().snapshot, Some(snapshot));
    assert!(!disk.saved().log.contains_key(&snapshot));

    let from = leader.status().me.unwrap();
    let request = world.last_request(SNAPSHOT);
    let mut answer = pin!(world.control(stalled).handle(from, leader.boot(), request));
    let early = timeout(Duration::from_secs(5), &mut answer).await;
    assert!(early.is_err(), "{early:?}");
    disk.set_full(false);
    assert_eq!(answer.await.first(), Some(&SNAPSHOT));
    assert!(disk.saved().log.contains_key(&snapshot));
}

#[tokio::test(start_paused = true)]
async fn a_read_does_not_wait_for_an_entry_that_a_new_leader_has_dropped() {
    let world = World::of(3).await;
    let leader = world.leader().unwrap();
    let follower = if leader == 2 { 3 } else { 2 };
    world.commit(leader, topic(1)).await;
    // Inject the response of a deposed leader whose log was longer.
    let dropped = world.control(leader).status().last.unwrap() + 5;
    world.answer_once(vec![READ], [&[READ][..], &dropped.to_be_bytes()].concat());
    let started = Instant::now();
    let catalog = world.control(follower).fresh().await.unwrap();
    assert_eq!(catalog.topics().count(), 1);
    let timings = &world.timings;
    assert!((timings.election_min..timings.election_max).contains(&started.elapsed()));
}

#[tokio::test(start_paused = true)]
async fn the_vote_does_not_move_to_a_node_whose_disk_has_stalled() {
    let world = World::of(2).await;
    let leader = world.leader().unwrap();
    world.nodes[&(3 - leader)].disk.set_full(true);
    world.control(leader).propose(topic(1)).await.unwrap();
    sleep(world.timings.election_max * 2).await;
    world.control(leader).hand_over(world.timings.call).await;
    assert!(world.control(leader).status().stable);
    world.control(leader).propose(topic(2)).await.unwrap();
}
