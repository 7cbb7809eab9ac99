//! The topic for retained MQTT messages has the mode of its topic, and ends with it, whatever clients publish meanwhile.

use std::sync::Arc;
use std::time::Duration;

use broker::{MqttPublish, MqttQos, NewTopic, Publish, TopicSettings, UNLIMITED};
use futures_util::FutureExt as _;
use model::{Mode, NodeId, PartitionId, PartitionIndex, TopicId, TopicName};
use test_broker::eventually;
use tokio::time::sleep;

use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub, until_applied};
use crate::fixtures::{assert_code, keyed, new_topic, time, topic};

fn value(retain: bool) -> MqttPublish {
    MqttPublish {
        template: keyed("name", ""),
        payloads: vec!["value".into()],
        qos: MqttQos::AtLeastOnce,
        retain,
        id: None,
    }
}

/// Returns true if the message was stored.
async fn retain(node: &ClusterNode) -> bool {
    node.publish_mqtt(value(true)).await.is_ok()
}

fn companion(hub: &Hub) -> Option<TopicId> {
    hub.catalog().topic(&topic("mqtt.retained")).map(|it| it.id)
}

/// Starts two nodes with the topic "mqtt". A third one is down, and runs a release that lacks the command for both topics.
async fn during_an_upgrade() -> (Arc<Hub>, Vec<ClusterNode>, TopicName) {
    let (hub, nodes) = Hub::of(2).await;
    hub.register_older(NodeId(2));
    hub.set_down(NodeId(2), true);
    let name = nodes[0].create(new_topic("mqtt", 1)).await.name;
    until_applied(&nodes).await;
    (hub, nodes, name)
}

#[tokio::test(start_paused = true)]
async fn no_catalog_has_a_topic_and_its_companion_in_different_states() {
    let (hub, nodes) = Hub::of(2).await;
    let mut changes = hub.member(nodes[0].id).changes();
    let watching = async {
        while changes.changed().await.is_ok() {
            let catalog = Arc::clone(&changes.borrow());
            let mode_of = |name| catalog.topic(&topic(name)).map(|it| it.mode);
            assert_eq!(mode_of("mqtt"), mode_of("mqtt.retained"));
        }
    };
    let changing = async {
        let name = topic("mqtt");
        for mode in [Mode::Gossip, Mode::Leader] {
            assert!(retain(&nodes[1]).await);
            nodes[1].switch(&name, mode, None).await;
        }
        nodes[0].delete_topic(&name).await.unwrap();
        until_applied(&nodes).await;
    };
    tokio::select! {
        biased;
        () = watching => panic!("the node has stopped"),
        () = changing => assert_eq!(companion(&hub), None),
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_missed_the_deletion_creates_no_companion_for_the_deleted_topic() {
    let (hub, nodes, name) = during_an_upgrade().await;
    // No later command refreshes the node's catalog before it proposes the companion.
    let version = catalog::OLDEST_PEER_VERSION;
    hub.agree(&catalog::Command::RaiseVersion { version })
        .unwrap();
    until_applied(&nodes).await;
    let deleted = hub.catalog().topic(&name).unwrap().id;
    let orphan = hub.catalog().next_companion_id(deleted);
    hub.set_stale(nodes[1].id, true);
    nodes[0].delete_topic(&name).await.unwrap();

    // Like any later publish, this one creates the default topic anew.
    assert!(retain(&nodes[1]).await);
    let catalog = hub.catalog();
    assert_ne!(catalog.topic(&name).unwrap().id, deleted);
    assert_ne!(companion(&hub).unwrap(), orphan);
    assert_eq!(catalog.topic_by_id(orphan), None);
}

#[tokio::test(start_paused = true)]
async fn a_companion_that_is_created_during_the_deletion_is_deleted_too() {
    let (hub, nodes, name) = during_an_upgrade().await;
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
    let (hub, nodes, default) = during_an_upgrade().await;
    assert!(retain(&nodes[0]).await);
    let claiming = nodes[0].create(claiming("t")).await.name;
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

fn claiming(name: &str) -> NewTopic {
    NewTopic {
        mqtt_filter: Some("name".parse().unwrap()),
        ..new_topic(name, 1)
    }
}

fn keeps_values_forever(hub: &Hub, name: &str) -> bool {
    let catalog = hub.catalog();
    let companion = catalog.topic(&topic(name)).unwrap();
    catalog.is_compacted(companion.id) && companion.settings.retention_bytes == Some(UNLIMITED)
}

#[tokio::test(start_paused = true)]
async fn publishes_that_are_under_way_do_not_revive_a_deleted_topic() {
    let (hub, nodes) = Hub::of(2).await;
    for (delay, is_retained) in (0..12).flat_map(|it| [(it, false), (it, true)]) {
        let name = nodes[0].create(claiming("t")).await.name;
        let publishing = async {
            for _ in 0..20 {
                let published = nodes[1].publish_mqtt(value(is_retained)).await;
                assert!(published.is_ok(), "{published:?}");
                sleep(Duration::from_micros(300)).await;
            }
        };
        let deleting = async {
            sleep(Duration::from_millis(delay)).await;
            nodes[0].delete_topic(&name).await.unwrap();
        };
        tokio::join!(publishing, deleting);

        let catalog = hub.catalog();
        assert_eq!(catalog.topic(&name), None);
        assert_eq!(catalog.topic(&topic("t.retained")), None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_publish_is_rerouted_if_only_the_leader_knows_of_the_deletion() {
    let (hub, nodes) = Hub::of(2).await;
    let created = nodes[0].create(claiming("t")).await;
    until_applied(&nodes).await;
    let leader = created.partitions[0].leader.unwrap();
    let other = nodes.iter().find(|it| it.id != leader).unwrap();
    hub.set_stale(other.id, true);
    let deleted = nodes[usize::from(leader.0)].delete_topic(&created.name);
    deleted.await.unwrap();

    other.publish_mqtt(value(false)).await.unwrap();
    assert!(hub.catalog().topic(&topic("mqtt")).is_some());
    assert_eq!(hub.catalog().topic(&created.name), None);
}

#[tokio::test(start_paused = true)]
async fn a_topic_with_the_name_of_a_companion_is_always_created_as_one() {
    let (hub, nodes) = Hub::of(1).await;
    let node = &nodes[0];
    node.create(claiming("t")).await;

    let published = Publish::new(&topic("mqtt.retained"), vec![keyed("name", "value")]);
    node.submit(published).await;
    let created = node.add_topic("t.retained", 1).await;
    node.add_topic("other.retained", 1).await;
    assert!(keeps_values_forever(&hub, "mqtt.retained"));
    assert!(keeps_values_forever(&hub, "t.retained"));
    assert!(!keeps_values_forever(&hub, "other.retained"));

    assert_code!(
        node.set_compaction(&created, false).await,
        "invalid_setting"
    );
    node.delete_topic(&topic("t")).await.unwrap();
    let refused = node.create_topic(claiming("other")).await.unwrap_err();
    assert!(
        refused.to_string().contains("'other.retained'"),
        "{refused}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_companion_cannot_change_its_mode_alone() {
    let (_hub, nodes, name) = Hub::with_topic(1, claiming("t")).await;
    let node = &nodes[0];
    assert!(retain(node).await);
    let companion = topic("t.retained");

    let refused = node.switch_mode(&companion, Mode::Gossip, None).await;
    assert_code!(refused, "invalid_setting");

    // A script that changes both topics keeps working.
    node.switch(&name, Mode::Gossip, None).await;
    node.switch(&companion, Mode::Gossip, None).await;
}

#[tokio::test(start_paused = true)]
async fn an_ordinary_topic_of_an_earlier_release_becomes_the_companion() {
    let (hub, nodes, _) = during_an_upgrade().await;
    let id = TopicId::from_bytes([7; 16]);
    let ordinary = catalog::Command::CreateTopic {
        id,
        name: topic("mqtt.retained"),
        partitions: 1,
        replication_factor: 1,
        mode: Mode::Leader,
        settings: TopicSettings::default(),
        created: time(1),
        preferred_leader: None,
    };
    hub.agree(&ordinary).unwrap();
    until_applied(&nodes).await;

    let is_repaired = || keeps_values_forever(&hub, "mqtt.retained");
    eventually("the companion is repaired", is_repaired).await;
    assert_eq!(companion(&hub), Some(id));
    assert!(retain(&nodes[0]).await);
}
