//! Learners get new entries immediately, but fewer heartbeats than voters.

use catalog::RaftId;
use model::NodeId;

use crate::helpers::{sleep_ms, sleep_secs, topic};
use crate::world::World;

#[tokio::test(start_paused = true)]
async fn learners_get_fewer_heartbeats_but_entries_without_delay() {
    let world = World::of(9).await;
    let status = world.control(world.leader().unwrap()).status();
    sleep_secs(2).await;
    let before = world.arrived();
    sleep_secs(20).await;
    let after = world.arrived();
    let rate = |id: &RaftId| (after[&id.node().0] - before[&id.node().0]) as f64 / 20.0;
    let leader = world.leader().unwrap();
    for voter in status.voters.iter().filter(|id| id.node().0 != leader) {
        assert!(rate(voter) > 6.0, "{voter:?}: {}", rate(voter));
    }
    assert_eq!(status.learners.len(), 4);
    for learner in &status.learners {
        assert!(rate(learner) < 1.7, "{learner:?}: {}", rate(learner));
        assert!(rate(learner) > 1.0, "{learner:?}: {}", rate(learner));
    }
    // Reads need only a quorum of voters, so they send nothing extra to learners.
    let before = world.arrived();
    for _ in 0..200 {
        world.control(leader).fresh().await.unwrap();
    }
    let after = world.arrived();
    for learner in status.learners.iter().map(|id| id.node().0) {
        assert!(after[&learner] - before[&learner] < 10);
    }
    // Commits still reach learners without delay.
    for n in 0..20 {
        world.commit(leader, topic(n)).await;
        sleep_ms(20).await;
        for learner in &status.learners {
            let view = world.control(learner.node().0).view();
            assert_eq!(view.topics().count(), n as usize + 1, "{learner:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_learner_is_fenced_only_if_it_is_really_down() {
    let mut world = World::of(7).await;
    let leader = world.leader().unwrap();
    let status = world.control(leader).status();
    let mut learners = status.learners.iter().map(|id| id.node().0);
    let mistaken = learners.next().unwrap();
    let dead = learners.next().unwrap();
    let is_fenced = |world: &World, id| {
        let view = world.control(leader).view();
        view.node(NodeId(id)).unwrap().fenced
    };
    world.note(mistaken, false);
    for _ in 0..200 {
        sleep_ms(50).await;
        assert!(!is_fenced(&world, mistaken));
    }
    world.kill(dead);
    sleep_secs(5).await;
    assert!(is_fenced(&world, dead));
    world.commit(leader, topic(1)).await;
    world.start(dead).await.unwrap();
    world.until_equal().await;
}
