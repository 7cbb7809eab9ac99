//! Reading in timestamp order across partitions and nodes.

use std::time::Duration;

use broker::{Acks, Broker, NewTopic, Publish, Start};
use model::{PartitionIndex, Timestamp, TopicName};

use crate::cluster::Hub;
use crate::fetch::by_time;
use crate::gossip::{cluster_with, send};
use crate::node::{poll, record, texts, topic};

async fn read_by_time(broker: &Broker, name: &TopicName, count: usize) -> Vec<String> {
    let (mut read, mut start) = (Vec::new(), Start::Earliest);
    while read.len() < count {
        let mut poll = poll(name, start);
        poll.wait = Duration::from_secs(20);
        poll.max_records = 2;
        let polled = broker.poll(by_time(poll)).await.unwrap();
        assert!(!polled.records.is_empty(), "only {read:?}");
        read.extend(texts(&polled.records));
        start = Start::Cursor(polled.cursor);
    }
    read
}

#[tokio::test(start_paused = true)]
async fn a_reply_sorts_after_its_cause_despite_clock_skew() {
    let (_hub, nodes, name) = cluster_with(3, 3).await;
    let mut ahead = record("0");
    // Simulate a node whose clock is ahead.
    ahead.timestamp = Some(nodes[2].broker.now().after(Duration::from_millis(700)));
    let first = Publish::new(&name, vec![ahead]);
    nodes[2].broker.publish(first, Acks::Usual).await.unwrap();
    let mut expected = vec!["0".to_owned()];
    for number in 1..10 {
        let broker = &nodes[number * 2 % 3].broker;
        // Each node reads all earlier messages before publishing its reply.
        read_by_time(broker, &name, number).await;
        expected.push(number.to_string());
        send(broker, &name, &expected[number..]).await;
    }
    for node in &nodes {
        assert_eq!(read_by_time(&node.broker, &name, 10).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn partitions_of_several_leaders_are_merged_by_timestamp() {
    let (_hub, nodes) = Hub::of(3).await;
    let name = topic("t");
    let new = NewTopic {
        partitions: Some(5),
        replication_factor: Some(1),
        ..NewTopic::named(name.clone())
    };
    nodes[0].broker.create_topic(new).await.unwrap();
    for number in 0..40_i64 {
        let mut record = record(&number.to_string());
        record.timestamp = Timestamp::from_millis(1_000 + number);
        let publish = Publish::new(&name, vec![record]).to(PartitionIndex(number as u32 * 7 % 5));
        nodes[0].broker.publish(publish, Acks::Usual).await.unwrap();
    }
    let expected: Vec<_> = (0..40).map(|number| number.to_string()).collect();
    assert_eq!(read_by_time(&nodes[1].broker, &name, 40).await, expected);
}
