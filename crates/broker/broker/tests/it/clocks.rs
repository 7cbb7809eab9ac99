//! Nodes of one cluster whose clocks differ.

use std::sync::Arc;
use std::time::Duration;

use broker::{Broker, Caller, Publish};
use model::{NodeId, TopicName};
use tempfile::TempDir;
use test_broker::{data_dir, eventually};

use crate::calls::Calls as _;
use crate::cluster::Hub;
use crate::fixtures::{frequent_retention, record, replicated_topic};
use crate::node::{Engine, open_store};

const HOUR: Duration = Duration::from_secs(3600);

async fn open(hub: &Arc<Hub>, id: u16, dir: &TempDir) -> Broker {
    let store = open_store(Engine::Log, dir);
    let opened = hub.open(NodeId(id), dir, store, frequent_retention(10));
    opened.await.unwrap()
}

/// Creates a topic with one partition on each of three nodes, and publishes to the one on node 1.
async fn published(broker: &Broker, name: &str, retention: Duration) -> TopicName {
    let mut new = replicated_topic(name, 3, 1);
    new.settings.retention = Some(retention);
    let created = broker.create(new).await;
    let led = created.partitions.iter();
    let led = led.filter(|it| it.leader == Some(NodeId(1)));
    let partition = led.map(|it| it.index).next();
    let publish = Publish {
        topic: created.name.clone(),
        partition,
        records: vec![record("a")],
    };
    broker.submit(publish).await;
    created.name
}

fn count(broker: &Broker, name: &TopicName) -> Option<u64> {
    let topic = broker.topic(name).ok()?;
    let led = topic.partitions.iter();
    let led = led.filter(|it| it.leader == Some(NodeId(1)));
    led.map(|it| it.records()).sum()
}

#[tokio::test(start_paused = true)]
async fn a_skewed_clock_is_reported_and_expires_no_records() {
    let hub = Hub::registered(3);
    let dirs: Vec<TempDir> = (0..3).map(|_| data_dir()).collect();
    hub.set_clock(NodeId(2), HOUR);
    let first = open(&hub, 0, &dirs[0]).await;
    let mut node = open(&hub, 1, &dirs[1]).await;
    let _last = open(&hub, 2, &dirs[2]).await;
    let name = published(&first, "t", HOUR / 6).await;
    for broker in [&first, &node] {
        eventually("the wrong clock is named", || {
            let off = broker.monitor().status().clocks_off;
            let is_hour = |millis: i64| (3_590_000..3_610_000).contains(&millis);
            matches!(off.as_slice(), [(NodeId(2), ahead)] if is_hour(*ahead))
        })
        .await;
    }
    // First node 1 restarts with a wrong clock; then an hour really passes on all nodes.
    for (ahead, left) in [([0, 1, 0], 1), ([1, 1, 1], 0)] {
        node.close().await;
        hub.forget(NodeId(1));
        drop(node);
        for (id, ahead) in (0..).zip(ahead) {
            hub.set_clock(NodeId(id), HOUR * ahead);
        }
        node = open(&hub, 1, &dirs[1]).await;
        let is_off = left == 1;
        eventually("it compares its clock", || {
            (node.monitor().clock_ahead() > 1_000) == is_off
        })
        .await;
        let moment = published(&node, &format!("moment-{left}"), Duration::from_millis(1)).await;
        eventually("retention runs", || count(&node, &moment) == Some(0)).await;
        eventually("records expire on time", || {
            count(&node, &name) == Some(left)
        })
        .await;
    }
    node.close().await;
}

#[tokio::test(start_paused = true)]
async fn every_node_lists_the_publishers_of_all_nodes() {
    let (_hub, nodes) = Hub::of(2).await;
    let name = published(&nodes[0].broker, "t", HOUR).await;
    for (node, client, records) in [(0, 1, 3), (1, 1, 4), (1, 2, 5)] {
        let client = nodes[node].for_caller(Caller {
            address: Some(([10, 0, 0, client], 1).into()),
            agent: Some("test/1".into()),
            ..Caller::default()
        });
        let publish = Publish::new(&name, vec![record("x"); records]);
        client.submit(publish).await;
    }
    for node in &nodes {
        let publishers = node.topic_detailed(&name).await.unwrap().publishers;
        let mut known: Vec<_> = publishers
            .iter()
            .map(|it| (it.client.as_str(), it.records))
            .collect();
        known.sort_unstable();
        assert_eq!(known, [("10.0.0.1", 7), ("10.0.0.2", 5)]);
    }
}
