//! A record with a message id is stored once.

use std::time::Duration;

use broker::{
    Acks, Broker, ChangeMode, ID_BYTES_MAX, ID_HEADER, ID_WINDOW, NewTopic, Publish, PublishError,
    Receipt, set_id,
};
use futures_util::future::join3;
use model::{Header, Mode, NodeId, PartitionId, PartitionIndex, Record, TopicName};
use seglog::{AppendError, Reader as _, Store as _};
use test_broker::{eventually, options, until};
use tokio::time::sleep;

use crate::calls::Calls as _;
use crate::cluster::{Hub, until_applied};
use crate::fixtures::{offset, record, texts, time, topic_in_mode};
use crate::gossip::Reader;
use crate::memory::MemoryStore;
use crate::node::{Engine, Node, on_both_engines};

on_both_engines!(ids_survive_a_restart, ids_outlast_their_messages);

pub(crate) fn with_id(id: &str, text: &str) -> Record {
    let mut record = record(text);
    set_id(&mut record, Some(id.to_owned().into())).unwrap();
    record
}

pub(crate) async fn send(
    broker: &Broker,
    topic: &TopicName,
    record: Record,
) -> Result<Receipt, PublishError> {
    let published = broker.publish(Publish::new(topic, vec![record]), Acks::Usual);
    Ok(published.await?.remove(0))
}

/// Returns the offset of a receipt, and whether it is for a repeat.
pub(crate) fn place(receipt: Result<Receipt, PublishError>) -> (u64, bool) {
    let receipt = receipt.unwrap();
    (receipt.offset.get(), receipt.duplicate)
}

#[tokio::test(start_paused = true)]
async fn a_repeated_id_gets_the_first_receipt_regardless_of_timestamps() {
    let node = Node::on_memory(&MemoryStore::new()).await;
    let name = node.add_topic("t", 8).await;
    let at = |millis| Record {
        timestamp: Some(time(millis)),
        ..with_id("a", "one")
    };
    let first = send(&node.broker, &name, at(5)).await.unwrap();
    assert!(!first.duplicate);
    node.clock.pass(ID_WINDOW - Duration::from_secs(60));
    node.clock.set(1 << 42);
    for millis in [5, 1 << 43, 0] {
        let again = send(&node.broker, &name, at(millis)).await.unwrap();
        let expected = Receipt {
            duplicate: true,
            ..first.clone()
        };
        assert_eq!(again, expected);
    }
    let other = send(&node.broker, &name, with_id("a", "two")).await;
    assert_eq!(other, Err(PublishError::IdReused));
    assert_eq!(texts(&node.read_all(&name).await), ["one"]);

    node.clock.pass(Duration::from_secs(90));
    let later = send(&node.broker, &name, with_id("a", "two")).await;
    assert_eq!(place(later), (1, false));
}

#[tokio::test(start_paused = true)]
async fn one_publish_may_mix_repeats_reused_ids_and_plain_records() {
    let node = Node::on_memory(&MemoryStore::new()).await;
    let name = node.add_topic("t", 1).await;
    let records = vec![
        record("0"),
        with_id("a", "1"),
        record("2"),
        with_id("a", "1"),
        with_id("a", "other"),
        with_id("b", "3"),
        record("4"),
    ];
    let publish = Publish::new(&name, records);
    let published = node.publish_each(publish, Acks::Usual).await;
    let published = published.unwrap();
    assert_eq!(published.refusal, Some(PublishError::IdReused));
    let places = published.receipts.into_iter();
    let places: Vec<_> = places.map(|it| it.map(|it| place(Ok(it)))).collect();
    let new = |offset| Some((offset, false));
    let expected = [
        new(0),
        new(1),
        new(2),
        Some((1, true)),
        None,
        new(3),
        new(4),
    ];
    assert_eq!(places, expected);
    assert_eq!(
        texts(&node.read_all(&name).await),
        ["0", "1", "2", "3", "4"]
    );
}

#[tokio::test(start_paused = true)]
async fn an_invalid_id_is_refused() {
    let node = Node::on_memory(&MemoryStore::new()).await;
    let name = node.add_topic("t", 1).await;
    let long = "x".repeat(ID_BYTES_MAX + 1);
    for ids in [
        &[None][..],
        &[Some("")],
        &[Some(long.as_str())],
        &[Some("a"); 2],
    ] {
        let header = |id: &Option<&str>| Header {
            name: ID_HEADER.into(),
            value: id.map(|id| id.to_owned().into()),
        };
        let record = Record {
            headers: ids.iter().map(header).collect(),
            ..record("v")
        };
        let refused = send(&node.broker, &name, record).await;
        assert_eq!(refused, Err(PublishError::InvalidId));
    }
    assert!(node.read_all(&name).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn concurrent_repeats_share_the_outcome_and_a_failed_write_frees_the_id() {
    let (node, store) = Node::in_memory().await;
    let name = node.add_topic("t", 1).await;
    // Later publishes reach the store on their first poll.
    place(send(&node.broker, &name, with_id("first", "0")).await);
    for failure in [Some(AppendError::Full), None] {
        store.hold();
        let finish = async {
            eventually("one write is queued", || store.queued() == 1).await;
            store.fail_with(failure.clone());
            store.release();
        };
        let publish = || send(&node.broker, &name, with_id("a", "1"));
        let (first, second, ()) = join3(publish(), publish(), finish).await;
        store.fail_with(None);
        if failure.is_some() {
            assert_eq!([first, second], [const { Err(PublishError::Full) }; 2]);
        } else {
            let mut places = [place(first), place(second)];
            places.sort_unstable();
            assert_eq!(places, [(1, false), (1, true)]);
        }
    }
    assert_eq!(texts(&node.read_all(&name).await), ["0", "1"]);
}

async fn ids_survive_a_restart(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 1).await;
    node.send(&name, &["before"]).await;
    place(send(&node.broker, &name, with_id("a", "1")).await);
    let node = node.reopen(engine).await.reopen(engine).await;
    let again = send(&node.broker, &name, with_id("a", "1")).await;
    assert_eq!(place(again), (1, true));
    let other = send(&node.broker, &name, with_id("a", "2")).await;
    assert_eq!(other, Err(PublishError::IdReused));
}

async fn ids_outlast_their_messages(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 1).await;
    for id in ["a", "b", "c"] {
        place(send(&node.broker, &name, with_id(id, "1")).await);
    }
    for end in [1, 2] {
        node.delete_before(&name, PartitionIndex(0), offset(end))
            .await;
    }

    let node = node.reopen(engine).await.reopen(engine).await;
    for (at, id) in (0..).zip(["a", "b", "c"]) {
        let again = send(&node.broker, &name, with_id(id, "1")).await;
        assert_eq!(place(again), (at, true));
    }
    let other = send(&node.broker, &name, with_id("a", "2")).await;
    assert_eq!(other, Err(PublishError::IdReused));
}

#[tokio::test(start_paused = true)]
async fn every_replica_knows_the_ids_of_deleted_messages_until_their_window_ends() {
    for misses_messages in [false, true] {
        let (hub, mut nodes, name) = Hub::with_topic(
            3,
            NewTopic {
                partitions: Some(1),
                ..topic_in_mode("t", Mode::Leader, Some(3))
            },
        )
        .await;
        let log = PartitionId {
            topic: nodes[0].topic(&name).unwrap().id,
            index: PartitionIndex(0),
        };
        let state = || hub.catalog().partition(log).unwrap().clone();
        eventually("all replicas are in sync", || state().isr.len() == 3).await;
        nodes.sort_by_key(|it| Some(it.id) != state().leader);

        hub.set_down(nodes[2].id, misses_messages);
        place(send(&nodes[0], &name, with_id("a", "1")).await);
        nodes[0].delete_before(&name, log.index, offset(1)).await;
        hub.set_down(nodes[2].id, false);
        eventually("all replicas are in sync", || state().isr.len() == 3).await;

        // The last node leads, first with its table in memory, and then with one from its disk.
        let follower = nodes.pop().unwrap();
        nodes.iter().for_each(|it| hub.set_down(it.id, true));
        let repeat = async |node: &Broker| {
            let sent = async || send(node, &name, with_id("a", "1")).await;
            place(until(sent, Result::is_ok).await)
        };
        hub.set_down(nodes[1].id, false);
        assert_eq!(state().leader, Some(follower.id));
        assert_eq!(repeat(&follower).await, (0, true));
        hub.set_down(nodes[1].id, true);
        let follower = hub.restart(hub.crash(follower), options()).await;
        hub.set_down(nodes[1].id, false);
        assert_eq!(repeat(&follower).await, (0, true));

        sleep(ID_WINDOW + Duration::from_secs(60)).await;
        let follower = hub.restart(hub.crash(follower), options()).await;
        assert!(!repeat(&follower).await.1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_id_table_refuses_new_ids_and_evicts_none() {
    let mut small = options();
    small.memory.limit.bytes = 32 << 10;
    let node = Node::on(MemoryStore::new(), small).await;
    let name = node.add_topic("t", 1).await;
    let records = (0..200).map(|id| with_id(&id.to_string(), "v")).collect();
    let publish = Publish::new(&name, records);
    let published = node.publish_each(publish, Acks::Usual).await;
    let refusal = published.unwrap().refusal.unwrap();
    assert_eq!(refusal.code().as_str(), "busy");
    let oldest = send(&node.broker, &name, with_id("0", "v")).await;
    assert_eq!(place(oldest), (0, true));
    node.send(&name, &["without an id"]).await;
    node.clock.pass(ID_WINDOW * 2);
    assert!(!place(send(&node.broker, &name, with_id("199", "v")).await).1);
}

#[tokio::test(start_paused = true)]
async fn raw_batches_are_never_deduplicated_by_id() {
    let (node, store) = Node::in_memory().await;
    let name = node.add_topic("t", 1).await;
    place(send(&node.broker, &name, with_id("a", "1")).await);
    let has_records = |id: &PartitionId| store.bounds(*id).unwrap().end == offset(1);
    let id = store.partitions().into_iter().find(has_records).unwrap();
    let fetched = store.read(id, offset(0), 1).unwrap().remove(0);
    let copy = node.add_topic("copy", 1).await;
    for expected in 0..2 {
        let appended = node.append_to(&copy, id.index.0, fetched.clone());
        assert_eq!(place(appended.await), (expected, false));
    }
    let published = send(&node.broker, &copy, with_id("a", "1")).await;
    assert_eq!(place(published), (2, false));
}

#[tokio::test(start_paused = true)]
async fn repeats_are_recognised_after_changes_of_partitions_and_mode() {
    let (hub, nodes) = Hub::without_balancer(2).await;
    let broker = &nodes[0].broker;
    let name = broker.add_topic("t", 2).await;
    until_applied(&nodes).await;
    let mut first: Vec<(PartitionIndex, u64)> = Vec::new();
    for step in 0..4 {
        match step {
            1 => drop(broker.repartition(&name, 3).await.unwrap()),
            2 => drop(broker.switch(&name, Mode::Gossip, None).await),
            3 => drop(broker.switch(&name, Mode::Leader, None).await),
            _ => {}
        }
        hub.until_switched(&nodes).await;
        let records = (0..first.len() + 4).map(|id| with_id(&id.to_string(), "v"));
        let receipts = broker.publish(Publish::new(&name, records.collect()), Acks::Usual);
        for (id, receipt) in receipts.await.unwrap().into_iter().enumerate() {
            let place = (receipt.partition, receipt.offset.get());
            assert_eq!(receipt.duplicate, id < step * 4, "{id} in step {step}");
            match first.get(id) {
                Some(first) => assert_eq!(place, *first),
                None => first.push(place),
            }
        }
        let other = send(broker, &name, with_id("0", "other")).await;
        assert_eq!(other, Err(PublishError::IdReused));
    }
}

#[tokio::test(start_paused = true)]
async fn repeats_are_recognised_after_partitions_were_added_in_place() {
    let (hub, mut nodes) = Hub::without_balancer(2).await;
    let name = nodes[0].add_topic("t", 2).await;
    let publish = |count: usize| {
        let records = (0..count).map(|id| with_id(&id.to_string(), "v"));
        Publish::new(&name, records.collect())
    };
    let repeats = |receipts: Vec<Receipt>| receipts.iter().filter(|it| it.duplicate).count();
    nodes[0].submit(publish(20)).await;

    let added = nodes[0].add_partitions(&name, 3, &[], ChangeMode::Apply);
    added.await.unwrap();
    let crashed = hub.crash(nodes.remove(1));
    nodes.push(hub.restart(crashed, options()).await);
    until_applied(&nodes).await;
    assert_eq!(repeats(nodes[1].submit(publish(40)).await), 20);

    let added = nodes[0].add_partitions(&name, 5, &[], ChangeMode::Apply);
    added.await.unwrap();
    until_applied(&nodes).await;
    for node in &nodes {
        assert_eq!(repeats(node.submit(publish(40)).await), 40);
    }
}

#[tokio::test(start_paused = true)]
async fn a_gossip_node_deduplicates_ids_without_a_majority() {
    let (hub, nodes, name) = Hub::with_gossip_topic(2, 2).await;
    hub.move_to_minority(NodeId(1));
    let (at, _) = place(send(&nodes[1].broker, &name, with_id("a", "1")).await);
    let again = send(&nodes[1].broker, &name, with_id("a", "1")).await;
    assert_eq!(place(again), (at, true));
    hub.return_to_majority(NodeId(1));
    Reader::of(&nodes[0].broker, &name, 1).await;
}
