//! A batch that two nodes accept is delivered once if its reader can know that, and at least once in any case.

mod ids;

use std::time::Duration;

use broker::{GroupPollRequest, PollRequest, ReadStart};
use futures_util::future::join;
use model::{PartitionIndex, TopicName};
use sorted::SortedMap;
use test_broker::Retry;

use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub};
use crate::fixtures::{after, by_time, group_poll, offset, poll, producer_batch, texts};
use crate::gossip::Reader;

const COUNT: i32 = 100;

#[tokio::test(start_paused = true)]
async fn a_batch_accepted_by_two_nodes_at_once_is_read_once() {
    let (_hub, nodes, name) = Hub::with_gossip_topic(3, 3).await;
    let grant = nodes[0].new_producer_for(&name).await.unwrap().grant;
    let expected: Vec<String> = (0..COUNT).map(|number| format!("{number:04}")).collect();
    for (base, text) in (0..).zip(&expected) {
        let batch = producer_batch(grant, base, &[text]);
        let give = |node: usize| {
            let broker = &nodes[node].broker;
            broker.append_to(&name, 0, batch.clone())
        };
        let (first, second) = join(give(0), give(1)).await;
        first.unwrap();
        second.unwrap();
    }
    for node in &nodes {
        Reader::of(&node.broker, &name, expected.len()).await;
    }

    let mut read: SortedMap<String, u32> = SortedMap::new();
    let mut members = ["one", "two"].map(|consumer| GroupPollRequest {
        wait: Duration::from_millis(50),
        max_records: 10,
        ..group_poll(&name, consumer)
    });
    let retry = Retry::start();
    while read.len() < expected.len() {
        retry.pause(&read).await;
        for (member, node) in members.iter_mut().zip(&nodes) {
            let polled = node.poll_group(member.clone()).await;
            for text in texts(&polled.polled.records) {
                *read.entry(text).or_default() += 1;
            }
            member.done = Some(polled.polled.cursor);
        }
    }
    assert!(read.values().all(|times| *times == 1), "{read:?}");
}

/// Stores "copy" in the logs of nodes 0 and 1, followed in each by a message that names the node.
async fn store_twice(hub: &Hub, nodes: &[ClusterNode], name: &TopicName) {
    let grant = nodes[0].new_producer_for(name).await.unwrap().grant;
    let batch = producer_batch(grant, 0, &["copy"]);
    hub.part([nodes[0].id]);
    for (number, node) in nodes[..2].iter().enumerate() {
        node.send_batch(name, batch.clone()).await;
        node.send_texts(name, &[number.to_string()]).await;
    }

    hub.part([]);
    for node in nodes {
        Reader::of(node, name, 3).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_by_time_gets_one_copy_whatever_the_size_of_its_polls() {
    let (hub, nodes, name) = Hub::with_gossip_topic(2, 2).await;
    store_twice(&hub, &nodes, &name).await;

    for max_records in 1..=4 {
        let mut read = Vec::new();
        let mut start = ReadStart::Earliest;
        for node in nodes.iter().cycle().take(6) {
            let poll = PollRequest {
                max_records,
                wait: Duration::from_secs(1),
                ..poll(&name, start)
            };
            let polled = node.poll(by_time(poll)).await.unwrap();
            read.extend(texts(&polled.records));
            start = after(&polled);
        }
        read.sort();
        assert_eq!(read, ["0", "1", "copy"], "{max_records}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_is_not_skipped_in_favour_of_a_deleted_one() {
    for deleted in 0..2 {
        let (hub, nodes, name) = Hub::with_gossip_topic(2, 2).await;
        store_twice(&hub, &nodes, &name).await;
        let node = &nodes[0];
        node.delete_before(&name, PartitionIndex(deleted), offset(1))
            .await;

        assert!(
            Reader::of(node, &name, 3)
                .await
                .all()
                .contains(&"copy".to_owned())
        );
        let polled = node.poll_until(group_poll(&name, "one"), 2).await.polled;
        assert!(texts(&polled.records).contains(&"copy".to_owned()));
    }
}
