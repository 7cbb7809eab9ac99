//! The topic for retained MQTT messages ends with its topic, whatever clients publish meanwhile.

use std::time::Duration;

use broker::{MqttPublish, MqttQos};
use futures_util::FutureExt as _;
use model::TopicId;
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
