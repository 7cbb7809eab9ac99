//! Partitions that are added in place, and topics that are defined with properties.

use std::time::Duration;

use broker::{
    Broker, ChangeMode, GroupPollRequest, PollRequest, Properties, ReadStart, TopicConfiguration,
    TopicDefinition, TopicSettings,
};
use model::{NodeId, PartitionId, PartitionIndex, TopicName};
use seglog::Store as _;
use test_broker::eventually;
use tokio::time::timeout;

use crate::calls::Calls as _;
use crate::cluster::{Hub, until_applied};
use crate::fixtures::{after, group_poll, new_topic, offset, plain_batch, poll, texts, topic};
use crate::node::{Engine, Node, on_both_engines};

const TIMEOUT: Duration = Duration::from_secs(30);

on_both_engines!(
    cursors_read_added_partitions_from_their_start_even_after_a_restart,
    a_group_that_began_at_the_end_reads_added_partitions_from_their_start,
);

pub(crate) fn definition(name: &str, configuration: TopicConfiguration) -> TopicDefinition {
    TopicDefinition {
        name: topic(name),
        partitions: Some(1),
        replication_factor: None,
        assignment: Vec::new(),
        configuration,
    }
}

async fn grow(broker: &Broker, name: &TopicName, count: u32) {
    let added = broker.add_partitions(name, count, &[], ChangeMode::Apply);
    added.await.unwrap();
}

async fn cursors_read_added_partitions_from_their_start_even_after_a_restart(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 1).await;
    node.send(&name, &["old"]).await;
    let start = after(&node.peek(&name, ReadStart::Latest).await.unwrap());
    let waiting = node.poll(PollRequest {
        wait: 2 * TIMEOUT,
        ..poll(&name, start)
    });
    let growing = async {
        node.until_waiting(1).await;
        grow(&node.broker, &name, 2).await;
    };
    let (polled, ()) = timeout(TIMEOUT, async { tokio::join!(waiting, growing) })
        .await
        .unwrap();
    for count in [3, 20] {
        grow(&node.broker, &name, count).await;
    }
    assert_eq!(node.send_one(&name, 19, "new").await.offset, offset(0));
    let node = node.reopen(engine).await;
    assert_eq!(node.topic(&name).unwrap().partitions.len(), 20);
    let polled = node.poll_from(&name, after(&polled.unwrap())).await;
    assert_eq!(texts(&polled.records), ["new"]);
}

async fn a_group_that_began_at_the_end_reads_added_partitions_from_their_start(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 1).await;
    node.send(&name, &["old"]).await;
    let polling = GroupPollRequest {
        start: ReadStart::Latest,
        ..group_poll(&name, "one")
    };
    node.poll_until(polling.clone(), 1).await;
    grow(&node.broker, &name, 2).await;
    node.send_one(&name, 1, "new").await;
    let polled = node.poll_until(polling.clone(), 2).await;
    assert_eq!(texts(&polled.polled.records), ["new"]);
}

#[tokio::test(start_paused = true)]
async fn partitions_start_on_the_nodes_that_a_client_assigns() {
    let (_hub, nodes) = Hub::of(3).await;
    let assignment = [[2, 0], [0, 1], [1, 2]].map(|nodes| nodes.map(NodeId).to_vec());
    let new = TopicDefinition {
        partitions: Some(2),
        replication_factor: Some(2),
        assignment: assignment[..2].to_vec(),
        ..definition("t", TopicConfiguration::default())
    };
    let broker = &nodes[0].broker;
    let name = topic("t");
    broker.define_topic(new, ChangeMode::Apply).await.unwrap();
    let added = broker.add_partitions(&name, 3, &assignment[2..], ChangeMode::Apply);
    added.await.unwrap();
    let partitions = broker.route(&name).unwrap().partitions;
    let replicas: Vec<_> = partitions.into_iter().map(|it| it.replicas).collect();
    assert_eq!(replicas, assignment);
}

#[tokio::test(start_paused = true)]
async fn added_partitions_are_replicated_and_served_by_every_node() {
    let (hub, nodes) = Hub::of(3).await;
    let new = TopicDefinition {
        replication_factor: Some(3),
        ..definition("t", TopicConfiguration::default())
    };
    let broker = &nodes[0].broker;
    let name = topic("t");
    let id = broker
        .define_topic(new, ChangeMode::Apply)
        .await
        .unwrap()
        .id
        .unwrap();
    grow(broker, &name, 4).await;
    for index in 1..4 {
        assert_eq!(broker.send_one(&name, index, "new").await.offset, offset(0));
        let partition = PartitionId {
            topic: id,
            index: PartitionIndex(index),
        };
        for node in &nodes {
            let has_it = || {
                node.store
                    .bounds(partition)
                    .is_ok_and(|it| it.end == offset(1))
            };
            eventually("each replica has the record", has_it).await;
        }
    }
    assert_eq!(hub.catalog().topic_by_id(id).unwrap().leaders().len(), 3);
    let start = after(&nodes[1].poll_from(&name, ReadStart::Earliest).await);
    nodes[2].peek(&name, start).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_node_that_lags_accepts_a_batch_for_an_added_partition() {
    let (hub, nodes) = Hub::of(2).await;
    let name = nodes[0].create(new_topic("t", 1)).await.name;
    until_applied(&nodes).await;
    hub.set_stale(NodeId(1), true);
    let places = [vec![NodeId(0)]];
    let added = nodes[0].add_partitions(&name, 2, &places, ChangeMode::Apply);
    added.await.unwrap();
    let appended = nodes[1].broker.append_to(&name, 1, plain_batch(&["a"]));
    assert_eq!(appended.await.unwrap().partition, PartitionIndex(1));
}

#[tokio::test(start_paused = true)]
async fn a_change_of_a_topic_raises_the_version_only_to_that_of_its_format() {
    let (hub, nodes) = Hub::of(1).await;
    let broker = &nodes[0].broker;
    let plain = TopicConfiguration::default();
    let defined = broker.define_topic(definition("t", plain.clone()), ChangeMode::Apply);
    defined.await.unwrap();
    assert!(hub.catalog().version() <= 1);

    let changed = TopicConfiguration {
        settings: TopicSettings {
            retention_bytes: Some(broker::UNLIMITED),
            ..TopicSettings::default()
        },
        properties: Properties::from([("a".to_owned(), "1".to_owned())]),
        ..plain
    };
    let edit = Box::new(move |_: &broker::ConfiguredTopic| Ok(changed));
    let name = topic("t");
    let updated = broker.update_configuration(&name, edit, ChangeMode::Apply);
    updated.await.unwrap();
    assert_eq!(hub.catalog().version(), 13);
}

#[tokio::test(start_paused = true)]
async fn a_topic_is_compacted_from_its_first_revision() {
    let (hub, nodes) = Hub::of(1).await;
    let configuration = TopicConfiguration {
        is_compacted: true,
        in_sync_min: Some(1),
        ..TopicConfiguration::default()
    };
    let mut changes = hub.member(NodeId(0)).changes();
    let watching = async {
        let first = changes
            .wait_for(|it| it.topic(&topic("t")).is_some())
            .await
            .unwrap();
        first.is_compacted(first.topic(&topic("t")).unwrap().id)
    };
    let defining = nodes[0].define_topic(definition("t", configuration), ChangeMode::Apply);
    let (is_compacted, defined) = tokio::join!(watching, defining);
    assert!(is_compacted && defined.is_ok());
}
