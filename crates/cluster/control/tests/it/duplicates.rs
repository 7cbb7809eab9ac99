//! A process on a copy of a live voter's directory must not vote or lead, but a restarted voter must.

use std::time::Duration;

use bytes::Bytes;
use control::{Control, Role};
use model::BootId;
use tokio::time::Instant;

use crate::helpers::{raft, sleep_ms, sleep_secs, topic};
use crate::world::World;

/// Encodes a vote request from a candidate with an empty log.
fn vote(term: u64, node: u16) -> Bytes {
    let mut bytes = vec![2];
    bytes.extend(term.to_be_bytes());
    bytes.extend(raft(node).0.to_be_bytes());
    bytes.extend([0, 0, 0]);
    bytes.into()
}

/// Returns whether `judge` passed the vote request on to Raft instead of rejecting it.
async fn takes(judge: &Control, from: u16, boot: BootId, request: Bytes) -> bool {
    let answer = judge.handle(raft(from), boot, request).await;
    answer.first() == Some(&2)
}

#[tokio::test(start_paused = true)]
async fn a_copy_of_a_live_voter_neither_gets_nor_grants_votes() {
    let mut world = World::of(3).await;
    let duplicate = world.open_copy(3).await;
    let term = world.control(2).status().term;
    let judge = world.control(2).clone();
    let original = world.control(3).boot();
    let began = Instant::now();
    assert!(!takes(&judge, 3, duplicate.boot(), vote(term, 3)).await);
    assert!(began.elapsed() < Duration::from_millis(400));
    assert!(takes(&judge, 3, original, vote(term, 3)).await);
    // The duplicate does not grant votes either.
    let other = world.control(1).boot();
    assert!(!takes(&duplicate, 1, other, vote(term + 1, 1)).await);
    // Once the original is dead, the copy is indistinguishable from a restart and is accepted.
    world.kill(3);
    sleep_secs(3).await;
    assert!(takes(&judge, 3, duplicate.boot(), vote(term, 3)).await);
    assert!(takes(&duplicate, 1, other, vote(term, 1)).await);
    duplicate.crash();
}

#[tokio::test(start_paused = true)]
async fn a_copy_of_a_live_voter_never_leads() {
    for seed in 0..8 {
        let mut world = World::with_seed(seed);
        world.start_all(3).await;
        let leader = world.leader().unwrap();
        let copied = (1..=3).find(|id| *id != leader).unwrap();
        let duplicate = world.open_copy(copied).await;
        world.kill(leader);
        for _ in 0..1000 {
            sleep_ms(10).await;
            assert_ne!(duplicate.status().role, Role::Leader, "seed {seed}");
        }
        world.until_leader(5).await;
        world.commit(copied, topic(1)).await;
        duplicate.crash();
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_that_restart_together_elect_a_leader_and_register() {
    let mut world = World::of(5).await;
    (1..=5).for_each(|id| world.kill(id));
    for id in 1..=5 {
        world.reopen(id).await;
    }
    // A leader is elected although no current boot is registered.
    world.until_leader(5).await;
    for id in 1..=5 {
        world.register(id).await;
    }
    world.until_equal().await;
}
