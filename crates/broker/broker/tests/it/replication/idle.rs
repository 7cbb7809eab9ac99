//! Partitions that have been idle for long, so that their followers sleep.

use tokio::time::{Instant, sleep};

use super::*;

const IDLE: Duration = Duration::from_secs(60);

async fn idle() -> (Replicas, NodeId) {
    let it = Replicas::new(3, Some(3), three_replicas()).await;
    it.send_retrying(it.leader(), "first").await;
    sleep(IDLE).await;
    let follower = it.other_than(it.leader());
    (it, follower)
}

#[tokio::test(start_paused = true)]
async fn a_record_and_a_deletion_reach_all_replicas_at_once() {
    let (it, follower) = idle().await;
    let before = it.state();
    for text in ["a", "b"] {
        let began = Instant::now();
        assert_eq!(it.send(it.leader(), text).await.unwrap().copies, 3);
        assert_eq!(began.elapsed(), Duration::ZERO);
        // A deleted topic makes the followers start new sessions.
        let other = it.nodes[0].add_topic(text, 3).await;
        sleep(IDLE).await;
        it.nodes[0].delete_topic(&other).await.unwrap();
        sleep(IDLE).await;
    }
    let began = Instant::now();
    let leader = it.node(it.leader());
    leader
        .delete_records(&it.name, it.id.index, offset(2))
        .await
        .unwrap();
    assert!(began.elapsed() < Duration::from_millis(50));
    assert_eq!((it.start(follower), it.state()), (offset(2), before));
}

#[tokio::test(start_paused = true)]
async fn a_silent_follower_leaves_the_in_sync_set_and_returns() {
    let (it, follower) = idle().await;
    for _ in 0..2 {
        it.hub.cut(follower, true);
        eventually("it leaves", || !it.in_sync().contains(&follower)).await;
        it.hub.cut(follower, false);
        eventually("it returns", || it.in_sync().contains(&follower)).await;
        sleep(IDLE).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_fenced_follower_leaves_the_in_sync_set_although_it_fetches() {
    let (it, follower) = idle().await;
    it.hub.fence(follower, true);
    sleep(Duration::from_millis(200)).await;
    assert!(!it.in_sync().contains(&follower));
}

#[tokio::test(start_paused = true)]
async fn the_traffic_for_a_new_topic_does_not_grow_with_the_other_partitions() {
    let mut traffic = Vec::new();
    for partitions in [3, 600] {
        let (hub, nodes) = Hub::with_options(3, three_replicas()).await;
        nodes[0].add_topic("idle", partitions).await;
        sleep(IDLE).await;
        hub.take_traffic(nodes[1].id);
        let name = nodes[0].add_topic("new", 3).await;
        let began = Instant::now();
        for partition in 0..3 {
            nodes[0].send_one(&name, partition, "a").await;
        }
        assert!(began.elapsed() < Duration::from_millis(50));
        sleep(Duration::from_secs(1)).await;
        traffic.push(hub.take_traffic(nodes[1].id).0);
    }
    assert!(traffic[1] < 2 * traffic[0], "{traffic:?}");
}

#[tokio::test(start_paused = true)]
async fn followers_do_not_list_all_partitions_for_each_deleted_topic() {
    let mut traffic = Vec::new();
    for deleted in [1, 5] {
        let (hub, nodes) = Hub::with_options(3, three_replicas()).await;
        nodes[0].add_topic("idle", 1_500).await;
        let names =
            join_all((0..deleted).map(async |n| nodes[0].add_topic(&format!("t{n}"), 3).await))
                .await;
        sleep(IDLE).await;
        hub.take_traffic(nodes[1].id);
        let until = Instant::now() + Duration::from_secs(2);
        for name in names {
            nodes[0].delete_topic(&name).await.unwrap();
            sleep(Duration::from_millis(50)).await;
        }
        tokio::time::sleep_until(until).await;
        traffic.push(hub.take_traffic(nodes[1].id).0);
    }
    assert!(traffic[1] < traffic[0] * 3 / 2, "{traffic:?}");
}
