//! The topic for retained MQTT messages has the mode of its topic, and ends with it, whatever clients publish meanwhile.

use std::time::Duration;

use broker::{MqttPublish, MqttQos, NewTopic};
use futures_util::FutureExt as _;
use model::{Mode, TopicId};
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
    for delay_ms in (90..130).step_by(4) {
        let (hub, nodes, default) = Hub::with_topic(2, new_topic("mqtt", 1)).await;
        assert!(retain(&nodes[0]).await);
        let claiming = NewTopic {
            mqtt_filter: Some("name".parse().unwrap()),
            ..new_topic("t", 1)
        };
        nodes[0].create(claiming).await;
        assert!(retain(&nodes[0]).await);
        until_applied(&nodes).await;
        sleep(Duration::from_secs(1)).await;

        let second = async {
            sleep(Duration::from_millis(delay_ms)).await;
            nodes[1].switch(&default, Mode::Gossip, None).await
        };
        let claiming = topic("t");
        tokio::join!(nodes[0].switch(&claiming, Mode::Gossip, None), second);
        sleep(Duration::from_secs(5)).await;
        for name in ["t.retained", "mqtt.retained"] {
            let mode = hub.catalog().topic(&topic(name)).map(|it| it.mode);
            assert_eq!(mode, Some(Mode::Gossip), "{name} at {delay_ms} ms");
        }
    }
}
