//! Voter changes and fencing.

use std::time::Duration;

use catalog::{NodeState, RaftId};
use control::testing::MemoryDisk;
use model::NodeId;
use sorted::SortedSet;
use tokio::time::Instant;

use crate::helpers::{raft, remove_node, set_state, sleep_ms, sleep_secs, topic};
use crate::world::{Node, World};

impl World {
    fn voters(&self) -> SortedSet<u16> {
        let leader = self.leader().or_else(|| self.nodes.keys().next().copied());
        let status = self.control(leader.unwrap()).status();
        status.voters.iter().map(|voter| voter.node().0).collect()
    }

    async fn until_voters(&self, count: usize, seconds: u64) {
        let are_there = || self.voters().len() == count;
        self.until("the number of voters", seconds, are_there).await;
    }

    async fn until_fenced(&self, id: u16, seconds: u64) {
        self.until("fenced", seconds, || self.is_fenced(id)).await;
    }

    fn is_fenced(&self, id: u16) -> bool {
        let view = self.running().next().unwrap().view();
        view.node(NodeId(id)).unwrap().fenced
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_voter_is_replaced_by_a_spare_learner() {
    let mut world = World::of(7).await;
    assert_eq!(world.voters().len(), 5);
    let learners: Vec<u16> = (1..=7).filter(|id| !world.voters().contains(id)).collect();
    let mut voters = world.voters().into_iter();
    let dead = voters.find(|id| Some(*id) != world.leader()).unwrap();
    world.kill(dead);
    world
        .until("a follower votes instead", 10, || {
            let voters = world.voters();
            voters.len() == 5 && !voters.contains(&dead)
        })
        .await;
    assert!(world.voters().iter().any(|id| learners.contains(id)));
    let after = world.voters();
    world.start(dead).await.unwrap();
    sleep_secs(20).await;
    assert_eq!(world.voters(), after, "the voters do not change needlessly");
    world.until_equal().await;
}

#[tokio::test(start_paused = true)]
async fn dead_voters_stay_when_there_is_no_spare() {
    let mut world = World::of(5).await;
    let dead: Vec<u16> = (2..=5)
        .filter(|id| Some(*id) != world.leader())
        .take(2)
        .collect();
    for id in &dead {
        world.kill(*id);
        sleep_secs(20).await;
    }
    world.until_leader(5).await;
    assert_eq!(world.voters().len(), 5);
    assert!(dead.iter().all(|id| world.is_fenced(*id)));
    world.commit(world.leader().unwrap(), topic(1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_dead_node_is_fenced_after_a_delay_and_unfenced_when_it_returns() {
    let mut world = World::of(3).await;
    world.kill(3);
    sleep_secs(2).await;
    assert!(!world.is_fenced(3));
    world.until_fenced(3, 3).await;
    world.start(3).await.unwrap();
    world.until("3 is free", 2, || !world.is_fenced(3)).await;
    sleep_secs(5).await;
    assert!(!world.is_fenced(3));
}

#[tokio::test(start_paused = true)]
async fn a_removed_node_stops_following_and_never_comes_back() {
    let mut world = World::of(4).await;
    let gone = if world.leader() == Some(2) { 3 } else { 2 };
    world.commit(1, remove_node(gone)).await;
    world.kill(gone);
    world.nodes.get_mut(&gone).unwrap().disk = MemoryDisk::new();
    world
        .until("it has left the Raft membership", 10, || {
            world.running().all(|control| {
                let status = control.status();
                !status.voters.contains(&raft(gone)) && !status.learners.contains(&raft(gone))
            })
        })
        .await;
    let error = world.start(gone).await.unwrap_err();
    assert!(error.to_string().contains("removed"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_draining_leader_steps_down_and_votes_until_it_is_replaced() {
    let mut world = World::of(3).await;
    let drained = world.leader().unwrap();
    let set = |state| set_state(drained, state);
    world.commit(2, set(NodeState::Draining)).await;
    world.until_replaced(drained, 15).await;
    sleep_secs(20).await;
    assert_eq!(
        world.voters().len(),
        3,
        "two voters would tolerate no failure"
    );
    world.start(4).await.unwrap();
    world
        .until("the new one votes instead", 15, || {
            world.voters().len() == 3 && !world.voters().contains(&drained)
        })
        .await;
    world.commit(drained, set(NodeState::Active)).await;
    sleep_secs(20).await;
    assert!(
        !world.voters().contains(&drained),
        "the voters do not change needlessly"
    );
    world.start(5).await.unwrap();
    world.until_voters(5, 15).await;
}

#[tokio::test(start_paused = true)]
async fn removing_a_voter_without_a_spare_demotes_a_second_one() {
    let mut world = World::of(3).await;
    let leader = world.leader().unwrap();
    let gone = if leader == 2 { 3 } else { 2 };
    world.commit(leader, remove_node(gone)).await;
    world.kill(gone);
    world
        .until("one votes", 10, || {
            world.voters() == SortedSet::from([leader])
        })
        .await;
    let other = (1..=3).find(|id| *id != leader && *id != gone).unwrap();
    world.kill(other);
    world.commit(leader, topic(1)).await;
    // With two more live nodes, there are three voters again.
    world.start(other).await.unwrap();
    world.start(4).await.unwrap();
    world.until_voters(3, 15).await;
    world.until_equal().await;
}

#[tokio::test(start_paused = true)]
async fn a_removed_leader_is_replaced_and_leaves_the_raft_membership() {
    let mut world = World::of(4).await;
    let gone = world.leader().unwrap();
    let other = if gone == 1 { 2 } else { 1 };
    world.commit(other, remove_node(gone)).await;
    world
        .until("another leads without it", 20, || {
            let status = world.control(other).status();
            let leads = status.controller.is_some_and(|leader| leader != raft(gone));
            leads && !status.voters.contains(&raft(gone)) && !status.learners.contains(&raft(gone))
        })
        .await;
    world.kill(gone);
    world.commit(other, topic(1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_replaced_disk_votes_under_a_new_raft_id() {
    let mut world = World::of(3).await;
    world.commit(1, topic(1)).await;
    let lost = if world.leader() == Some(2) { 3 } else { 2 };
    world.kill(lost);
    world.nodes.get_mut(&lost).unwrap().disk = MemoryDisk::new();
    let error = world.start(lost).await.unwrap_err();
    assert!(error.to_string().contains("hark node replace"), "{error}");
    world.until_fenced(lost, 10).await;
    world.commit(1, world.forget_disk(1, lost)).await;
    world.start(lost).await.unwrap();
    let again = RaftId::new(NodeId(lost), 1);
    assert_eq!(world.control(lost).status().me, Some(again));
    world
        .until("it votes under its new name", 20, || {
            let status = world.control(1).status();
            status.voters.contains(&again)
                && !status.voters.contains(&raft(lost))
                && !status.learners.contains(&raft(lost))
        })
        .await;
    world.until_equal().await;
}

#[tokio::test(start_paused = true)]
async fn forgetting_a_disk_is_refused_if_the_other_voters_lack_a_majority() {
    let mut world = World::of(3).await;
    let leader = world.leader().unwrap();
    let others: Vec<u16> = (1..=3).filter(|id| *id != leader).collect();
    world.kill(others[0]);
    world.until_fenced(others[0], 10).await;
    world.kill(others[1]);
    sleep_secs(2).await;
    let forget = world.forget_disk(leader, others[0]);
    // If accepted, the command would commit once the fenced node returns, cut that node off, and leave no quorum.
    let refusal = world.control(leader).propose(forget).await.unwrap_err();
    assert!(refusal.to_string().contains("no majority"), "{refusal}");
    world.start(others[0]).await.unwrap();
    world.commit(leader, topic(1)).await;
}

#[tokio::test(start_paused = true)]
async fn voters_spread_over_racks() {
    let mut world = World::new();
    for id in 1..=9 {
        let rack = ["a", "b", "c"][usize::from(id) / 4];
        world.nodes.insert(id, Node::in_rack(rack));
        if id <= 3 {
            world.start(id).await.unwrap();
        }
    }
    world.until_voters(3, 20).await;
    for id in 4..=9 {
        world.start(id).await.unwrap();
    }
    world.until_voters(5, 20).await;
    sleep_secs(20).await;
    // The three founding voters are in rack a, so one of them must give up its vote.
    let mut by_rack = [1..=3, 4..=7, 8..=9].map(|ids| world.voters().range(ids).count());
    by_rack.sort_unstable();
    assert_eq!(by_rack, [1, 2, 2], "{:?}", world.voters());
}

#[tokio::test(start_paused = true)]
async fn the_next_leader_completes_a_joint_configuration() {
    for moment in 0..8 {
        let mut world = World::of(7).await;
        let leader = world.leader().unwrap();
        let voters = world.voters();
        let dead = *voters.iter().find(|id| **id != leader).unwrap();
        world.kill(dead);
        // Wait for the joint configuration in which a learner replaces the dead voter.
        let deadline = Instant::now() + Duration::from_secs(10);
        while world.control(leader).status().voters.len() != 6 {
            assert!(Instant::now() < deadline);
            sleep_ms(1).await;
        }
        sleep_ms(moment).await;
        world.kill(leader);
        world
            .until("five vote, and nothing is half done", 30, || {
                world.running().all(|control| {
                    let status = control.status();
                    status.stable && status.voters.len() == 5
                })
            })
            .await;
        let control = world.running().next().unwrap();
        control.propose(topic(1)).await.unwrap();
    }
}
