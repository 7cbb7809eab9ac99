//! Signed topics: every node verifies each batch that it receives.

use broker::{Acks, NewTopic, Publish, TopicKind};
use model::limits::BATCH_BYTES_MAX;
use model::{Mode, NodeId, PartitionId, PartitionIndex, Record};
use seglog::{Reader as _, Store as _};
use test_broker::{eventually, options};

use crate::calls::Calls as _;
use crate::cluster::Hub;
use crate::fixtures::{assert_code, numbered_texts, topic_in_mode};
use crate::gossip::Reader;

fn new(mode: Mode) -> NewTopic {
    NewTopic {
        kind: TopicKind::Signed,
        ..topic_in_mode("news", mode, Some(3))
    }
}

#[tokio::test(start_paused = true)]
async fn signed_batches_reach_every_node_and_readers_see_no_signature() {
    let (hub, mut nodes) = Hub::of(3).await;
    let created = nodes[0].create(new(Mode::Gossip)).await;
    assert!(created.is_signed);
    let refused = nodes[0].set_compaction(&created.name, true).await;
    assert_code!(refused, "invalid_setting");
    let mut expected = vec![Vec::new(); nodes.len()];
    for (id, node) in nodes.iter().enumerate() {
        expected[id] = numbered_texts(id, 0..5);
        node.send_texts(&created.name, &expected[id]).await;
    }
    for node in &nodes {
        let reader = Reader::of(&node.broker, &created.name, 15).await;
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
        assert!(!batches.is_empty() && batches.iter().all(|it| it.header().is_signed));
    }

    let crashed = hub.crash(nodes.remove(2));
    nodes.push(hub.restart(crashed, options()).await);
    expected[2].extend(numbered_texts(2, 5..8));
    nodes[2].send_texts(&created.name, &expected[2][5..]).await;
    let reader = Reader::of(&nodes[0].broker, &created.name, 18).await;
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
    let created = nodes[0].create(new).await;
    let publish = |bytes: usize| {
        let record = Record {
            value: Some(vec![b'x'; bytes].into()),
            ..Record::default()
        };
        nodes[0].publish(Publish::new(&created.name, vec![record]), Acks::Usual)
    };
    // The batch fits the limit, but not with its signature.
    assert_code!(publish(BATCH_BYTES_MAX - 100).await, "message_too_large");
    publish(BATCH_BYTES_MAX - 200).await.unwrap();
    let index = nodes[0].topic(&created.name).unwrap().partitions[0].index;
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
    let refused = nodes[0].create_topic(new(Mode::Leader)).await;
    assert_code!(refused, "invalid_setting");
    assert!(!hub.catalog().has_signed());
}
