//! Signed topics: every node verifies each batch that it receives.

use broker::{Acks, NewTopic, Publish, TopicKind};
use model::limits::BATCH_BYTES_MAX;
use model::{Mode, NodeId, PartitionId, PartitionIndex, Record};
use seglog::{Reader as _, Store as _};
use test_broker::{eventually, options};

use crate::cluster::Hub;
use crate::gossip::{Reader, numbered_texts, send};
use crate::node::topic;

fn new(mode: Mode) -> NewTopic {
    NewTopic {
        replication_factor: Some(3),
        mode,
        kind: TopicKind::Signed,
        ..NewTopic::named(topic("news"))
    }
}

#[tokio::test(start_paused = true)]
async fn signed_batches_reach_every_node_and_readers_see_no_signature() {
    let (hub, mut nodes) = Hub::of(3).await;
    let created = nodes[0].broker.create_topic(new(Mode::Gossip)).await;
    let created = created.unwrap();
    assert!(created.is_signed);
    let refused = nodes[0].broker.set_compaction(&created.name, true).await;
    assert_eq!(refused.unwrap_err().code().as_str(), "invalid_setting");
    let mut expected = vec![Vec::new(); nodes.len()];
    for (id, node) in nodes.iter().enumerate() {
        expected[id] = numbered_texts(id, 0..5);
        send(&node.broker, &created.name, &expected[id]).await;
    }
    for node in &nodes {
        let mut reader = Reader::default();
        reader.read_all(&node.broker, &created.name, 15).await;
        reader.check(&expected);
    }
    let catalog = hub.catalog();
    for node in &nodes {
        let log = PartitionId {
            topic: created.id,
            index: PartitionIndex(catalog.node(NodeId(1)).unwrap().slot.0),
        };
        let start = node.store.bounds(log).unwrap().start;
        let batches = node.store.read(log, start, 1 << 20).unwrap();
        assert!(batches.len() >= 2 && batches.iter().all(|it| it.header().is_signed));
    }

    let (dir, store) = nodes.remove(2).crash();
    hub.forget(NodeId(2));
    let again = hub.start_on(NodeId(2), dir, store, options()).await;
    nodes.push(again.unwrap());
    expected[2].extend(numbered_texts(2, 5..8));
    send(&nodes[2].broker, &created.name, &expected[2][5..]).await;
    let mut reader = Reader::default();
    reader.read_all(&nodes[0].broker, &created.name, 18).await;
    reader.check(&expected);
    eventually("one key each", || {
        let catalog = hub.catalog();
        let keys = catalog
            .nodes()
            .map(|node| catalog.keys_of(node.slot).count());
        keys.eq([1, 1, 1])
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_largest_batches_can_be_read_with_their_signatures() {
    let (_hub, nodes) = Hub::of(1).await;
    let mut new = new(Mode::Gossip);
    new.replication_factor = None;
    new.settings.max_message_bytes = Some(BATCH_BYTES_MAX);
    let created = nodes[0].broker.create_topic(new).await.unwrap();
    let publish = |bytes: usize| {
        let record = Record {
            value: Some(vec![b'x'; bytes].into()),
            ..Record::default()
        };
        nodes[0]
            .broker
            .publish(Publish::new(&created.name, vec![record]), Acks::Usual)
    };
    // The batch fits the limit, but not with its signature.
    let refused = publish(BATCH_BYTES_MAX - 100).await;
    assert_eq!(refused.unwrap_err().code().as_str(), "message_too_large");
    publish(BATCH_BYTES_MAX - 200).await.unwrap();
    let index = nodes[0].broker.topic(&created.name).unwrap().partitions[0].index;
    let log = PartitionId {
        topic: created.id,
        index,
    };
    let bounds = nodes[0].store.bounds(log).unwrap();
    let batches = nodes[0].store.read(log, bounds.start, 1 << 25).unwrap();
    assert_eq!(batches.last().unwrap().header().record_count, 1);
    assert!(
        batches
            .iter()
            .any(|it| it.bytes().len() > BATCH_BYTES_MAX - 200)
    );
}

#[tokio::test(start_paused = true)]
async fn only_gossip_topics_are_signed() {
    let (hub, nodes) = Hub::of(3).await;
    let refused = nodes[0].broker.create_topic(new(Mode::Leader)).await;
    assert_eq!(refused.unwrap_err().code().as_str(), "invalid_setting");
    assert!(!hub.catalog().has_signed());
}
