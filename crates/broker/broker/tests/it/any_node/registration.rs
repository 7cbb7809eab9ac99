//! A node whose current boot the cluster has not registered yet.

use broker::{Broker, NodeChange, ReadStart, TopicChanges};
use catalog::NodeState;
use model::{NodeId, PartitionIndex, TopicName};
use test_broker::eventually;
use wire::cursor::Cursor;

use super::groups::{choose_coordinators, one_group_per_node, poll_in};
use super::{led_by, polled, spread, wait};
use crate::calls::Calls as _;
use crate::cluster::Hub;
use crate::fixtures::{
    assert_mentions, error_code, frequent_retention, new_topic, offset, subscription, texts, topic,
};

/// Sends each kind of write to the partition and the group. Returns the error codes.
async fn refusals(
    broker: &Broker,
    name: &TopicName,
    partition: u32,
    group: &str,
) -> Vec<&'static str> {
    let nothing = Cursor::new(broker.topic(name).unwrap().id, []);
    let subscribe = subscription(group, &[name]);
    let index = PartitionIndex(partition);
    vec![
        error_code!(broker.send_to(name, partition, &["b"])),
        error_code!(broker.delete_records(name, index, offset(1))),
        error_code!(broker.try_commit(group, None, nothing)),
        error_code!(broker.group_subscribe(subscribe)),
        error_code!(broker.group_poll(poll_in(group, name, "one"), None)),
        error_code!(broker.reset_group(group, name, &ReadStart::Latest)),
        error_code!(broker.delete_group(group)),
    ]
}

/// Sends each kind of request that the receiving node itself would propose. Returns the error codes.
async fn local_refusals(broker: &Broker, name: &TopicName) -> Vec<&'static str> {
    let changes = TopicChanges::default();
    let drain = NodeChange::State(NodeState::Draining);
    vec![
        error_code!(broker.create_topic(new_topic("new", 1))),
        error_code!(broker.send_to(&topic("unknown"), 0, &["b"])),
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
    nodes[0].send_one(&name, partition, "a").await;
    choose_coordinators(&nodes[0], &name).await;
    let group = one_group_per_node(&hub, &nodes).pop().unwrap();
    let crashed = hub.crash(nodes.remove(1));
    hub.set_unregistered(NodeId(1), true);
    nodes.push(hub.restart(crashed, frequent_retention(1)).await);
    let retained = nodes[1].store.retentions();

    let waits_for = nodes[1].monitor().status().waits_for.unwrap();
    for node in &nodes {
        let read = polled(node, wait(&name, ReadStart::Earliest)).await;
        assert_eq!(texts(&read.records), ["a"]);
        let refused = refusals(&node.broker, &name, partition, &group).await;
        assert_eq!(refused, ["not_registered"; 7]);
        let why = node.send_to(&name, partition, &["b"]).await;
        assert_mentions(why.unwrap_err(), &waits_for);
    }
    let refused = local_refusals(&nodes[1].broker, &name).await;
    assert_eq!(refused, ["not_registered"; 6]);

    assert_eq!(nodes[1].store.retentions(), retained, "nothing is dropped");

    hub.set_unregistered(NodeId(1), false);
    assert_eq!(nodes[1].monitor().status().waits_for, None);
    let receipt = nodes[1].send_one(&name, partition, "c").await;
    assert_eq!(receipt.offset.get(), 1, "no rejected publish was stored");
    let drops = || nodes[1].store.retentions() > retained;
    eventually("retention runs", drops).await;
}
