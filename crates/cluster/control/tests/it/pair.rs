//! Two-node clusters, in which one node is the sole voter and the leader.

use std::time::Duration;

use catalog::{NodeState, RaftId, Refusal};
use control::ProposeError;
use sorted::SortedSet;
use tokio::time::Instant;

use crate::helpers::{raft, remove_node, set_state, sleep_ms, sleep_secs, topic};
use crate::world::World;

fn only(id: u16) -> SortedSet<RaftId> {
    SortedSet::from([raft(id)])
}

impl World {
    async fn until_alone(&self, id: u16, seconds: u64) {
        self.until("it votes alone, and leads", seconds, || {
            let status = self.control(id).status();
            self.leader() == Some(id) && status.voters == only(id) && status.stable
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_voter_tolerates_the_loss_of_the_learner() {
    let mut world = World::of(2).await;
    assert_eq!(world.control(1).status().voters, only(1));
    world.kill(2);
    world.commit(1, topic(1)).await;
    world.start(2).await.unwrap();
    world.until_equal().await;
}

#[tokio::test(start_paused = true)]
async fn the_vote_moves_to_the_higher_node_without_blocking_commands() {
    let world = World::of(2).await;
    let begin = Instant::now();
    let mut slowest = Duration::ZERO;
    for n in 0..400 {
        let asked = Instant::now();
        let control = world.control(1 + (n % 2) as u16);
        control.propose(topic(n)).await.unwrap();
        slowest = slowest.max(asked.elapsed());
        if begin.elapsed() < Duration::from_secs(29) {
            assert_eq!(world.leader(), Some(1), "30 s have not gone by");
        }
        sleep_ms(100).await;
    }
    assert!(slowest < Duration::from_secs(1), "{slowest:?}");
    world.until_alone(2, 1).await;
    // The vote does not move back.
    sleep_secs(200).await;
    world.until_alone(2, 1).await;
    world.until_equal().await;
    assert_eq!(world.control(1).view().topics().count(), 400);
}

#[tokio::test(start_paused = true)]
async fn the_only_voter_cannot_be_removed_before_it_has_given_its_vote_away() {
    let world = World::of(2).await;
    let remove = remove_node(1);
    let refused = world.control(2).propose(remove.clone()).await;
    match refused {
        Err(ProposeError::Refused(Refusal::Invalid(why))) => {
            assert!(why.contains("drain"), "{why}");
        }
        other => panic!("{other:?}"),
    }
    world.commit(2, set_state(1, NodeState::Draining)).await;
    world.until_alone(2, 10).await;
    world.commit(2, remove).await;
    world.commit(2, topic(1)).await;
    world
        .until("it is forgotten", 10, || {
            world.control(2).status().learners.is_empty()
        })
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_graceful_shutdown_moves_the_only_vote() {
    let mut world = World::of(2).await;
    let begin = Instant::now();
    world.control(1).hand_over(Duration::from_secs(5)).await;
    world.kill(1);
    world.until_alone(2, 1).await;
    world.commit(2, topic(1)).await;
    let took = begin.elapsed();
    assert!(took < Duration::from_secs(1), "{took:?}");
    world.start(1).await.unwrap();
    world.until_equal().await;
    // A draining node does not get the vote.
    world.commit(2, set_state(1, NodeState::Draining)).await;
    let timeout = Duration::from_secs(5);
    world.control(2).hand_over(timeout).await;
    assert_eq!(world.control(2).status().voters, only(2));
}

#[tokio::test(start_paused = true)]
async fn the_only_voter_keeps_its_vote_while_the_other_does_not_answer() {
    let mut world = World::of(2).await;
    // Cut the link while gossip still sees node 2.
    world.cut_both_ways(1, 2, true);
    for n in 0..100 {
        sleep_secs(1).await;
        assert_eq!(world.control(1).status().voters, only(1), "after {n} s");
    }
    world.commit(1, topic(1)).await;
    let begin = Instant::now();
    world.control(1).hand_over(Duration::from_secs(5)).await;
    assert_eq!(begin.elapsed(), Duration::ZERO);
    // The voter can restart without the other node.
    world.kill(1);
    world.start(1).await.unwrap();
    world.commit(1, topic(2)).await;
}

#[tokio::test(start_paused = true)]
async fn the_only_voter_keeps_its_vote_if_the_other_has_just_stopped() {
    let mut world = World::of(2).await;
    world.kill(2);
    world.control(1).hand_over(Duration::from_secs(5)).await;
    world.kill(1);
    world.start(1).await.unwrap();
    world.commit(1, topic(1)).await;
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_move_of_the_vote_settles_once_both_nodes_run() {
    for moment in 0..12 {
        let mut world = World::of(2).await;
        let giving = world.control(1).clone();
        tokio::spawn(async move { giving.hand_over(Duration::from_secs(5)).await });
        sleep_ms(moment).await;
        let dead = 1 + (moment % 2) as u16;
        world.kill(dead);
        sleep_secs(10).await;
        world.restart_together(&[dead]).await;
        world
            .until("one of them votes, and leads", 30, || {
                let leader = world.leader();
                leader.is_some_and(|id| world.control(id).status().voters == only(id))
            })
            .await;
        world.commit(2, topic(1)).await;
        world.until_equal().await;
    }
}
