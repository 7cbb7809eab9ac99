//! In a gossip topic, a write replaces every value of its key that has reached the node, whatever the clocks say.

use std::time::Duration;

use broker::Publish;
use model::{NodeId, Record, Timestamp, TopicName};
use test_broker::{options, until};
use wire::BatchBuilder;

use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub};
use crate::fixtures::{keyed, texts};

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
            let found = node.last_of_key(name, &"k".into()).await.unwrap();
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
