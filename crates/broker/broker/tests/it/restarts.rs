//! Nodes that restart after downtime, and nodes that never return.

use catalog::Command;
use model::{Mode, NodeId, PartitionId, PartitionIndex, TopicId};
use seglog::{PartitionSettings, Store};

use broker::{Gap, GapReason, NodeChange, OpenError, Start, TopicSettings};
use test_broker::{data_dir, eventually, options};

use crate::cluster::Hub;
use crate::memory::MemoryStore;
use crate::node::{Engine, after, offset, open_store, poll, texts, topic};
use crate::reconcile::{first_led_by, held, knows, new_topic, read_all, send};

/// A restart keeps a node's records, even if its catalog is older than its topics.
#[tokio::test(start_paused = true)]
async fn a_restart_with_a_stale_catalog_keeps_records() {
    let dir = data_dir();
    let hub = Hub::new(1);
    hub.register(NodeId(0));
    let id = {
        let store = open_store(Engine::Log, &dir);
        let broker = hub.open(NodeId(0), &dir, store, options()).await.unwrap();
        let id = broker.create_topic(new_topic("t", 2)).await.unwrap().id;
        send(&broker, "t", PartitionIndex(1), "x").await.unwrap();
        broker.close().await;
        id
    };
    hub.forget(NodeId(0));
    // The same cluster, as it was before the topic was created.
    let before = Hub::new(1);
    before.register(NodeId(0));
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

    let store = open_store(Engine::Log, &dir);
    let broker = hub.open(NodeId(0), &dir, store, options()).await.unwrap();
    assert_eq!(texts(&read_all(&broker, "t").await), ["x"]);
    broker.close().await;
}

#[tokio::test(start_paused = true)]
async fn startup_drops_deleted_topics_and_keeps_unknown_ones() {
    let hub = Hub::new(1);
    hub.register(NodeId(0));
    let [deleted, unknown] = [7, 8].map(|byte| PartitionId {
        topic: TopicId::from_bytes([byte; 16]),
        index: PartitionIndex(0),
    });
    // `hark.db` must exist before the store has partitions.
    let (dir, store) = hub.start(NodeId(0), options()).await.crash();
    store
        .create_partitions(&[deleted, unknown], PartitionSettings::default())
        .unwrap();
    let create = Command::CreateTopic {
        id: deleted.topic,
        name: topic("t"),
        partitions: 1,
        replication_factor: 1,
        mode: Mode::Leader,
        settings: TopicSettings::default(),
        created: crate::node::time(1),
        preferred_leader: None,
    };
    let delete = Command::DeleteTopic { id: deleted.topic };
    hub.forget(NodeId(0));
    hub.agree(&create).unwrap();
    hub.agree(&delete).unwrap();
    let node = hub
        .start_on(NodeId(0), dir, store, options())
        .await
        .unwrap();
    assert_eq!(held(&node, deleted.topic), [] as [u32; 0]);
    assert_eq!(held(&node, unknown.topic), [0]);
}

#[tokio::test(start_paused = true)]
async fn a_returning_node_drops_deleted_topics() {
    let (hub, mut nodes) = Hub::of(2).await;
    let created = nodes[0].broker.create_topic(new_topic("t", 4)).await;
    let id = created.unwrap().id;
    knows(&nodes[1], &topic("t")).await;
    let away = nodes.pop().unwrap();
    assert!(!held(&away, id).is_empty());
    hub.forget(NodeId(1));
    let (dir, store) = away.crash();
    nodes[0].broker.delete_topic(&topic("t")).await.unwrap();
    nodes[0]
        .broker
        .create_topic(new_topic("t", 2))
        .await
        .unwrap();
    let node = hub
        .start_on(NodeId(1), dir, store, options())
        .await
        .unwrap();
    assert_eq!(held(&node, id), [] as [u32; 0]);
    let again = node.broker.topic(&topic("t")).unwrap();
    assert_eq!(again.partitions.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn partitions_of_a_removed_node_restart_empty_on_another() {
    let (hub, nodes) = Hub::of(2).await;
    let created = nodes[0]
        .broker
        .create_topic(new_topic("t", 4))
        .await
        .unwrap();
    let theirs = first_led_by(&created, NodeId(1));
    let publish = || send(&nodes[0].broker, "t", theirs, "x");
    assert_eq!(publish().await.unwrap()[0].leader_epoch.0, 0);
    let name = topic("t");
    let read = nodes[0].broker.poll(poll(&name, Start::Earliest));
    let read = read.await.unwrap();
    hub.cut(NodeId(1), true);
    hub.agree(&Command::RemoveNode {
        id: NodeId(1),
        lose_partitions: true,
    })
    .unwrap();
    let described = || nodes[0].broker.topic(&topic("t")).unwrap().partitions;
    let is_local = || described().iter().all(|partition| partition.held.is_some());
    eventually("the partitions are created on node 0", is_local).await;
    let receipt = publish().await.unwrap().remove(0);
    assert!(receipt.leader_epoch.0 > 0, "under another leader epoch");
    // A consumer with an old cursor gets the new record, and a gap for the lost offsets.
    let more = nodes[0].broker.poll(poll(&name, after(&read)));
    let more = more.await.unwrap();
    assert_eq!(texts(&more.records), ["x"]);
    let gap = Gap {
        partition: theirs,
        from: offset(1),
        to: receipt.offset,
        reason: GapReason::Deleted,
    };
    assert!(more.gaps.contains(&gap), "{:?}", more.gaps);
    assert_eq!(texts(&read_all(&nodes[0].broker, "t").await), ["x"]);
}

#[tokio::test(start_paused = true)]
async fn a_lost_partition_prevents_startup() {
    let (hub, mut nodes) = Hub::of(2).await;
    nodes[0]
        .broker
        .create_topic(new_topic("t", 4))
        .await
        .unwrap();
    knows(&nodes[1], &topic("t")).await;
    let node = nodes.pop().unwrap();
    node.broker.close().await;
    hub.forget(NodeId(1));
    let (dir, _) = node.crash();
    let opened = hub
        .start_on(NodeId(1), dir, MemoryStore::new(), options())
        .await;
    let Err(OpenError::Corrupt(why)) = opened.map(|_| ()) else {
        panic!("it was opened");
    };
    assert!(why.to_string().contains("topic 't'"), "{why}");
}

#[tokio::test(start_paused = true)]
async fn forgetting_a_disk_uses_the_current_incarnation() {
    let (hub, nodes) = Hub::of(2).await;
    let incarnation = hub.catalog().node(NodeId(1)).unwrap().incarnation;
    let fence = Command::Fence {
        id: NodeId(1),
        incarnation,
        fenced: true,
    };
    let forget = NodeChange::ForgetDisk {
        lose_partitions: true,
    };
    let broker = &nodes[0].broker;
    let running = broker.change_node(NodeId(1), forget).await.unwrap_err();
    assert_eq!(running.code().as_str(), "node_in_use");
    // Node 0 has not seen the fence yet.
    hub.set_stale(NodeId(0), true);
    hub.agree(&fence).unwrap();
    broker.change_node(NodeId(1), forget).await.unwrap();
    assert!(hub.catalog().node(NodeId(1)).unwrap().awaits_disk);
    let unknown = broker.change_node(NodeId(7), forget).await.unwrap_err();
    assert_eq!(unknown.code().as_str(), "unknown_node");
}
