//! A gossip topic is stored by its assigned replicas and by subscribed nodes.

use std::slice::from_ref;

use broker::{Acks, Broker, ReadMode, ReadRequest, ReadStart, TopicSubscribers};
use model::{NodeId, TopicName};
use test_broker::eventually;

use crate::calls::Calls as _;
use crate::cluster::Hub;
use crate::fixtures::{assert_code, from_replica, numbered_texts, peek, publish_of, topic};
use crate::gossip::Reader;

fn of(broker: &Broker, name: &TopicName) -> TopicSubscribers {
    let mut all = broker.subscribers();
    all.retain(|found| found.topic == *name);
    all.remove(0)
}

fn logs(broker: &Broker, name: &TopicName) -> usize {
    broker.topic(name).unwrap().partitions.len()
}

#[tokio::test(start_paused = true)]
async fn a_node_keeps_a_topic_as_long_as_it_is_subscribed() {
    let (_hub, nodes, name) = Hub::with_gossip_topic(6, 3).await;
    let homes = of(&nodes[0].broker, &name).homes;
    assert_eq!(homes.len(), 3);
    let other = (0..6).find(|id| !homes.contains(&NodeId(*id))).unwrap();
    let local = &nodes[usize::from(other)].broker;
    let there = &nodes[usize::from(homes[0].0)].broker;
    let texts = numbered_texts(0, 0..20);
    there.send_texts(&name, &texts).await;
    // The node is neither an assigned replica nor subscribed.
    assert_eq!(logs(local, &name), 0);
    // A passive read does not subscribe a node, whether it is served locally or remotely.
    assert!(!local.can_read_passively(&name).unwrap() && there.can_read_passively(&name).unwrap());
    for node in [NodeId(other), homes[0]] {
        let read = local.poll(ReadRequest {
            mode: ReadMode::Passive,
            ..from_replica(node, peek(&name, ReadStart::Earliest))
        });
        assert!(read.await.is_ok());
    }
    for broker in [local, there] {
        assert_eq!(broker.monitor().status().subscriptions, []);
    }

    // Any node accepts the subscription request, and all nodes learn of it.
    let subscribed = there
        .subscribe_node(from_ref(&name), Some(NodeId(other)), true)
        .await;
    assert_eq!(subscribed, Ok(NodeId(other)));
    for node in &nodes {
        eventually("all know of it", || {
            of(&node.broker, &name).nodes == [NodeId(other)]
        })
        .await;
    }
    assert_eq!(local.monitor().status().subscriptions, from_ref(&name));
    eventually("the log is replicated", || logs(local, &name) == 1).await;

    let ended = there
        .subscribe_node(from_ref(&name), Some(NodeId(other)), false)
        .await;
    assert_eq!(ended, Ok(NodeId(other)));
    eventually("the log is dropped", || logs(local, &name) == 0).await;
    assert_eq!(of(local, &name).nodes, []);
    // The assigned replicas still store the topic, so any node can read it.
    let described = local.topic_detailed(&name).await.unwrap();
    assert_eq!(described.partitions[0].records(), Some(20));
    let reader = Reader::of(local, &name, 20).await;
    reader.check(&[texts]);
}

#[tokio::test(start_paused = true)]
async fn the_first_read_on_a_node_pulls_all_existing_records() {
    let (_hub, nodes, name) = Hub::with_gossip_topic(6, 3).await;
    for (id, node) in nodes.iter().enumerate() {
        let publish = publish_of(&name, &numbered_texts(id, 0..10));
        node.publish(publish, Acks::All).await.unwrap();
    }
    let homes = of(&nodes[0].broker, &name).homes;
    for node in &nodes {
        let poll = peek(&name, ReadStart::Earliest);
        let polled = node.poll(poll).await.unwrap();
        assert_eq!(polled.records.len(), 60);
    }
    // Reading has subscribed these nodes, and "latest" returns none of the records that they pulled.
    for id in (0..6).map(NodeId).filter(|id| !homes.contains(id)) {
        let broker = &nodes[usize::from(id.0)].broker;
        assert!(of(broker, &name).nodes.contains(&id));
        let polled = broker.poll_from(&name, ReadStart::Latest).await;
        assert_eq!(polled.records, []);
    }
}

#[tokio::test(start_paused = true)]
async fn an_isolated_node_subscribes_and_catches_up_after_reconnecting() {
    let (hub, nodes, name) = Hub::with_gossip_topic(6, 3).await;
    let homes = of(&nodes[0].broker, &name).homes;
    let other = (0..6).find(|id| !homes.contains(&NodeId(*id))).unwrap();
    let local = &nodes[usize::from(other)].broker;
    nodes[usize::from(homes[0].0)]
        .send_texts(&name, &numbered_texts(0, 0..5))
        .await;
    hub.part([NodeId(other)]);
    local
        .subscribe_node(from_ref(&name), None, true)
        .await
        .unwrap();
    local.send_texts(&name, &numbered_texts(1, 0..5)).await;
    hub.part([]);
    eventually("it has both logs", || logs(local, &name) == 2).await;
    let reader = Reader::of(local, &name, 10).await;
    reader.check(&[numbered_texts(0, 0..5), numbered_texts(1, 0..5)]);
}

#[tokio::test(start_paused = true)]
async fn invalid_subscriptions_are_refused() {
    let (_hub, nodes, name) = Hub::with_gossip_topic(2, 2).await;
    let broker = &nodes[0].broker;
    let cases = [
        (topic("__hark_nothing"), None, "unknown_topic"),
        (topic("nothing"), Some(NodeId(9)), "invalid_setting"),
        (name, Some(NodeId(9)), "invalid_setting"),
    ];
    for (name, node, code) in cases {
        let refused = broker.subscribe_node(from_ref(&name), node, true).await;
        assert_code!(refused, code);
    }
}
