//! A batch that two nodes accept at the same time is delivered once, to plain consumers and to groups.

use std::time::Duration;

use broker::GroupPollRequest;
use futures_util::future::join;
use sorted::SortedMap;
use test_broker::Retry;

use crate::calls::Calls as _;
use crate::cluster::Hub;
use crate::fixtures::{group_poll, producer_batch, texts};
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
