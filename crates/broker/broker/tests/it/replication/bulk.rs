//! Large batches are replicated apart from the small messages of other partitions.

use catalog::Command;
use model::TopicId;
use model::limits::TAIL_CACHE_BYTES_PER_PARTITION_MAX;
use tokio::time::{Instant, sleep};

use super::*;
use crate::fixtures::replicated_topic;

const BYTES_PER_SECOND: usize = 125_000;
/// Takes more than a second on the slow link.
const LARGE_BYTES: usize = 150_000;

/// Returns those of a topic's four partitions that node 0 leads.
fn led_by_node_0(hub: &Hub, topic: TopicId) -> Vec<u32> {
    let is_led = |index: &u32| {
        let index = PartitionIndex(*index);
        let id = PartitionId { topic, index };
        hub.catalog().partition(id).unwrap().leader == Some(NodeId(0))
    };
    (0..4).filter(is_led).collect()
}

#[tokio::test(start_paused = true)]
async fn a_small_message_overtakes_a_large_batch_on_a_slow_link() {
    for is_forwarded in [false, true] {
        let (hub, nodes) = Hub::with_options(2, options()).await;
        let new = NewTopic {
            partitions: Some(4),
            replication_factor: Some(2),
            ..NewTopic::named(topic("t"))
        };
        let created = nodes[0].create(new).await;
        until_applied(&nodes).await;
        let led = led_by_node_0(&hub, created.id);
        let through = &nodes[usize::from(is_forwarded)];
        let send = |index, text: &str| through.spawn_send(&created.name, index, &[text]);
        send(led[1], "first").await.unwrap().unwrap();
        hub.throttle(NodeId(0), BYTES_PER_SECOND);

        let large = send(led[0], &"x".repeat(LARGE_BYTES));
        let mut passed = 0;
        while !large.is_finished() {
            let sent = Instant::now();
            let receipts = send(led[1], "small").await.unwrap().unwrap();
            assert_eq!(receipts[0].copies, 2);
            let took = sent.elapsed();
            assert!(
                took < Duration::from_millis(100),
                "{took:?}, {is_forwarded}"
            );
            passed += 1;
            sleep(Duration::from_millis(100)).await;
        }
        assert!(passed >= 6, "{passed}");
        assert_eq!(large.await.unwrap().unwrap()[0].copies, 2);
    }
}

#[tokio::test(start_paused = true)]
async fn the_bulk_lane_is_used_as_soon_as_no_hub_runs_an_older_release() {
    let hub = Hub::registered(2);
    let older = NodeId(9);
    hub.register_older(older);
    hub.set_down(older, true);
    let nodes = join_all([0, 1].map(|id| hub.start(NodeId(id), options()))).await;
    let created = nodes[0].create(replicated_topic("t", 4, 2)).await;
    until_applied(&nodes).await;
    let led = led_by_node_0(&hub, created.id);
    let send = |index, text: &str| nodes[0].spawn_send(&created.name, index, &[text]);
    send(led[1], "first").await.unwrap().unwrap();
    hub.throttle(NodeId(0), BYTES_PER_SECOND);
    let overtakes = async || {
        sleep(Duration::from_secs(1)).await;
        let large = send(led[0], &"x".repeat(LARGE_BYTES));
        sleep(Duration::from_millis(100)).await;
        let sent = Instant::now();
        assert_eq!(send(led[1], "small").await.unwrap().unwrap()[0].copies, 2);
        let took = sent.elapsed();
        large.await.unwrap().unwrap();
        took < Duration::from_millis(100)
    };
    assert!(!overtakes().await);
    let remove = Command::RemoveNode {
        id: older,
        lose_partitions: true,
    };
    hub.agree(&remove).unwrap();
    assert!(overtakes().await);
}

#[tokio::test(start_paused = true)]
async fn followers_stay_in_sync_while_a_batch_crosses_a_slow_link() {
    for is_leader_slow in [false, true] {
        let it = Replicas::new(3, Some(3), options()).await;
        let leader = it.leader();
        it.send(leader, "first").await.unwrap();
        let slow = if is_leader_slow {
            leader
        } else {
            it.other_than(leader)
        };
        it.hub.throttle(slow, 2 * BYTES_PER_SECOND);
        let before = it.state();
        let sent = Instant::now();
        let receipt = it.send(leader, &"x".repeat(900_000)).await.unwrap();
        assert!(sent.elapsed() > Duration::from_secs(3));
        assert_eq!(receipt.copies, 3);
        sleep(TIMEOUT).await;
        assert_eq!(it.state(), before);
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_is_committed_without_a_follower_that_is_too_slow_or_receives_nothing() {
    type Fault = fn(&Hub, NodeId);
    let rows: [(Fault, u64); 3] = [
        (|_, _| {}, 9),
        (|hub, _| hub.stall_bulk(), 3),
        (|hub, follower| hub.cut(follower, true), 3),
    ];
    for (fault, seconds) in rows {
        let it = Replicas::new(3, Some(3), options()).await;
        let leader = it.leader();
        let follower = it.other_than(it.leader());
        it.send(leader, "first").await.unwrap();
        it.hub.throttle(follower, BYTES_PER_SECOND / 2);
        let sent = Instant::now();
        let large = it
            .node(leader)
            .spawn_send(&it.name, 0, &[&"x".repeat(900_000)]);
        sleep(Duration::from_millis(100)).await;
        fault(&it.hub, follower);
        assert_eq!(large.await.unwrap().unwrap()[0].copies, 2);
        assert_eq!(sent.elapsed().as_secs_f64().round() as u64, seconds);
        assert!(!it.in_sync().contains(&follower));
    }
}

#[tokio::test(start_paused = true)]
async fn small_and_large_batches_of_a_partition_keep_their_order_without_waiting_for_a_timer() {
    let it = Replicas::new(3, Some(3), options()).await;
    let large = "x".repeat(LARGE_BYTES);
    let texts = ["a", &large, &large, "b", &large, "c"];
    it.send(it.leader(), "first").await.unwrap();
    // The longer pause ends the followers' bulk fetches.
    for pause in [Duration::ZERO, Duration::from_secs(1)] {
        for text in texts {
            let sent = Instant::now();
            assert_eq!(it.send(it.leader(), text).await.unwrap().copies, 3);
            assert!(sent.elapsed() < Duration::from_millis(20));
            sleep(pause).await;
        }
    }
    let leader = it.node(it.leader());
    let sending = texts.map(|text| leader.spawn_send(&it.name, 0, &[text]));
    for sent in join_all(sending).await {
        assert_eq!(sent.unwrap().unwrap()[0].copies, 3);
    }
    it.until_converged().await;
}

#[tokio::test(start_paused = true)]
async fn large_batches_that_have_left_the_cache_are_read_once() {
    const BATCHES: usize = 20;
    let it = Replicas::new(2, Some(2), options()).await;
    let leader = it.node(it.leader());
    it.send(leader.id, "first").await.unwrap();
    it.hub.throttle(leader.id, 4 * BYTES_PER_SECOND);
    let large = "x".repeat(LARGE_BYTES);
    let before = leader.store.bytes_read();
    let sending = (0..BATCHES).map(|_| leader.spawn_send(&it.name, 0, &[&large]));
    for sent in join_all(sending).await {
        assert_eq!(sent.unwrap().unwrap()[0].copies, 2);
    }
    let uncached = BATCHES - TAIL_CACHE_BYTES_PER_PARTITION_MAX / LARGE_BYTES;
    let read = (leader.store.bytes_read() - before) / LARGE_BYTES;
    // The first one is either still in memory, or read by both lanes.
    assert!(read.abs_diff(uncached) <= 1, "{read} for {uncached}");
}

#[tokio::test(start_paused = true)]
async fn an_idle_follower_makes_no_bulk_fetches() {
    let it = Replicas::new(3, Some(3), options()).await;
    let mut idle_calls = Vec::new();
    for bytes in [1, LARGE_BYTES] {
        it.send(it.leader(), &"x".repeat(bytes)).await.unwrap();
        sleep(Duration::from_secs(5)).await;
        let before = it.hub.calls();
        sleep(Duration::from_secs(30)).await;
        idle_calls.push(it.hub.calls() - before);
    }
    assert!(idle_calls[1] <= idle_calls[0] * 11 / 10, "{idle_calls:?}");
}
