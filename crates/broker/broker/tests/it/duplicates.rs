//! A batch that two nodes accept at the same time is delivered once, to plain consumers and to groups.

use std::collections::BTreeMap;
use std::time::Duration;

use broker::GroupPoll;
use futures_util::future::join;
use model::PartitionIndex;
use test_broker::Retry;

use crate::gossip::{Reader, cluster_with};
use crate::groups::group_poll;
use crate::idempotence::batch;
use crate::node::{AppendAcked, texts};

const COUNT: i32 = 100;

#[tokio::test(start_paused = true)]
async fn a_batch_accepted_by_two_nodes_at_once_is_read_once() {
    let (_hub, nodes, name) = cluster_with(3, 3).await;
    let grant = nodes[0].broker.new_producer_for(&name).await.unwrap().grant;
    let expected: Vec<String> = (0..COUNT).map(|number| format!("{number:04}")).collect();
    for (base, text) in (0..).zip(&expected) {
        let batch = batch(grant, 0, base, &[text]);
        let give = |node: usize| {
            let broker = &nodes[node].broker;
            broker.append_acked(&name, PartitionIndex(0), batch.clone())
        };
        let (first, second) = join(give(0), give(1)).await;
        first.unwrap();
        second.unwrap();
    }
    for node in &nodes {
        let mut reader = Reader::default();
        reader.read_all(&node.broker, &name, expected.len()).await;
    }

    let mut read: BTreeMap<String, u32> = BTreeMap::new();
    let mut members = ["one", "two"].map(|consumer| GroupPoll {
        wait: Duration::from_millis(50),
        max_records: 10,
        ..group_poll(&name, consumer)
    });
    let retry = Retry::start();
    while read.len() < expected.len() {
        retry.pause(&read).await;
        for (member, node) in members.iter_mut().zip(&nodes) {
            let polled = node.broker.group_poll(member.clone(), None).await.unwrap();
            for text in texts(&polled.polled.records) {
                *read.entry(text).or_default() += 1;
            }
            member.done = Some(polled.polled.cursor);
        }
    }
    assert!(read.values().all(|times| *times == 1), "{read:?}");
}
