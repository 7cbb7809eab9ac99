//! Limits on the size of responses between nodes, and on the memory of queued responses.

use broker::{Delivered, GroupPollRequest, PollRequest, ReadStart};
use model::limits::{PEER_ANSWER_BYTES_PER_NODE_MAX, POLL_RECORDS_MAX};
use model::{NodeId, PartitionIndex, TopicName};
use test_broker::eventually;

use super::groups::{choose_coordinators, coordinator, poll_in};
use super::{LONG, led_by, polled, spread, wait};
use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub};
use crate::fixtures::{after, peek, publish_of, texts};

async fn send_large(
    node: &ClusterNode,
    name: &TopicName,
    partition: u32,
    count: usize,
    size: usize,
) {
    let text = |number: usize| format!("{number:04}{}", "x".repeat(size));
    let texts = Vec::from_iter((0..count).map(text));
    let publish = publish_of(name, &texts).to(PartitionIndex(partition));
    node.submit(publish).await;
}

/// A congested link delays only the large responses queued on it, and their memory is bounded.
#[tokio::test(start_paused = true)]
async fn queued_responses_use_bounded_memory() {
    const POLLS: usize = 10;
    let (hub, nodes, name) = Hub::with_spread_topic(2, 2).await;
    let partition = led_by(&nodes[0].broker, &name, NodeId(1))[0];
    for _ in 0..9 {
        send_large(&nodes[1], &name, partition, 1, 900_000).await;
    }
    hub.congest(NodeId(1));
    // Equal polls would share one response.
    let poll = |number| PollRequest {
        partitions: Some(vec![PartitionIndex(partition)]),
        max_records: POLL_RECORDS_MAX - number,
        ..wait(&name, ReadStart::Earliest)
    };
    let polls: [_; POLLS] = std::array::from_fn(|number| nodes[0].spawn_poll(poll(number)));
    let is_full = || hub.queued_bytes_max() > PEER_ANSWER_BYTES_PER_NODE_MAX * 3 / 4;
    eventually("responses are queued", is_full).await;
    // Small responses bypass the queue.
    nodes[0].send_one(&name, partition, "small").await;
    let mut moved = 0;
    let is_over = || {
        moved += hub.release_queued();
        polls.iter().all(tokio::task::JoinHandle::is_finished)
    };
    eventually("all are answered", is_over).await;
    for poll in polls {
        let polled = poll.await.unwrap().unwrap();
        assert!(polled.records.len() >= 8, "{}", polled.records.len());
    }
    assert!(hub.queued_bytes_max() <= PEER_ANSWER_BYTES_PER_NODE_MAX);
    assert!(moved > PEER_ANSWER_BYTES_PER_NODE_MAX, "{moved}");
}

/// A coordinator reads records for remote members only after reserving memory for the response.
#[tokio::test(start_paused = true)]
async fn remote_group_polls_reserve_memory_before_reading() {
    const POLLS: usize = 10;
    let (hub, nodes) = Hub::without_balancer(2).await;
    let name = spread(&nodes, "t", 2).await;
    let partition = led_by(&nodes[0].broker, &name, NodeId(1))[0];
    choose_coordinators(&nodes[0], &name).await;
    let groups = (0..).map(|number| format!("g{number}"));
    let groups = groups.filter(|group| coordinator(&hub, group) == NodeId(1));
    let groups: Vec<String> = groups.take(POLLS).collect();
    for group in &groups {
        nodes[0].poll_until(poll_in(group, &name, "one"), 2).await;
    }
    for _ in 0..9 {
        send_large(&nodes[1], &name, partition, 1, 900_000).await;
    }
    hub.congest(NodeId(1));
    let polls = groups.iter().map(|group| {
        nodes[0].spawn_group_poll(GroupPollRequest {
            wait: LONG,
            max_records: POLL_RECORDS_MAX,
            ..poll_in(group, &name, "one")
        })
    });
    let polls: Vec<_> = polls.collect();
    let is_full = || hub.queued_bytes_max() > PEER_ANSWER_BYTES_PER_NODE_MAX * 3 / 4;
    eventually("responses are queued", is_full).await;
    // Give the remaining polls time to read their records, which they must not do.
    for number in 0..POLLS {
        nodes[0]
            .send_one(&name, partition, &number.to_string())
            .await;
    }
    let read = nodes[1].monitor().counters().delivered.bytes;
    assert!(read <= PEER_ANSWER_BYTES_PER_NODE_MAX as u64, "{read}");
    let is_over = || {
        hub.release_queued();
        polls.iter().all(tokio::task::JoinHandle::is_finished)
    };
    eventually("all are answered", is_over).await;
    for poll in polls {
        let polled = poll.await.unwrap().polled;
        assert!(polled.records.len() >= 8, "{}", polled.records.len());
    }
}

async fn read_in_pieces(node: &ClusterNode, name: &TopicName) -> Vec<Delivered> {
    let mut all = Vec::new();
    let mut start = ReadStart::Earliest;
    loop {
        let poll = PollRequest {
            max_records: 25,
            ..peek(name, start)
        };
        let polled = polled(node, poll).await;
        if polled.records.is_empty() {
            return all;
        }
        assert!(polled.records.len() <= 25 && polled.gaps.is_empty());
        start = after(&polled);
        all.extend(polled.records);
    }
}

#[tokio::test(start_paused = true)]
async fn a_small_poll_transfers_only_part_of_a_large_batch() {
    let (hub, nodes, name) = Hub::with_spread_topic(2, 2).await;
    let partition = led_by(&nodes[0].broker, &name, NodeId(1))[0];
    for _ in 0..2 {
        send_large(&nodes[1], &name, partition, 500, 1000).await;
    }
    nodes[1].send_one(&name, partition, "last").await;
    let direct = read_in_pieces(&nodes[1], &name).await;
    let before = hub.answer_bytes();
    let through = read_in_pieces(&nodes[0], &name).await;
    assert_eq!(through, direct);
    assert_eq!(texts(&through).len(), 1001);
    let moved = hub.answer_bytes() - before;
    // Allow some overhead: near its end, a batch is sent whole instead of being split.
    assert!(moved < 2_500_000, "{moved} bytes for about 1,000,000");
}
