//! Long polls on partitions that other nodes lead.

use std::time::Duration;

use broker::ReadStart;
use model::{NodeId, TopicName};
use test_broker::eventually;
use tokio::time::{Instant, timeout};

use super::{LONG, led_by, spread, wait};
use crate::calls::Calls as _;
use crate::cluster::{Hub, polls_waiting};
use crate::fixtures::{after, texts};

#[tokio::test(start_paused = true)]
async fn a_record_on_any_node_wakes_a_long_poll() {
    let (hub, nodes, name) = Hub::with_spread_topic(3, 3).await;
    let mut start = ReadStart::Earliest;
    for round in 0..12_usize {
        let reader = round % 3;
        let writer = (round / 3) % 3;
        let owner = (round + 1) % 3;
        let waiting = nodes[reader].spawn_poll(wait(&name, start));
        let is_waiting = || nodes.iter().all(|node| node.polls_waiting() > 0);
        eventually("the poll waits on all nodes", is_waiting).await;
        let calls = hub.calls();
        let partition = led_by(&nodes[0].broker, &name, NodeId(owner as u16))[0];
        let begun = Instant::now();
        nodes[writer]
            .send_one(&name, partition, &round.to_string())
            .await;
        let polled = waiting.await.unwrap().unwrap();
        assert_eq!(begun.elapsed(), Duration::ZERO);
        assert_eq!(texts(&polled.records), [round.to_string()]);
        // At most one call for the publish, and two for each other node: one read and one wait.
        assert!(hub.calls() - calls <= 5, "no node busy-polls");
        start = after(&polled);
    }
}

#[tokio::test(start_paused = true)]
async fn a_dropped_poll_is_cancelled_on_all_nodes() {
    let (_hub, nodes, name) = Hub::with_spread_topic(3, 3).await;
    let waiting = nodes[0].spawn_poll(wait(&name, ReadStart::Latest));
    let waiters = || polls_waiting(&nodes);
    eventually("the poll waits on all nodes", || waiters() == 3).await;
    waiting.abort();
    eventually("no poll waits", || waiters() == 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_thousand_idle_readers_are_woken_by_one_record() {
    let (hub, nodes, name) = Hub::with_spread_topic(2, 2).await;
    let readers = (0..1_000).map(|_| nodes[0].spawn_poll(wait(&name, ReadStart::Latest)));
    let readers: Vec<_> = readers.collect();
    let waiting = || nodes[0].polls_waiting() == 1_000 && nodes[1].polls_waiting() == 1;
    eventually("all share one wait at the other node", waiting).await;
    let calls = hub.calls();
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(hub.calls(), calls, "waiting polls send no calls");
    let partition = led_by(&nodes[0].broker, &name, NodeId(1))[0];
    nodes[0].send_one(&name, partition, "news").await;
    for reader in readers {
        assert_eq!(texts(&reader.await.unwrap().unwrap().records), ["news"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiting_poll_survives_topic_deletion_and_node_shutdown() {
    let (_hub, nodes, name) = Hub::with_spread_topic(3, 3).await;
    let begin = |name: &TopicName| nodes[0].spawn_poll(wait(name, ReadStart::Latest));
    let waiting = begin(&name);
    let waiters = || polls_waiting(&nodes);
    eventually("the read waits", || waiters() == 3).await;
    nodes[1].delete_topic(&name).await.unwrap();
    eventually("the poll waits for a new topic", || waiters() == 1).await;
    nodes[2].send_one(&name, 0, "first").await;
    let first = timeout(LONG, waiting).await.unwrap().unwrap().unwrap();
    assert_eq!(texts(&first.records), ["first"]);
    let name = spread(&nodes, "u", 3).await;
    let waiting = begin(&name);
    eventually("the read waits", || waiters() == 3).await;
    // The poll keeps waiting when another node stops.
    nodes[2].close().await;
    let partition = led_by(&nodes[0].broker, &name, NodeId(1))[0];
    nodes[1].send_one(&name, partition, "a").await;
    assert_eq!(texts(&waiting.await.unwrap().unwrap().records), ["a"]);
    let waiting = begin(&name);
    nodes[1].until_waiting(1).await;
    nodes[0].close().await;
    let polled = timeout(LONG, waiting).await.unwrap().unwrap().unwrap();
    assert!(polled.records.is_empty());
}
