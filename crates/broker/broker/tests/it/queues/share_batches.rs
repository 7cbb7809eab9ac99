//! Share fetches that get stored batches.

use std::ops::Range;
use std::time::Duration;

use broker::{Broker, Lease, QueueSettingsChange, ShareFetch, ShareFetchTopic, Verdict};
use model::{Mode, NodeId, PartitionId, PartitionIndex};
use wire::Compression;

use super::cluster::Cluster;
use super::share_groups::client;
use super::{create, request};
use crate::calls::Calls as _;
use crate::fixtures::{batch_builder, topic};
use crate::node::Node;

/// The offsets of the records that came singly, and of the batches.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Drained {
    pub(crate) records: Vec<u64>,
    pub(crate) batches: Vec<Range<u64>>,
}

fn unordered() -> QueueSettingsChange {
    QueueSettingsChange {
        key_order: Some(Some(false)),
        ..QueueSettingsChange::default()
    }
}

pub(crate) async fn create_unordered(broker: &Broker) {
    create(broker, unordered()).await;
}

/// Fetches and acknowledges until "t" has no records left.
pub(crate) async fn drain(broker: &Broker) -> Drained {
    let mut all = Drained::default();
    let mut held = Vec::<Lease>::new();
    loop {
        let fetch = ShareFetch {
            group: "q".to_owned(),
            member: "one".to_owned(),
            topics: vec![ShareFetchTopic {
                name: topic("t"),
                partitions: (0..3).map(PartitionIndex).collect(),
                answers: vec![(Verdict::Ack, std::mem::take(&mut held))],
            }],
            max_records: 10,
            max_with_batch: 200,
            max_bytes: usize::MAX,
            wait: Duration::from_secs(2),
        };
        let mut fetched = client(broker).share_fetch(fetch).await.unwrap();
        let own = fetched.topics.remove(0).unwrap();
        assert!(own.refused.is_empty());
        for record in own.records {
            held.push(record.lease);
            all.records.push(record.delivered.offset.get());
        }
        for leased in own.batches {
            let header = leased.batch.header();
            assert!(!header.is_signed && !header.is_control);
            held.extend((0..header.record_count as usize).map(|it| leased.lease.after(it)));
            let offsets = header.base_offset.get()..header.next_offset().get();
            all.batches.push(offsets);
        }
        if held.is_empty() {
            return all;
        }
    }
}

/// Publishes a batch of 40 records to one partition, and returns its offsets.
async fn send_batch(broker: &Broker) -> Range<u64> {
    let batch = batch_builder(&["job"; 40]).build().unwrap();
    let first = broker.send_batch(&topic("t"), batch).await.offset.get();
    first..first + 40
}

#[tokio::test(start_paused = true)]
async fn batches_pass_through_another_node_in_both_modes_but_not_during_an_upgrade() {
    for mode in [Mode::Leader, Mode::Gossip] {
        let cluster = Cluster::new(mode).await;
        let (_, other) = cluster.node(1);
        other.configure_queue("q", unordered()).await.unwrap();
        assert_eq!(drain(other).await, Drained::default());
        let sent = send_batch(other).await;
        let drained = drain(other).await;
        assert_eq!((drained.records, drained.batches), (vec![], vec![sent]));

        cluster.hub.register_older(NodeId(9));
        let sent = Vec::from_iter(send_batch(other).await);
        let drained = drain(other).await;
        assert_eq!((drained.records, drained.batches), (sent, vec![]));
    }
}

#[tokio::test(start_paused = true)]
async fn batches_from_before_and_after_a_change_of_the_topic_keep_their_offsets() {
    let (node, _) = Node::in_memory().await;
    let name = node.add_topic("t", 1).await;
    // A queue without workers opens one record.
    node.send(&name, &["first"]).await;
    let before = send_batch(&node).await;
    node.switch(&name, Mode::Leader, Some(2)).await;
    let after = send_batch(&node).await;
    create_unordered(&node).await;
    let drained = drain(&node).await;
    assert_eq!(
        (drained.records, drained.batches),
        (vec![0], vec![before, after])
    );
}

#[tokio::test(start_paused = true)]
async fn damaged_and_undecodable_batches_are_not_sent() {
    let (node, store) = Node::in_memory().await;
    let name = node.add_topic("t", 1).await;
    node.send(&name, &["first"]).await;
    let damaged = send_batch(&node).await;
    let cut_short = |all: &[u8]| compress::compress(Compression::Gzip, &all[..all.len() - 1]);
    let malformed = batch_builder(&["job"; 40]).build_with(Compression::Gzip, cut_short);
    node.send_batch(&name, malformed.unwrap()).await;
    let sound = send_batch(&node).await;
    let topic = node.topic(&name).unwrap().id;
    let index = PartitionIndex(0);
    store
        .engine()
        .damage(PartitionId { topic, index }, damaged.start);

    create_unordered(&node).await;
    let drained = drain(&node).await;
    assert_eq!(drained.records, Vec::from_iter((0..1).chain(41..80)));
    assert_eq!(drained.batches, [sound]);
}

#[tokio::test(start_paused = true)]
async fn a_worker_and_a_share_consumer_divide_a_batch() {
    let (node, _) = Node::in_memory().await;
    node.add_topic("t", 1).await;
    create_unordered(&node).await;
    assert_eq!(drain(&node).await, Drained::default());
    send_batch(&node).await;
    let whole = send_batch(&node).await;
    let taken = node.take(request(3, Duration::from_secs(1))).await.unwrap();
    let offsets = taken.records.iter().map(|it| it.delivered.offset.get());
    assert_eq!(Vec::from_iter(offsets), [0, 1, 2]);
    let drained = drain(&node).await;
    let mut rest = drained.records;
    rest.extend(drained.batches.into_iter().flatten());
    rest.sort_unstable();
    assert_eq!(rest, Vec::from_iter(3..whole.end));
}
