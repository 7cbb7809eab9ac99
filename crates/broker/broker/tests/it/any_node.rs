//! Topics whose partitions are spread over several nodes: any node serves any request.

mod fetch;
pub(crate) mod groups;
mod latest;
mod minority;
mod registration;
mod response_limits;
mod shared;
mod unavailable;
mod unresponsive;
mod waiting;

use std::time::Duration;

use broker::{Broker, Delivered, PollRequest, PollResponse, Publish, ReadStart};
use model::{NodeId, PartitionIndex, TopicName};
use test_broker::eventually;
use tokio::time::timeout;

use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub};
use crate::fixtures::{keyed, peek, plain_batch, poll, texts};

const LONG: Duration = Duration::from_secs(20);

/// Creates a topic in which every node leads a partition, and waits until all nodes know it.
pub(crate) async fn spread(nodes: &[ClusterNode], name: &str, partitions: u32) -> TopicName {
    let name = nodes[0].add_topic(name, partitions).await;
    for node in nodes {
        eventually("all know the topic", || node.topic(&name).is_ok()).await;
        assert!(!led_by(&nodes[0].broker, &name, node.id).is_empty());
    }
    name
}

pub(crate) fn led_by(broker: &Broker, name: &TopicName, node: NodeId) -> Vec<u32> {
    let described = broker.topic(name).unwrap();
    let led = described.partitions.iter();
    let led = led.filter(|partition| partition.leader == Some(node));
    led.map(|partition| partition.index.0).collect()
}

fn wait(name: &TopicName, start: ReadStart) -> PollRequest {
    PollRequest {
        wait: LONG,
        ..poll(name, start)
    }
}

fn sorted(records: &[Delivered]) -> Vec<String> {
    let mut texts = texts(records);
    texts.sort_unstable();
    texts
}

/// Polls through the nodes round-robin until a poll returns no records.
async fn read_in_turn(nodes: &[ClusterNode], name: &TopicName, max: usize) -> Vec<Delivered> {
    let mut all = Vec::new();
    let mut start = ReadStart::Earliest;
    for turn in 0.. {
        let poll = PollRequest {
            max_records: max,
            ..peek(name, start)
        };
        let polled = nodes[turn % nodes.len()].poll(poll).await.unwrap();
        if polled.records.is_empty() {
            break;
        }
        assert!(polled.records.len() <= max);
        all.extend(polled.records);
        start = ReadStart::Cursor(polled.cursor);
    }
    all
}

#[tokio::test(start_paused = true)]
async fn records_are_published_and_read_through_any_node() {
    let (_hub, nodes, name) = Hub::with_spread_topic(3, 6).await;
    for number in 0..60_u32 {
        let node = &nodes[number as usize % 3];
        let partition = number % 6;
        let receipt = node.send_one(&name, partition, &number.to_string()).await;
        assert_eq!(receipt.partition, PartitionIndex(partition));
        assert_eq!(receipt.offset.get(), u64::from(number / 6));
        assert!(!receipt.duplicate);
    }
    for max in [7, 1_000] {
        let all = read_in_turn(&nodes, &name, max).await;
        assert_eq!(all.len(), 60, "at most {max} at once");
        for partition in 0..6 {
            let of_it = all.iter().filter(|d| d.partition.0 == partition).cloned();
            let expected: Vec<_> = (0..10).map(|n| (partition + n * 6).to_string()).collect();
            assert_eq!(texts(&of_it.collect::<Vec<_>>()), expected);
        }
    }
    for node in &nodes {
        let last = node.last(&name).await.unwrap().record.unwrap();
        assert_eq!(last.offset.get(), 9);
        let counters = node.monitor().counters();
        assert!(counters.published.records > 0, "{counters:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn records_of_a_key_keep_their_order_through_all_nodes() {
    let (_hub, nodes, name) = Hub::with_spread_topic(3, 6).await;
    for number in 0..30 {
        let record = keyed(&format!("key {}", number % 5), &number.to_string());
        let publish = Publish::new(&name, vec![record]);
        nodes[number % 3].submit(publish).await;
    }
    let all = read_in_turn(&nodes, &name, 4).await;
    for key in 0..5 {
        let key = format!("key {key}");
        let of_it = all
            .iter()
            .filter(|d| d.record.key.as_deref() == Some(key.as_bytes()));
        let numbers: Vec<u32> = texts(&of_it.cloned().collect::<Vec<_>>())
            .iter()
            .map(|text| text.parse().unwrap())
            .collect();
        assert_eq!(numbers.len(), 6);
        assert!(numbers.is_sorted(), "{key}: {numbers:?}");
        let newest = numbers.last().unwrap().to_string();
        for node in &nodes {
            let last = node.last_of_key(&name, &key.clone().into()).await;
            assert_eq!(texts(&[last.unwrap().record.unwrap()]), [newest.as_str()]);
        }
    }
}

/// Concurrent appends reach a remote leader in the order in which they were started.
#[tokio::test(start_paused = true)]
async fn forwarded_appends_keep_their_order() {
    let (hub, nodes, name) = Hub::with_spread_topic(2, 2).await;
    let partition = led_by(&nodes[1].broker, &name, NodeId(1))[0];
    let before = hub.calls();
    let appending = (0..200_u32).map(|number| {
        let batch = plain_batch(&[&number.to_string()]);
        nodes[0].append_to(&name, partition, batch)
    });
    let receipts = futures_util::future::join_all(appending).await;
    let offsets = receipts.into_iter().map(|r| r.unwrap().offset.get());
    assert_eq!(Vec::from_iter(offsets), Vec::from_iter(0..200));
    assert!(hub.calls() - before < 50, "queued appends are batched");
}

async fn polled(node: &ClusterNode, poll: PollRequest) -> PollResponse {
    let polled = timeout(LONG, node.poll(poll)).await;
    polled.unwrap().unwrap()
}

#[tokio::test(start_paused = true)]
async fn malformed_requests_are_rejected() {
    let (_hub, nodes, name) = Hub::with_spread_topic(2, 2).await;
    let rpc = nodes[0].rpc();
    for bytes in [
        &b""[..],
        b"\x01",
        b"\x02\0\0\0\0\0\0\0\0\x08\0",
        &[1; 300],
        &[0xff; 64],
    ] {
        let answer = rpc.answer(NodeId(1), bytes.to_vec().into()).await;
        assert_eq!(answer[..2], [1, 0], "refused: {bytes:?}");
    }
    let unknown_tag = bytes::Bytes::from_static(b"\x01\0\0\0\0\0\0\0\0\xfe");
    let answer = rpc.answer(NodeId(1), unknown_tag).await;
    let refusal = b"\x01\0\0\0\0\x2bRequestKind has no variant 254 (at byte 10)";
    assert_eq!(answer, refusal[..]);
    nodes[1].send_one(&name, 0, "a").await;
}
