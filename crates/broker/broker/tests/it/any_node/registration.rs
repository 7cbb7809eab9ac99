//! A node whose current boot the cluster has not registered yet.

use std::time::Duration;

use broker::{
    Acks, Broker, BrokerOptions, Commit, GroupSubscribe, NodeChange, Publish, Start, TopicChanges,
};
use catalog::NodeState;
use model::{NodeId, PartitionIndex, TopicName};
use test_broker::{eventually, options};
use wire::cursor::Cursor;

use super::groups::{choose_coordinators, group_poll, one_group_per_node};
use super::{led_by, polled, send, spread, wait};
use crate::cluster::Hub;
use crate::node::{error_code, offset, record, texts, topic};
use crate::reconcile::new_topic;

fn publish(name: &TopicName, partition: u32) -> Publish {
    Publish::new(name, vec![record("b")]).to(PartitionIndex(partition))
}

/// Sends each kind of write to the partition and the group. Returns the error codes.
async fn refusals(
    broker: &Broker,
    name: &TopicName,
    partition: u32,
    group: &str,
) -> Vec<&'static str> {
    let group_name = || group.to_owned();
    let commit = Commit {
        group: group_name(),
        consumer: None,
        cursor: Cursor::new(broker.topic(name).unwrap().id, []),
    };
    let subscribe = GroupSubscribe {
        group: group_name(),
        consumer: "one".to_owned(),
        topics: vec![name.clone()],
        session_timeout: Duration::from_secs(10),
    };
    let index = PartitionIndex(partition);
    vec![
        error_code!(broker.publish(publish(name, partition), Acks::Usual)),
        error_code!(broker.delete_records(name, index, offset(1))),
        broker.commit(commit).await.unwrap_err().code().as_str(),
        error_code!(broker.group_subscribe(subscribe)),
        error_code!(broker.group_poll(group_poll(group, name, "one"), None)),
        error_code!(broker.reset_group(group, name, &Start::Latest)),
        error_code!(broker.delete_group(group)),
    ]
}

/// Sends each kind of request that the receiving node itself would propose. Returns the error codes.
async fn local_refusals(broker: &Broker, name: &TopicName) -> Vec<&'static str> {
    let changes = TopicChanges::default();
    let drain = NodeChange::State(NodeState::Draining);
    vec![
        error_code!(broker.create_topic(new_topic("new", 1))),
        error_code!(broker.publish(publish(&topic("unknown"), 0), Acks::Usual)),
        error_code!(broker.configure_topic(name, changes)),
        broker.delete_topic(name).await.unwrap_err().code().as_str(),
        broker.new_producer().await.unwrap_err().code().as_str(),
        error_code!(broker.change_node(NodeId(0), drain)),
    ]
}

#[tokio::test(start_paused = true)]
async fn an_unregistered_node_serves_reads_and_rejects_writes() {
    let (hub, mut nodes) = Hub::without_balancer(2).await;
    let name = spread(&nodes, "t", 2).await;
    let partition = led_by(&nodes[0].broker, &name, NodeId(1))[0];
    send(&nodes[0].broker, &name, partition, "a").await;
    choose_coordinators(&nodes[0], &name).await;
    let group = one_group_per_node(&hub, &nodes).pop().unwrap();
    let before = nodes.pop().unwrap();
    hub.forget(NodeId(1));
    let (dir, store) = before.crash();
    hub.set_unregistered(NodeId(1), true);
    let frequent_retention = BrokerOptions {
        retention_interval: Duration::from_millis(1),
        ..options()
    };
    let again = hub.start_on(NodeId(1), dir, store, frequent_retention);
    nodes.push(again.await.unwrap());
    let retained = nodes[1].store.retentions();

    let waits_for = nodes[1].broker.monitor().status().waits_for.unwrap();
    for node in &nodes {
        let read = polled(node, wait(&name, Start::Earliest)).await;
        assert_eq!(texts(&read.records), ["a"]);
        let refused = refusals(&node.broker, &name, partition, &group).await;
        assert_eq!(refused, ["not_registered"; 7]);
        let why = node
            .broker
            .publish(publish(&name, partition), Acks::Usual)
            .await;
        let why = why.unwrap_err().to_string();
        assert!(why.contains(&waits_for), "{why}");
    }
    let refused = local_refusals(&nodes[1].broker, &name).await;
    assert_eq!(refused, ["not_registered"; 6]);

    assert_eq!(nodes[1].store.retentions(), retained, "nothing is dropped");

    hub.set_unregistered(NodeId(1), false);
    assert_eq!(nodes[1].broker.monitor().status().waits_for, None);
    let receipt = send(&nodes[1].broker, &name, partition, "c").await;
    assert_eq!(receipt.offset.get(), 1, "no rejected publish was stored");
    let drops = || nodes[1].store.retentions() > retained;
    eventually("retention runs", drops).await;
}
