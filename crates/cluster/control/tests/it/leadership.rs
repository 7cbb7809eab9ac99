//! Elections and leadership transfers.

use std::time::Duration;

use control::Role;
use tokio::time::Instant;

use crate::helpers::{sleep_ms, sleep_secs, topic};
use crate::world::World;

#[tokio::test(start_paused = true)]
async fn a_dead_controller_is_replaced_within_three_seconds() {
    let mut world = World::of(5).await;
    for _ in 0..6 {
        let dead = world.until_leader(10).await;
        world.kill(dead);
        let died = Instant::now();
        let next = world.until_leader(3).await;
        world.control(next).propose(topic(dead.into())).await.ok();
        let took = died.elapsed();
        assert!(took <= Duration::from_secs(3), "{took:?}");
        world.start(dead).await.unwrap();
        world.until_equal().await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_highest_live_voter_leads_once_it_is_steady() {
    let mut world = World::of(3).await;
    assert_eq!(world.leader(), Some(1));
    sleep_secs(26).await;
    assert_eq!(world.leader(), Some(1), "30 s have not gone by");
    world.until_led_by(3, 10).await;
    let transferred = Instant::now();
    // Two more voters join. Node 5 gets leadership only a minute after the last transfer.
    world.start(4).await.unwrap();
    world.start(5).await.unwrap();
    world.converge(5).await;
    while transferred.elapsed() < Duration::from_secs(58) {
        assert_eq!(world.leader(), Some(3));
        sleep_secs(1).await;
    }
    world.until_led_by(5, 10).await;
    // Node 5 crashes, any other voter takes over, and node 5 regains leadership once it is steady.
    world.kill(5);
    world.until_leader(3).await;
    world.start(5).await.unwrap();
    let back = Instant::now();
    while back.elapsed() < Duration::from_secs(29) {
        assert_ne!(world.leader(), Some(5), "after {:?}", back.elapsed());
        sleep_secs(1).await;
    }
    world.until_led_by(5, 100).await;
}

#[tokio::test(start_paused = true)]
async fn commands_commit_while_leadership_moves() {
    let world = World::of(3).await;
    let mut slowest = Duration::ZERO;
    for n in 0..400 {
        let asked = Instant::now();
        let control = world.control(1 + (n % 3) as u16);
        control.propose(topic(n)).await.unwrap();
        slowest = slowest.max(asked.elapsed());
        sleep_ms(100).await;
    }
    assert_eq!(world.leader(), Some(3));
    assert!(slowest < Duration::from_secs(3), "{slowest:?}");
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_can_send_but_not_hear_loses_leadership_within_ten_seconds() {
    for with_commands in [false, true] {
        let world = World::of(5).await;
        let deaf = world.leader().unwrap();
        let others: Vec<u16> = (1..=5).filter(|id| *id != deaf).collect();
        if with_commands {
            let control = world.control(deaf).clone();
            tokio::spawn(async move { control.propose(topic(1)).await });
        }
        others.iter().for_each(|id| world.cut(*id, deaf, true));
        let term = world.control(deaf).status().term;
        world
            .until("another leads", 10, || {
                others.iter().any(|id| {
                    let status = world.control(*id).status();
                    status.role == Role::Leader && status.term > term
                })
            })
            .await;
        assert_eq!(world.control(deaf).status().controller, None);
        let outcome = world.control(others[0]).propose(topic(2)).await;
        assert!(outcome.is_ok(), "{outcome:?}");
        others.iter().for_each(|id| world.cut(*id, deaf, false));
        world.until_equal().await;
        world.until_leader(5).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_successor_never_takes_over_does_not_block_the_cluster() {
    let world = World::of(3).await;
    assert_eq!(world.leader(), Some(1));
    sleep_secs(27).await;
    // Gossip still sees node 3 and it is caught up, so the leader starts a transfer that cannot complete.
    world.isolate(3, true);
    sleep_secs(4).await;
    let asked = Instant::now();
    let mut outcome = world.control(2).propose(topic(1)).await;
    if outcome.is_err() {
        outcome = world.control(2).propose(topic(2)).await;
    }
    let took = asked.elapsed();
    assert!(outcome.is_ok(), "{outcome:?} after {took:?}");
    assert!(took < Duration::from_secs(12), "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_graceful_shutdown_transfers_leadership_at_once() {
    let mut world = World::of(3).await;
    let leader = world.leader().unwrap();
    let begin = Instant::now();
    let timeout = Duration::from_secs(5);
    world.control(leader).hand_over(timeout).await;
    world.kill(leader);
    let next = world.until_leader(1).await;
    world.commit(next, topic(1)).await;
    let took = begin.elapsed();
    assert!(took < Duration::from_secs(1), "{took:?}");
    // On a follower, the call returns immediately.
    let follower = (1..=3).find(|id| *id != leader && *id != next).unwrap();
    let begin = Instant::now();
    world.control(follower).hand_over(timeout).await;
    assert_eq!(
        (begin.elapsed(), world.leader()),
        (Duration::ZERO, Some(next))
    );
}

#[tokio::test(start_paused = true)]
async fn pre_vote_keeps_a_returning_node_from_deposing_the_leader() {
    let world = World::of(3).await;
    let term = world.control(1).status().term;
    world.isolate(2, true);
    sleep_secs(20).await;
    world.isolate(2, false);
    sleep_secs(5).await;
    assert_eq!(world.leader(), Some(1));
    assert_eq!(
        world.control(1).status().term,
        term,
        "pre-vote holds it back"
    );
    world.until_equal().await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_cut_off_is_replaced_and_follows_when_it_is_back() {
    let world = World::of(3).await;
    let old = world.leader().unwrap();
    let others: Vec<u16> = (1..=3).filter(|id| *id != old).collect();
    world.isolate(old, true);
    world.until_replaced(old, 5).await;
    world.commit(others[0], topic(1)).await;
    assert!(world.control(old).fresh().await.is_err());
    world.isolate(old, false);
    world.until_equal().await;
    assert_eq!(world.control(old).view().topics().count(), 1);
}

#[tokio::test(start_paused = true)]
async fn leadership_moves_to_the_most_up_to_date_responsive_voter() {
    for with_commands in [false, true] {
        let world = World::of(3).await;
        assert_eq!(world.leader(), Some(1));
        // Node 3 is unreachable, but alive in gossip. With commands, gossip also wrongly reports node 2 as down.
        world.cut_both_ways(1, 3, true);
        world.note(2, !with_commands);
        for n in 0..if with_commands { 18 } else { 0 } {
            world.commit(1, topic(n)).await;
        }
        sleep_secs(2).await;
        let begin = Instant::now();
        world.control(1).hand_over(Duration::from_secs(5)).await;
        world.until_led_by(2, 1).await;
        let took = begin.elapsed();
        assert!(took < Duration::from_secs(1), "{took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_proposal_to_an_isolated_leader_is_retried_once_a_new_leader_is_known() {
    let world = World::of(3).await;
    let isolated = world.leader().unwrap();
    let others = [1, 2, 3].into_iter().filter(|id| *id != isolated);
    world.isolate(isolated, true);
    let proposer = world.control(others.min().unwrap());
    // Propose late in the old leader's lease, so that the election ends long before the forwarded call times out.
    tokio::time::sleep(world.timings.election_max * 3 / 4).await;
    let sent = Instant::now();
    proposer.propose(topic(1)).await.unwrap();
    assert!(sent.elapsed() < world.timings.call, "{:?}", sent.elapsed());
}

#[tokio::test(start_paused = true)]
async fn the_failure_grace_delays_the_election_only_for_a_silent_leader() {
    let mut world = World::new();
    world.timings.failure_grace = Duration::from_secs(8);
    world.start_all(3).await;
    let term = world.control(2).status().term;
    world.isolate(1, true);
    sleep_secs(8).await;
    world.isolate(1, false);
    sleep_secs(3).await;
    assert_eq!(
        (world.leader(), world.control(2).status().term),
        (Some(1), term)
    );

    world.isolate(1, true);
    world.until_replaced(1, 12).await;
    world.isolate(1, false);
    world.until_equal().await;

    let dead = world.until_leader(3).await;
    world.kill(dead);
    world.until_leader(3).await;
}
