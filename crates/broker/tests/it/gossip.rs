//! Gossiped topics: every node takes records, and all readers have all of them once and in order.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker::{Acks, Broker, Delivered, NewTopic, Publish, Receipt, Start};
use model::{Mode, NodeId, PartitionIndex, Sequence, Timestamp, TopicName};
use seglog::AppendError;
use wire::BatchBuilder;
use wire::batch::Producer;
use wire::cursor::Cursor;

use crate::cluster::{ClusterNode, Hub};
use crate::groups::{group_poll, poll_until};
use crate::node::{AppendAcked, options, poll, record, texts, topic};

const PATIENCE: Duration = Duration::from_secs(20);

/// Nodes that all keep the topic.
async fn cluster(nodes: u16) -> (Arc<Hub>, Vec<ClusterNode>, TopicName) {
    cluster_with(nodes, nodes).await
}

/// A cluster in which `homes` nodes keep each gossiped topic even while nobody reads it.
pub(crate) async fn cluster_with(
    nodes: u16,
    homes: u16,
) -> (Arc<Hub>, Vec<ClusterNode>, TopicName) {
    let (hub, nodes) = Hub::of(nodes).await;
    let name = topic("news");
    let new = NewTopic {
        replication_factor: Some(homes),
        mode: Mode::Gossip,
        ..NewTopic::named(name.clone())
    };
    nodes[0].broker.create_topic(new).await.unwrap();
    (hub, nodes, name)
}

pub(crate) async fn say(broker: &Broker, topic: &TopicName, texts: &[String]) -> Vec<Receipt> {
    let publish = Publish::new(topic, texts.iter().map(|text| record(text)).collect());
    broker.publish(publish, Acks::Usual).await.unwrap()
}

/// Somebody who reads a topic from the beginning, from any node.
#[derive(Default)]
pub(crate) struct Reader {
    cursor: Option<Cursor>,
    /// What came from each log, in order.
    read: BTreeMap<PartitionIndex, Vec<String>>,
    count: usize,
    /// Of one answer, if it is to be small.
    max_records: Option<usize>,
}

impl Reader {
    pub(crate) async fn read_from(&mut self, broker: &Broker, topic: &TopicName) {
        let start = self.cursor.take().map_or(Start::Earliest, Start::Cursor);
        let mut poll = poll(topic, start);
        poll.wait = Duration::from_millis(100);
        poll.max_records = self.max_records.unwrap_or(poll.max_records);
        let polled = broker.poll(poll).await.unwrap();
        assert_eq!(polled.gaps, []);
        self.cursor = Some(polled.cursor);
        self.count += polled.records.len();
        for found in &polled.records {
            let text = texts(std::slice::from_ref::<Delivered>(found)).remove(0);
            self.read.entry(found.partition).or_default().push(text);
        }
    }

    /// Reads until this many have come, and a little longer: nothing may come twice.
    pub(crate) async fn read_all(&mut self, broker: &Broker, topic: &TopicName, count: usize) {
        let started = Instant::now();
        while self.count < count {
            assert!(
                started.elapsed() < PATIENCE,
                "{} of {count}: {:?}",
                self.count,
                self.read
            );
            self.read_from(broker, topic).await;
        }
        self.read_from(broker, topic).await;
        assert_eq!(self.count, count);
    }

    /// Everything that was read.
    pub(crate) fn all(&self) -> Vec<String> {
        self.read.values().flatten().cloned().collect()
    }

    /// Every publisher's messages are there, each once and in its order.
    pub(crate) fn check(&self, expected: &[Vec<String>]) {
        let mut read: Vec<&Vec<String>> = self.read.values().collect();
        let mut expected: Vec<&Vec<String>> =
            expected.iter().filter(|all| !all.is_empty()).collect();
        read.sort();
        expected.sort();
        assert_eq!(read, expected);
    }
}

pub(crate) fn said(node: usize, range: std::ops::Range<usize>) -> Vec<String> {
    range.map(|number| format!("{node}:{number:04}")).collect()
}

/// While a disk is full, no epoch can begin on it. Others must not wait for what was never written.
#[tokio::test]
async fn a_log_that_could_not_begin_on_a_full_disk_reaches_all_once_there_is_room() {
    let (_hub, nodes, name) = cluster(2).await;
    nodes[1].store.fail_with(Some(AppendError::Full));
    for _ in 0..3 {
        let publish = Publish::new(&name, vec![record("refused")]);
        let refused = nodes[1]
            .broker
            .publish(publish, Acks::Usual)
            .await
            .unwrap_err();
        assert_eq!(refused.code().as_str(), "disk_full");
    }
    nodes[1].store.fail_with(None);
    let texts = ["first".to_owned(), "second".to_owned()];
    say(&nodes[1].broker, &name, &texts).await;
    let mut reader = Reader::default();
    reader.read_all(&nodes[0].broker, &name, texts.len()).await;
    assert_eq!(reader.all(), texts);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_nodes_write_and_all_readers_have_everything_once() {
    let (_hub, nodes, name) = cluster(5).await;
    let mut expected = vec![Vec::new(); nodes.len()];
    for round in 0..10 {
        for (id, node) in nodes.iter().enumerate() {
            let texts = said(id, round * 3..round * 3 + 3);
            let receipts = say(&node.broker, &name, &texts).await;
            assert!(
                receipts
                    .iter()
                    .all(|it| it.mode == Mode::Gossip && it.copies >= 1)
            );
            assert!(receipts[0].offset.get() < 1 << 53);
            expected[id].extend(texts);
        }
    }
    for node in &nodes {
        let mut reader = Reader::default();
        reader.read_all(&node.broker, &name, 150).await;
        reader.check(&expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_halves_go_on_and_have_everything_afterwards() {
    let (hub, nodes, name) = cluster(5).await;
    let mut expected = vec![Vec::new(); nodes.len()];
    let mut readers: Vec<Reader> = nodes.iter().map(|_| Reader::default()).collect();
    for phase in 0..3 {
        // Together, apart, and together again.
        hub.part(
            (phase == 1)
                .then_some([NodeId(1), NodeId(3)])
                .into_iter()
                .flatten(),
        );
        for round in 0..5 {
            for (id, node) in nodes.iter().enumerate() {
                let texts = said(id, phase * 5 + round..phase * 5 + round + 1);
                say(&node.broker, &name, &texts).await;
                expected[id].extend(texts);
            }
            for (reader, node) in readers.iter_mut().zip(&nodes) {
                reader.read_from(&node.broker, &name).await;
            }
        }
    }
    for (id, reader) in readers.iter_mut().enumerate() {
        // Its place is good on any node.
        let other = &nodes[(id + 1) % nodes.len()];
        reader.read_all(&other.broker, &name, 75).await;
        reader.check(&expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_publisher_chooses_on_how_many_disks_its_records_are() {
    let (_hub, nodes, name) = cluster(4).await;
    let say = async |acks| {
        let publish = Publish::new(&name, vec![record("m"), record("n")]);
        nodes[1].broker.publish(publish, acks).await
    };
    let cases = [
        (Acks::Usual, 1),
        (Acks::Copies(1), 1),
        (Acks::Copies(3), 3),
        (Acks::All, 4),
    ];
    for (acks, copies) in cases {
        let receipts = say(acks).await.unwrap();
        assert!(
            receipts.iter().all(|it| it.copies == copies),
            "{receipts:?}"
        );
    }
    // All have it when everybody was waited for.
    for node in &nodes {
        let mut reader = Reader::default();
        reader.read_from(&node.broker, &name).await;
        assert_eq!(reader.count, 8);
    }
    let refused = say(Acks::Copies(5)).await.unwrap_err();
    assert_eq!(refused.code().as_str(), "invalid_setting", "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_shares_the_logs_and_its_lag_counts_messages() {
    let (_hub, nodes, name) = cluster(3).await;
    for (id, node) in nodes.iter().enumerate() {
        say(&node.broker, &name, &said(id, 0..4)).await;
    }
    let mut reader = Reader::default();
    reader.read_all(&nodes[1].broker, &name, 12).await;
    let described = nodes[1].broker.topic_detailed(&name).await.unwrap();
    let records = described.partitions.iter().map(|it| it.records());
    assert_eq!(records.collect::<Vec<_>>(), [Some(4); 3]);

    let broker = &nodes[2].broker;
    let mut polling = group_poll(&name, "one");
    polling.max_records = 5;
    let mut read = BTreeMap::new();
    while read.len() < 12 {
        let found = poll_until(broker, polling.clone(), 3).await.polled;
        for delivered in &found.records {
            let place = (delivered.partition, delivered.offset);
            assert_eq!(read.insert(place, ()), None, "{place:?} came twice");
        }
        polling.done = Some(found.cursor);
    }
    say(&nodes[0].broker, &name, &said(0, 4..7)).await;
    // Commits what came last.
    polling.max_records = 1;
    let next = poll_until(broker, polling.clone(), 3).await.polled;
    let group = broker.group("g").await.unwrap();
    let lag = group.commits.iter().map(|commit| commit.lag.unwrap());
    assert!(lag.sum::<u64>() <= 3, "{group:?} {next:?}");
}

/// What "latest" means is decided when somebody begins to read, also for nodes that have published nothing until then.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn those_who_begin_at_the_latest_get_the_first_messages_of_every_node() {
    let (hub, mut nodes, name) = cluster(3).await;
    say(&nodes[0].broker, &name, &said(0, 0..2)).await;
    let mut before = Reader::default();
    before.read_all(&nodes[1].broker, &name, 2).await;
    let mut polling = group_poll(&name, "one");
    polling.start = Start::Latest;
    let broker = nodes[1].broker.clone();
    poll_until(&broker, polling.clone(), 3).await;
    let alone = broker.poll(poll(&name, Start::Latest)).await.unwrap();
    assert_eq!(alone.records, []);
    // The third one comes only now.
    hub.register(NodeId(3));
    nodes.push(hub.start(NodeId(3), options()).await);
    let mut expected = Vec::new();
    for (id, node) in nodes.iter().enumerate() {
        let texts = said(id, 2..5);
        say(&node.broker, &name, &texts).await;
        expected.extend(texts);
    }
    // Another member looks first after that.
    let mut other = group_poll(&name, "two");
    other.start = Start::Latest;
    let started = Instant::now();
    let (mut of_group, mut cursor, mut of_reader) = (Vec::new(), alone.cursor, Vec::new());
    while of_group.len() < expected.len() || of_reader.len() < expected.len() {
        assert!(started.elapsed() < PATIENCE, "{of_group:?} {of_reader:?}");
        for polling in [&mut polling, &mut other] {
            let polled = broker
                .group_poll(polling.clone(), None)
                .await
                .unwrap()
                .polled;
            of_group.extend(texts(&polled.records));
            polling.done = Some(polled.cursor);
        }
        let polled = broker
            .poll(poll(&name, Start::Cursor(cursor)))
            .await
            .unwrap();
        of_reader.extend(texts(&polled.records));
        cursor = polled.cursor;
    }
    for mut found in [of_group, of_reader] {
        found.sort();
        assert_eq!(found, expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_starts_alone_takes_records_behind_its_old_ones() {
    let (hub, mut nodes, name) = cluster(3).await;
    let mut expected = vec![Vec::new(); 3];
    let mut reader = Reader::default();
    let mut last = None;
    for round in 0..4 {
        let texts = said(2, round..round + 1);
        let receipt = say(&nodes[2].broker, &name, &texts).await.remove(0);
        assert!(last < Some(receipt.offset), "{last:?} {receipt:?}");
        last = Some(receipt.offset);
        expected[2].extend(texts);
        reader.read_from(&nodes[round % 2].broker, &name).await;
        // It starts again, sees nobody, and is not registered yet.
        let node = nodes.remove(2);
        hub.forget(NodeId(2));
        let (dir, store) = node.crash();
        hub.cut(NodeId(2), round % 2 == 0);
        hub.wait_for_majority(NodeId(2), round % 2 == 0);
        let again = hub.start_on(NodeId(2), dir, store, options()).await;
        nodes.push(again.unwrap());
    }
    hub.cut(NodeId(2), false);
    hub.wait_for_majority(NodeId(2), false);
    reader.read_all(&nodes[0].broker, &name, 4).await;
    reader.check(&expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_that_two_nodes_have_taken_is_read_once() {
    let (hub, nodes, name) = cluster(3).await;
    let grant = nodes[0].broker.new_producer().await.unwrap();
    let batch = |number: u32| {
        let mut builder = BatchBuilder::new(Timestamp::default()).producer(Producer {
            id: grant.id,
            epoch: grant.epoch,
            base_sequence: Sequence::ZERO.wrapping_add(number),
        });
        for part in 0..3 {
            let text = format!("0:{}", number + part);
            builder.push(&record(&text)).unwrap();
        }
        builder.build().unwrap()
    };
    let send = async |node: usize, number| {
        let log = PartitionIndex(0);
        let sent = nodes[node].broker.append_acked(&name, log, batch(number));
        sent.await.unwrap()
    };
    // The publisher turns to another node whenever one does not answer in time, and they cannot ask each other.
    let mut readers: Vec<Reader> = nodes.iter().map(|_| Reader::default()).collect();
    hub.part([NodeId(1)]);
    for number in (0..120).step_by(3) {
        assert!(!send(0, number).await.duplicate);
        if number % 12 == 0 {
            assert!(!send(1, number).await.duplicate);
        }
        if number == 60 {
            // Some have read one copy, some the other.
            for (reader, node) in readers.iter_mut().zip(&nodes) {
                reader.read_from(&node.broker, &name).await;
            }
        }
    }
    hub.part([]);
    for (reader, node) in readers.iter_mut().zip(&nodes) {
        reader.read_all(&node.broker, &name, 120).await;
        let all: std::collections::BTreeSet<_> = reader.read.values().flatten().collect();
        assert_eq!(all.len(), 120);
    }
    // A new reader gets each record once too, also when a batch is sent again much later.
    assert!(send(1, 3).await.duplicate);
    for node in &nodes {
        let mut reader = Reader {
            max_records: Some(7),
            ..Reader::default()
        };
        // An answer ends in the middle of a batch.
        reader.read_all(&node.broker, &name, 120).await;
    }
}
