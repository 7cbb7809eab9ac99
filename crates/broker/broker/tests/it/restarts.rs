//! Nodes that restart after downtime, and nodes that never return.

use broker::{Gap, GapReason, NodeChange, OpenError, ReadStart, TopicSettings};
use catalog::Command;
use model::{Mode, NodeId, PartitionId, PartitionIndex, TopicId};
use seglog::{PartitionSettings, Store};
use test_broker::{data_dir, eventually, options};

use crate::calls::Calls as _;
use crate::cluster::Hub;
use crate::fixtures::{after, assert_code, assert_mentions, new_topic, offset, texts, time, topic};
use crate::memory::MemoryStore;
use crate::node::{Engine, open_store};
use crate::reconcile::{first_led_by, held, knows};

/// A restart keeps a node's records, even if its catalog is older than its topics.
#[tokio::test(start_paused = true)]
async fn a_restart_with_a_stale_catalog_keeps_records() {
    let dir = data_dir();
    let hub = Hub::registered(1);
    let id = {
        let broker = hub.open_on_log(NodeId(0), &dir).await;
        let id = broker.create(new_topic("t", 2)).await.id;
        broker.send_one(&topic("t"), 1, "x").await;
        broker.close().await;
        id
    };
    hub.forget(NodeId(0));
    // The same cluster, as it was before the topic was created.
    let before = Hub::registered(1);
    let store = open_store(Engine::Log, &dir);
    let broker = before
        .open(NodeId(0), &dir, store.clone(), options())
        .await
        .unwrap();
    assert_eq!(broker.topics(), []);
    let of_topic = |p: &PartitionId| p.topic == id;
    assert_eq!(store.partitions().iter().filter(|p| of_topic(p)).count(), 2);
    broker.close().await;
    before.forget(NodeId(0));
    drop((broker, store));

    let broker = hub.open_on_log(NodeId(0), &dir).await;
    assert_eq!(texts(&broker.read_all(&topic("t")).await), ["x"]);
    broker.close().await;
}

#[tokio::test(start_paused = true)]
async fn startup_drops_deleted_topics_and_keeps_unknown_ones() {
    let hub = Hub::registered(1);
    let [deleted, unknown] = [7, 8].map(|byte| PartitionId {
        topic: TopicId::from_bytes([byte; 16]),
        index: PartitionIndex(0),
    });
    // `hark.db` must exist before the store has partitions.
    let crashed = hub.crash(hub.start(NodeId(0), options()).await);
    let created = crashed
        .store
        .create_partitions(&[deleted, unknown], PartitionSettings::default());
    created.unwrap();
    let create = Command::CreateTopic {
        id: deleted.topic,
        name: topic("t"),
        partitions: 1,
        replication_factor: 1,
        mode: Mode::Leader,
        settings: TopicSettings::default(),
        created: time(1),
        preferred_leader: None,
    };
    let delete = Command::DeleteTopic { id: deleted.topic };
    hub.agree(&create).unwrap();
    hub.agree(&delete).unwrap();
    let node = hub.restart(crashed, options()).await;
    assert_eq!(held(&node, deleted.topic), [] as [u32; 0]);
    assert_eq!(held(&node, unknown.topic), [0]);
}

#[tokio::test(start_paused = true)]
async fn a_returning_node_drops_deleted_topics() {
    let (hub, mut nodes) = Hub::of(2).await;
    let id = nodes[0].create(new_topic("t", 4)).await.id;
    knows(&nodes[1], &topic("t")).await;
    let away = nodes.pop().unwrap();
    assert!(!held(&away, id).is_empty());
    let crashed = hub.crash(away);
    nodes[0].delete_topic(&topic("t")).await.unwrap();
    nodes[0].create(new_topic("t", 2)).await;
    let node = hub.restart(crashed, options()).await;
    assert_eq!(held(&node, id), [] as [u32; 0]);
    let again = node.topic(&topic("t")).unwrap();
    assert_eq!(again.partitions.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn partitions_of_a_removed_node_restart_empty_on_another() {
    let (hub, nodes) = Hub::of(2).await;
    let created = nodes[0].create(new_topic("t", 4)).await;
    let theirs = first_led_by(&created, NodeId(1));
    let publish = async || nodes[0].send_to(&topic("t"), theirs.0, &["x"]).await;
    assert_eq!(publish().await.unwrap()[0].leader_epoch.0, 0);
    let name = topic("t");
    let read = nodes[0].poll_from(&name, ReadStart::Earliest).await;
    hub.cut(NodeId(1), true);
    hub.agree(&Command::RemoveNode {
        id: NodeId(1),
        lose_partitions: true,
    })
    .unwrap();
    let described = || nodes[0].topic(&topic("t")).unwrap().partitions;
    let is_local = || described().iter().all(|partition| partition.held.is_some());
    eventually("the partitions are created on node 0", is_local).await;
    let receipt = publish().await.unwrap().remove(0);
    assert!(receipt.leader_epoch.0 > 0, "under another leader epoch");
    // A consumer with an old cursor gets the new record, and a gap for the lost offsets.
    let more = nodes[0].poll_from(&name, after(&read)).await;
    assert_eq!(texts(&more.records), ["x"]);
    let gap = Gap {
        partition: theirs,
        from: offset(1),
        to: receipt.offset,
        reason: GapReason::Deleted,
    };
    assert!(more.gaps.contains(&gap), "{:?}", more.gaps);
    assert_eq!(texts(&nodes[0].read_all(&topic("t")).await), ["x"]);
}

#[tokio::test(start_paused = true)]
async fn a_lost_partition_prevents_startup() {
    let (hub, mut nodes) = Hub::of(2).await;
    nodes[0].create(new_topic("t", 4)).await;
    knows(&nodes[1], &topic("t")).await;
    let node = nodes.pop().unwrap();
    node.close().await;
    let dir = hub.crash(node).dir;
    let opened = hub
        .start_on(NodeId(1), dir, MemoryStore::new(), options())
        .await;
    let Err(OpenError::Corrupt(why)) = opened.map(|_| ()) else {
        panic!("it was opened");
    };
    assert_mentions(why, "topic 't'");
}

#[tokio::test(start_paused = true)]
async fn forgetting_a_disk_uses_the_current_incarnation() {
    let (hub, nodes) = Hub::of(2).await;
    let forget = NodeChange::ForgetDisk {
        lose_partitions: true,
    };
    let broker = &nodes[0].broker;
    assert_code!(broker.change_node(NodeId(1), forget).await, "node_in_use");
    // Node 0 has not seen the fence yet.
    hub.set_stale(NodeId(0), true);
    hub.fence(NodeId(1), true);
    broker.change_node(NodeId(1), forget).await.unwrap();
    assert!(hub.catalog().node(NodeId(1)).unwrap().awaits_disk);
    assert_code!(broker.change_node(NodeId(7), forget).await, "unknown_node");
}
