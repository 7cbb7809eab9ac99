//! The topic for retained MQTT messages has the mode of its topic, and ends with it, whatever clients publish meanwhile.

use std::time::Duration;

use broker::{MqttPublish, MqttQos, NewTopic};
use futures_util::FutureExt as _;
use model::{Mode, PartitionId, PartitionIndex, TopicId};
use test_broker::eventually;
use tokio::time::sleep;

use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub, until_applied};
use crate::fixtures::{keyed, new_topic, topic};

/// Returns true if the message was stored.
async fn retain(node: &ClusterNode) -> bool {
    let publish = MqttPublish {
        template: keyed("name", ""),
        payloads: vec!["value".into()],
        qos: MqttQos::AtLeastOnce,
        retain: true,
        id: None,
    };
    node.publish_mqtt(publish).await.is_ok()
}

fn companion(hub: &Hub) -> Option<TopicId> {
    hub.catalog().topic(&topic("mqtt.retained")).map(|it| it.id)
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_missed_the_deletion_creates_no_companion() {
    let (hub, nodes, name) = Hub::with_topic(2, new_topic("mqtt", 1)).await;
    // No later command refreshes the node's catalog before it proposes the companion.
    let version = catalog::NEWEST_VERSION;
    hub.agree(&catalog::Command::RaiseVersion { version })
        .unwrap();
    until_applied(&nodes).await;
    hub.set_stale(nodes[1].id, true);
    nodes[0].delete_topic(&name).await.unwrap();
    assert!(!retain(&nodes[1]).await);
    assert_eq!(companion(&hub), None);
}

#[tokio::test(start_paused = true)]
async fn a_companion_that_is_created_during_the_deletion_is_deleted_too() {
    let (hub, nodes, name) = Hub::with_topic(2, new_topic("mqtt", 1)).await;
    assert!(retain(&nodes[0]).await);
    let first = companion(&hub).unwrap();
    let mut deletion = nodes[0].delete_topic(&name);
    while companion(&hub).is_some() {
        assert!((&mut deletion).now_or_never().is_none());
        sleep(Duration::from_millis(1)).await;
    }
    until_applied(&nodes).await;
    assert!(retain(&nodes[1]).await);
    assert_ne!(companion(&hub).unwrap(), first);
    deletion.await.unwrap();
    assert_eq!(companion(&hub), None);

    nodes[0].add_topic("mqtt", 1).await;
    assert!(retain(&nodes[0]).await);
}

#[tokio::test(start_paused = true)]
async fn a_companion_follows_a_change_of_mode_that_comes_while_another_does() {
    let (hub, nodes, default) = Hub::with_topic(2, new_topic("mqtt", 1)).await;
    assert!(retain(&nodes[0]).await);
    let claiming = NewTopic {
        mqtt_filter: Some("name".parse().unwrap()),
        ..new_topic("t", 1)
    };
    let claiming = nodes[0].create(claiming).await.name;
    assert!(retain(&nodes[0]).await);
    until_applied(&nodes).await;
    let mode_of = |name| hub.catalog().topic(&topic(name)).unwrap().mode;

    // The change of the first companion lasts for seconds, because its leader does not learn of it.
    let catalog = hub.catalog();
    let first = PartitionId {
        topic: catalog.topic(&topic("t.retained")).unwrap().id,
        index: PartitionIndex(0),
    };
    let leader = catalog.partition(first).unwrap().leader.unwrap();
    let other = nodes.iter().find(|it| it.id != leader).unwrap();
    hub.set_controller(other.id);
    hub.set_stale(leader, true);
    let second = async {
        let has_begun = || mode_of("t.retained") == Mode::Gossip;
        eventually("the first companion changes", has_begun).await;
        other.switch(&default, Mode::Gossip, None).await
    };
    tokio::join!(other.switch(&claiming, Mode::Gossip, None), second);
    sleep(Duration::from_secs(5)).await;
    assert_eq!(mode_of("mqtt.retained"), Mode::Gossip);
}
