//! Replication of the catalog: proposals, reads, restarts and snapshots.

use std::time::Duration;

use catalog::{Command, CommandOutcome, Refusal};
use control::ProposeError;
use tokio::time::Instant;

use crate::helpers::{first_of, has_topic, sleep_ms, sleep_secs, topic};
use crate::world::World;

#[tokio::test(start_paused = true)]
async fn a_single_node_leads_and_commits_at_once() {
    let mut world = World::new();
    world.start(1).await.unwrap();
    let started = Instant::now();
    world.commit(1, topic(1)).await;
    assert!(started.elapsed() < Duration::from_millis(200));
    assert_eq!(world.leader(), Some(1));
    assert_eq!(world.control(1).view().topics().count(), 1);
}

#[tokio::test(start_paused = true)]
async fn any_node_can_propose_and_then_reads_its_own_write() {
    let world = World::of(3).await;
    for id in 1..=3 {
        let outcome = world.commit(id, topic(id.into())).await;
        assert!(matches!(outcome, CommandOutcome::Topic(_)), "{outcome:?}");
        assert!(has_topic(&world.control(id).view(), id.into()));
    }
    let again = world.control(2).propose(topic(1)).await;
    assert!(
        matches!(
            again,
            Err(ProposeError::Refused(_)) | Ok(CommandOutcome::Topic(_))
        ),
        "{again:?}"
    );
    let unknown = Command::DeleteTopic {
        id: model::TopicId::from_bytes([9; 16]),
    };
    let refused = world.control(3).propose(unknown).await;
    assert_eq!(refused, Err(ProposeError::Refused(Refusal::UnknownTopic)));
    world.until_equal().await;
}

#[tokio::test(start_paused = true)]
async fn a_fresh_view_includes_commits_from_other_nodes() {
    let world = World::of(3).await;
    for n in 0..20 {
        world.commit(1, topic(n)).await;
        let fresh = world.control(3).fresh().await.unwrap();
        assert_eq!(fresh.topics().count(), n as usize + 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_command_whose_response_is_lost_is_applied_once() {
    let world = World::of(3).await;
    let leader = world.leader().unwrap();
    let asks = if leader == 1 { 2 } else { 1 };
    let take = Command::TakeProducerIds { count: 10 };
    let before = first_of(&world.commit(asks, take.clone()).await);
    // The leader receives this node's requests, but its responses are lost for a while.
    world.cut(leader, asks, true);
    let control = world.control(asks).clone();
    let taking = tokio::spawn({
        let take = take.clone();
        async move { control.propose(take).await }
    });
    sleep_ms(2500).await;
    world.cut(leader, asks, false);
    let during = first_of(&taking.await.unwrap().unwrap());
    let after = first_of(&world.commit(asks, take).await);
    assert_eq!((during, after), (before + 10, before + 20));
}

#[tokio::test(start_paused = true)]
async fn without_a_quorum_nothing_commits_and_nothing_is_lost() {
    let mut world = World::of(3).await;
    world.commit(1, topic(1)).await;
    world.kill(2);
    world.kill(3);
    let started = Instant::now();
    let alone = world.control(1).propose(topic(2)).await;
    assert!(
        matches!(alone, Err(ProposeError::Unavailable(_))),
        "{alone:?}"
    );
    assert!(started.elapsed() < Duration::from_secs(13));
    assert!(world.control(1).fresh().await.is_err());
    world.start(2).await.unwrap();
    let view = world.control(2).fresh().await.unwrap();
    assert!(has_topic(&view, 1));
    world.start(3).await.unwrap();
    world.until_equal().await;
}

#[tokio::test(start_paused = true)]
async fn commits_survive_a_power_failure_of_all_nodes() {
    let mut world = World::of(3).await;
    for n in 0..30 {
        world.commit(1, topic(n)).await;
    }
    let fingerprint = world.control(1).view().fingerprint();
    for id in 1..=3 {
        world.kill(id);
    }
    // Open two nodes before registering either, because registering needs a quorum.
    world.reopen(1).await;
    world.reopen(2).await;
    let view = world.control(1).fresh().await.unwrap();
    assert_eq!(view.topics().count(), 30);
    assert_eq!(view.fingerprint(), fingerprint);
    world.register(1).await;
    world.register(2).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_restarts_without_a_quorum_applies_its_recent_commits() {
    let mut world = World::of(7).await;
    world.commit(1, topic(1)).await;
    sleep_secs(1).await;
    let commits = |world: &World| {
        let disks = world.nodes.values().map(|node| node.disk.commits());
        disks.collect::<Vec<_>>()
    };
    let before = commits(&world);
    sleep_secs(10).await;
    assert_eq!(commits(&world), before, "an idle node writes nothing");
    for id in 1..=7 {
        world.kill(id);
    }
    for id in 1..=7 {
        let view = world.reopen(id).await.view();
        assert!(has_topic(&view, 1));
        world.kill(id);
    }
}

#[tokio::test(start_paused = true)]
async fn a_lagging_node_catches_up_from_a_snapshot() {
    let mut world = World::with_snapshots(3, 50).await;
    world.kill(3);
    for n in 0..300 {
        world.commit(1, topic(n)).await;
    }
    let purged = world.control(1).status().purged;
    assert!(purged.is_some_and(|purged| purged > 200), "{purged:?}");
    world.start(3).await.unwrap();
    world.until_equal().await;
    assert_eq!(world.control(3).view().topics().count(), 300);
    world.kill(3);
    world.start(3).await.unwrap();
    world.until_equal().await;
    assert_eq!(world.control(3).view().topics().count(), 300);
}

#[tokio::test(start_paused = true)]
async fn a_failed_sync_stops_only_that_node() {
    let world = World::of(3).await;
    let leader = world.leader().unwrap();
    world.nodes[&leader].disk.fail("the disk is on fire");
    let other = if leader == 1 { 2 } else { 1 };
    world.commit(other, topic(1)).await;
    world
        .until("the failed one says so", 30, || {
            let status = world.control(leader).status();
            status.failure.is_some_and(|why| why.contains("on fire"))
        })
        .await;
    world.commit(other, topic(2)).await;
    assert_eq!(world.control(other).view().topics().count(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_lost_snapshot_delays_its_node_only_briefly() {
    let world = World::with_snapshots(3, 50).await;
    world.cut_both_ways(1, 3, true);
    for n in 0..300 {
        world.commit(1, topic(n)).await;
    }
    // By now the leader is sending the snapshot over the cut link.
    sleep_secs(1).await;
    world.cut_both_ways(1, 3, false);
    let last = world.control(1).status().applied;
    world
        .until("it has everything", 6, || {
            world.control(3).status().applied >= last
        })
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_killed_as_it_applies_a_change_restarts_with_it() {
    // The leader, a follower and an edge node.
    for (place, is_edge) in [(0, false), (1, false), (0, true)] {
        let mut world = World::of(3).await;
        world.edges.insert(4);
        world.start(4).await.unwrap();
        world.until_equal().await;
        let leader = world.until_leader(10).await;
        let id = if is_edge {
            4
        } else {
            (leader - 1 + place) % 3 + 1
        };
        world.nodes[&id]
            .disk
            .set_sync_time(Duration::from_millis(20));
        let proposer = world.control(leader).clone();
        let proposal = tokio::spawn(async move { proposer.propose(topic(1)).await });
        let mut view = world.control(id).watch();
        drop(view.wait_for(|it| has_topic(it, 1)).await.unwrap());
        (1..=4).for_each(|id| world.kill(id));
        proposal.abort();
        assert!(has_topic(&world.reopen(id).await.view(), 1), "node {id}");
    }
}
