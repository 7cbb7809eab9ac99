//! Reading in timestamp order across partitions and nodes.

use std::time::Duration;

use broker::{Broker, Publish, ReadStart};
use model::{PartitionIndex, TopicName};

use crate::calls::Calls as _;
use crate::cluster::Hub;
use crate::fixtures::{by_time, poll, record, replicated_topic, texts, timed};

async fn read_by_time(broker: &Broker, name: &TopicName, count: usize) -> Vec<String> {
    let mut read = Vec::new();
    let mut start = ReadStart::Earliest;
    while read.len() < count {
        let mut poll = poll(name, start);
        poll.wait = Duration::from_secs(20);
        poll.max_records = 2;
        let polled = broker.poll(by_time(poll)).await.unwrap();
        assert!(!polled.records.is_empty(), "only {read:?}");
        read.extend(texts(&polled.records));
        start = ReadStart::Cursor(polled.cursor);
    }
    read
}

#[tokio::test(start_paused = true)]
async fn a_reply_sorts_after_its_cause_despite_clock_skew() {
    let (_hub, nodes, name) = Hub::with_gossip_topic(3, 3).await;
    let mut ahead = record("0");
    // Simulate a node whose clock is ahead.
    ahead.timestamp = Some(nodes[2].now().after(Duration::from_millis(700)));
    let first = Publish::new(&name, vec![ahead]);
    nodes[2].submit(first).await;
    let mut expected = vec!["0".to_owned()];
    for number in 1..10 {
        let broker = &nodes[number * 2 % 3].broker;
        // Each node reads all earlier messages before publishing its reply.
        read_by_time(broker, &name, number).await;
        expected.push(number.to_string());
        broker.send_texts(&name, &expected[number..]).await;
    }
    for node in &nodes {
        assert_eq!(read_by_time(&node.broker, &name, 10).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn partitions_of_several_leaders_are_merged_by_timestamp() {
    let (_hub, nodes) = Hub::of(3).await;
    let name = nodes[0].create(replicated_topic("t", 5, 1)).await.name;
    for number in 0..40_u64 {
        let record = timed(1_000 + number, &number.to_string());
        let publish = Publish::new(&name, vec![record]).to(PartitionIndex(number as u32 * 7 % 5));
        nodes[0].submit(publish).await;
    }
    let expected: Vec<_> = (0..40).map(|number| number.to_string()).collect();
    assert_eq!(read_by_time(&nodes[1].broker, &name, 40).await, expected);
}
