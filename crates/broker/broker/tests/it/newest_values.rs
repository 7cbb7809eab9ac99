//! In a gossip topic, a write replaces every value of its key that has reached the node, whatever the clocks say. A late
//! message replaces no newer value.

use std::time::Duration;

use broker::Publish;
use model::{Mode, NodeId, Record, Timestamp, TopicName};
use test_broker::{options, until};
use tokio::time::sleep;
use wire::BatchBuilder;

use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub, until_applied};
use crate::fixtures::{keyed, texts, three_replicas, topic_in_mode};

const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

/// Returns the timestamp in the receipt.
async fn set(node: &ClusterNode, name: &TopicName, key: &str, text: &str) -> Timestamp {
    let receipts = node
        .submit(Publish::new(name, vec![keyed(key, text)]))
        .await;
    receipts[0].timestamp
}

async fn until_value(nodes: &[ClusterNode], name: &TopicName, expected: &str) {
    for node in nodes {
        let value = async || {
            let found = node.last_of_key(name, &"k".into()).await.unwrap().record;
            texts(found.as_slice())
        };
        until(value, |it| *it == [expected]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_wrong_clock_pins_no_value_and_drags_no_other_key() {
    let (hub, mut nodes, name) = Hub::with_gossip_topic(2, 2).await;
    hub.set_clock(NodeId(0), YEAR);
    let future = set(&nodes[0], &name, "k", "ahead").await;
    until_value(&nodes, &name, "ahead").await;
    assert!(set(&nodes[1], &name, "k", "right").await > future);
    until_value(&nodes, &name, "right").await;
    assert!(set(&nodes[1], &name, "other", "1").await < future.before(YEAR / 2));

    hub.set_clock(NodeId(0), Duration::ZERO);
    set(&nodes[0], &name, "k", "corrected").await;
    until_value(&nodes, &name, "corrected").await;
    assert!(set(&nodes[0], &name, "other", "2").await < future.before(YEAR / 2));

    let crashed = hub.crash(nodes.pop().unwrap());
    nodes.push(hub.restart(crashed, options()).await);
    set(&nodes[1], &name, "k", "restarted").await;
    until_value(&nodes, &name, "restarted").await;
}

#[tokio::test(start_paused = true)]
async fn a_batch_of_a_client_is_dated_only_if_its_timestamp_is_a_clock_reading() {
    let (hub, nodes, name) = Hub::with_gossip_topic(2, 2).await;
    let now = set(&nodes[1], &name, "other", "1").await;
    hub.set_clock(NodeId(0), YEAR);
    set(&nodes[0], &name, "k", "ahead").await;
    until_value(&nodes, &name, "ahead").await;
    let batch = |text, timestamp| {
        let mut builder = BatchBuilder::new(now);
        builder
            .push(&Record {
                timestamp: Some(timestamp),
                ..keyed("k", text)
            })
            .unwrap();
        builder.build().unwrap()
    };
    let historic = now.before(YEAR);
    assert_eq!(
        nodes[1]
            .send_batch(&name, batch("historic", historic))
            .await
            .timestamp,
        historic
    );
    nodes[1].send_batch(&name, batch("current", now)).await;
    until_value(&nodes, &name, "current").await;
}

/// Returns three nodes with a compacted gossip topic. The last one has no memory for keys.
async fn with_table() -> (std::sync::Arc<Hub>, Vec<ClusterNode>, TopicName) {
    let hub = Hub::registered(3);
    let mut nodes = Vec::new();
    for id in 0..3 {
        let mut options = three_replicas();
        options.memory.keys *= usize::from(id < 2);
        nodes.push(hub.start(NodeId(id), options).await);
    }
    let new = topic_in_mode("t", Mode::Gossip, None);
    let name = nodes[0].create(new).await.name;
    nodes[0].set_compaction(&name, true).await.unwrap();
    until_applied(&nodes).await;
    (hub, nodes, name)
}

#[tokio::test(start_paused = true)]
async fn a_late_message_replaces_only_an_older_value() {
    for modes in [&[Mode::Leader][..], &[Mode::Leader, Mode::Gossip]] {
        let (hub, nodes, name) = with_table().await;
        let write = async |node: usize, key, text| {
            set(&nodes[node], &name, key, text).await;
            sleep(Duration::from_millis(2)).await;
        };
        write(2, "k", "own").await;
        until_value(&nodes, &name, "own").await;
        hub.set_down(NodeId(2), true);
        // A later record of the same log wins, whatever its timestamp.
        let historic = Record {
            timestamp: Some(nodes[2].now().before(YEAR)),
            ..keyed("k", "late")
        };
        nodes[2].submit(Publish::new(&name, vec![historic])).await;
        write(2, "before", "late").await;
        write(2, "after", "late").await;
        write(2, "replaced", "late").await;
        write(0, "before", "gossiped").await;
        write(0, "replaced", "gossiped").await;
        // The value before this one counts no longer, whether or not compaction has removed it.
        let backdated = Record {
            timestamp: Some(nodes[0].now().before(YEAR)),
            ..keyed("replaced", "backdated")
        };
        nodes[0].submit(Publish::new(&name, vec![backdated])).await;
        for mode in modes {
            nodes[0].switch(&name, *mode, None).await;
            hub.until_switched(&nodes[..2]).await;
            write(0, "after", "new").await;
        }
        write(0, "older", "old").await;
        write(2, "older", "late").await;
        nodes[2].send_texts(&name, &["no key"]).await;
        hub.set_down(NodeId(2), false);

        let all = async || texts(&nodes[0].read_all(&name).await);
        let all = until(all, |it| it.iter().any(|it| it == "no key")).await;
        assert_eq!(all.iter().filter(|it| *it == "late").count(), 3, "{all:?}");
        let expected = [
            ("before", "gossiped"),
            ("after", "new"),
            ("k", "late"),
            ("older", "late"),
            ("replaced", "late"),
        ];
        for (key, value) in expected {
            let found = nodes[0]
                .last_of_key(&name, &key.into())
                .await
                .unwrap()
                .record;
            assert_eq!(texts(found.as_slice()), [value], "{key} after {modes:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn late_values_that_exceed_the_memory_are_each_republished_once() {
    const KEYS: usize = 10_500;
    let (hub, nodes, name) = with_table().await;
    hub.set_down(NodeId(2), true);
    let records = Vec::from_iter((0..KEYS).map(|key| keyed(&key.to_string(), "late")));
    for records in records.chunks(1_500) {
        nodes[2].submit(Publish::new(&name, records.to_vec())).await;
    }
    nodes[2].send_texts(&name, &["no key"]).await;
    nodes[0].switch(&name, Mode::Leader, Some(1)).await;
    hub.until_switched(&nodes[..2]).await;
    hub.set_down(NodeId(2), false);
    let last = async || texts(nodes[0].last(&name).await.unwrap().record.as_slice());
    until(last, |it| *it == ["no key"]).await;
    let all = nodes[0].read_all(&name).await;
    let keys = sorted::SortedSet::from_iter(all.iter().map(|it| it.record.key.clone()));
    assert_eq!((all.len(), keys.len()), (KEYS + 1, KEYS + 1));
}
