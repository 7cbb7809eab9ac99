//! Gossip topics: every node accepts records, and every consumer gets each one once, in order per origin.

use std::time::Duration;

use broker::{Acks, Broker, Delivered, Publish, ReadStart};
use model::{Mode, NodeId, PartitionIndex, TopicName};
use seglog::AppendError;
use sorted::SortedMap;
use test_broker::options;
use tokio::time::Instant;
use wire::cursor::Cursor;

use crate::calls::Calls as _;
use crate::cluster::Hub;
use crate::fixtures::{
    assert_code, group_poll, numbered_texts, poll, producer_batch, publish_of, record, texts,
    topic_in_mode,
};

const TIMEOUT: Duration = Duration::from_secs(20);

/// A consumer that reads a topic from the beginning, and may switch nodes.
#[derive(Default)]
pub(crate) struct Reader {
    cursor: Option<Cursor>,
    read: SortedMap<PartitionIndex, Vec<String>>,
    count: usize,
    max_records: Option<usize>,
}

impl Reader {
    /// Reads a topic that has `count` records.
    pub(crate) async fn of(broker: &Broker, topic: &TopicName, count: usize) -> Self {
        let mut reader = Self::default();
        reader.read_all(broker, topic, count).await;
        reader
    }

    pub(crate) async fn read_from(&mut self, broker: &Broker, topic: &TopicName) {
        let start = self
            .cursor
            .take()
            .map_or(ReadStart::Earliest, ReadStart::Cursor);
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

    /// Reads `count` records, and polls once more to check that no duplicate follows.
    pub(crate) async fn read_all(&mut self, broker: &Broker, topic: &TopicName, count: usize) {
        let started = Instant::now();
        while self.count < count {
            assert!(
                started.elapsed() < TIMEOUT,
                "{} of {count}: {:?}",
                self.count,
                self.read
            );
            self.read_from(broker, topic).await;
        }
        self.read_from(broker, topic).await;
        assert_eq!(self.count, count);
    }

    pub(crate) fn all(&self) -> Vec<String> {
        self.read.values().flatten().cloned().collect()
    }

    /// Asserts that each publisher's messages were read exactly once and in order.
    pub(crate) fn check(&self, expected: &[Vec<String>]) {
        let mut read: Vec<&Vec<String>> = self.read.values().collect();
        let mut expected: Vec<&Vec<String>> =
            expected.iter().filter(|all| !all.is_empty()).collect();
        read.sort();
        expected.sort();
        assert_eq!(read, expected);
    }
}

/// A full disk cannot start a new epoch. Other nodes must not wait for offsets that were never written.
#[tokio::test(start_paused = true)]
async fn an_origin_log_recovers_from_a_full_disk() {
    let (_hub, nodes, name) = Hub::with_gossip_topic(2, 2).await;
    nodes[1].store.fail_with(Some(AppendError::Full));
    for _ in 0..3 {
        let publish = publish_of(&name, &["refused"]);
        assert_code!(nodes[1].publish(publish, Acks::Usual).await, "disk_full");
    }
    nodes[1].store.fail_with(None);
    let texts = ["first".to_owned(), "second".to_owned()];
    nodes[1].send_texts(&name, &texts).await;
    let reader = Reader::of(&nodes[0].broker, &name, texts.len()).await;
    assert_eq!(reader.all(), texts);
}

#[tokio::test(start_paused = true)]
async fn every_node_delivers_the_records_of_all_nodes_exactly_once() {
    let (_hub, nodes, name) = Hub::with_gossip_topic(5, 5).await;
    let mut expected = vec![Vec::new(); nodes.len()];
    for round in 0..10 {
        for (id, node) in nodes.iter().enumerate() {
            let texts = numbered_texts(id, round * 3..round * 3 + 3);
            let receipts = node.send_texts(&name, &texts).await;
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
        let reader = Reader::of(&node.broker, &name, 150).await;
        reader.check(&expected);
    }
}

#[tokio::test(start_paused = true)]
async fn both_sides_of_a_partition_accept_records_and_converge() {
    let (hub, nodes, name) = Hub::with_gossip_topic(5, 5).await;
    let mut expected = vec![Vec::new(); nodes.len()];
    let mut readers: Vec<Reader> = nodes.iter().map(|_| Reader::default()).collect();
    for phase in 0..3 {
        // The network is partitioned only during phase 1.
        let half = (phase == 1).then_some([NodeId(1), NodeId(3)]);
        hub.part(half.into_iter().flatten());
        for round in 0..5 {
            for (id, node) in nodes.iter().enumerate() {
                let texts = numbered_texts(id, phase * 5 + round..phase * 5 + round + 1);
                node.send_texts(&name, &texts).await;
                expected[id].extend(texts);
            }
            for (reader, node) in readers.iter_mut().zip(&nodes) {
                reader.read_from(&node.broker, &name).await;
            }
        }
    }
    for (id, reader) in readers.iter_mut().enumerate() {
        let other = &nodes[(id + 1) % nodes.len()];
        reader.read_all(&other.broker, &name, 75).await;
        reader.check(&expected);
    }
}

#[tokio::test(start_paused = true)]
async fn acks_set_the_number_of_replicas_in_a_receipt() {
    let (_hub, nodes, name) = Hub::with_gossip_topic(4, 4).await;
    let send = async |acks| {
        let publish = Publish::new(&name, vec![record("m"), record("n")]);
        nodes[1].publish(publish, acks).await
    };
    let cases = [
        (Acks::Usual, 1),
        (Acks::Copies(1), 1),
        (Acks::Copies(3), 3),
        (Acks::All, 4),
    ];
    for (acks, copies) in cases {
        let receipts = send(acks).await.unwrap();
        assert!(
            receipts.iter().all(|it| it.copies == copies),
            "{receipts:?}"
        );
    }
    for node in &nodes {
        let mut reader = Reader::default();
        reader.read_from(&node.broker, &name).await;
        assert_eq!(reader.count, 8);
    }
    assert_code!(send(Acks::Copies(5)).await, "invalid_setting");
}

#[tokio::test(start_paused = true)]
async fn a_group_reads_all_origin_logs_and_its_lag_counts_records() {
    let (_hub, nodes, name) = Hub::with_gossip_topic(3, 3).await;
    for (id, node) in nodes.iter().enumerate() {
        node.send_texts(&name, &numbered_texts(id, 0..4)).await;
    }
    Reader::of(&nodes[1].broker, &name, 12).await;
    let described = nodes[1].topic_detailed(&name).await.unwrap();
    let records = described.partitions.iter().map(|it| it.records());
    assert_eq!(records.collect::<Vec<_>>(), [Some(4); 3]);

    let broker = &nodes[2].broker;
    let mut polling = group_poll(&name, "one");
    polling.max_records = 5;
    let mut read = SortedMap::new();
    while read.len() < 12 {
        let found = broker.poll_until(polling.clone(), 3).await.polled;
        for delivered in &found.records {
            let place = (delivered.partition, delivered.offset);
            assert_eq!(read.insert(place, ()), None, "{place:?} came twice");
        }
        polling.done = Some(found.cursor);
    }
    nodes[0].send_texts(&name, &numbered_texts(0, 4..7)).await;
    // This poll commits the last response.
    polling.max_records = 1;
    let next = broker.poll_until(polling.clone(), 3).await.polled;
    let group = broker.group("g").await.unwrap();
    let lag = group.commits.iter().map(|commit| commit.lag.unwrap());
    assert!(lag.sum::<u64>() <= 3, "{group:?} {next:?}");
}

/// "Latest" is fixed at the first read, also for nodes that have not published anything yet.
#[tokio::test(start_paused = true)]
async fn latest_includes_the_first_messages_of_new_origins() {
    let (hub, mut nodes, name) = Hub::with_gossip_topic(3, 3).await;
    // Any node may become the coordinator, and resolves "latest" from its own replica.
    let old = Publish::new(&name, vec![record("old"); 2]);
    nodes[0].publish(old, Acks::All).await.unwrap();
    let mut before = Reader::default();
    before.read_all(&nodes[1].broker, &name, 2).await;
    let mut polling = group_poll(&name, "one");
    polling.start = ReadStart::Latest;
    let broker = nodes[1].broker.clone();
    broker.poll_until(polling.clone(), 3).await;
    let alone = broker.poll_from(&name, ReadStart::Latest).await;
    assert_eq!(alone.records, []);
    // A fourth node joins after the first read.
    hub.register(NodeId(3));
    nodes.push(hub.start(NodeId(3), options()).await);
    let mut expected = Vec::new();
    for (id, node) in nodes.iter().enumerate() {
        let texts = numbered_texts(id, 2..5);
        node.send_texts(&name, &texts).await;
        expected.extend(texts);
    }
    // A second member polls for the first time after these publishes.
    let mut other = group_poll(&name, "two");
    other.start = ReadStart::Latest;
    let started = Instant::now();
    let mut of_group = Vec::new();
    let mut cursor = alone.cursor;
    let mut of_reader = Vec::new();
    while of_group.len() < expected.len() || of_reader.len() < expected.len() {
        assert!(started.elapsed() < TIMEOUT, "{of_group:?} {of_reader:?}");
        for polling in [&mut polling, &mut other] {
            let polled = broker.poll_group(polling.clone()).await.polled;
            of_group.extend(texts(&polled.records));
            polling.done = Some(polled.cursor);
        }
        let polled = broker.poll_from(&name, ReadStart::Cursor(cursor)).await;
        of_reader.extend(texts(&polled.records));
        cursor = polled.cursor;
    }
    for mut found in [of_group, of_reader] {
        found.sort();
        assert_eq!(found, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn offsets_grow_across_isolated_restarts() {
    let (hub, mut nodes, name) = Hub::with_gossip_topic(3, 3).await;
    let mut expected = vec![Vec::new(); 3];
    let mut reader = Reader::default();
    let mut last = None;
    for round in 0..4 {
        let texts = numbered_texts(2, round..round + 1);
        let receipt = nodes[2].send_texts(&name, &texts).await.remove(0);
        assert!(last < Some(receipt.offset), "{last:?} {receipt:?}");
        last = Some(receipt.offset);
        expected[2].extend(texts);
        reader.read_from(&nodes[round % 2].broker, &name).await;
        // The node restarts; in even rounds it is isolated and unregistered.
        let crashed = hub.crash(nodes.remove(2));
        hub.cut(NodeId(2), round % 2 == 0);
        hub.set_unregistered(NodeId(2), round % 2 == 0);
        nodes.push(hub.restart(crashed, options()).await);
    }
    hub.cut(NodeId(2), false);
    hub.set_unregistered(NodeId(2), false);
    reader.read_all(&nodes[0].broker, &name, 4).await;
    reader.check(&expected);
}

#[tokio::test(start_paused = true)]
async fn a_batch_resent_across_a_partition_is_read_once() {
    let (hub, nodes, name) = Hub::with_gossip_topic(3, 3).await;
    let grant = nodes[0].new_producer().await.unwrap();
    let batch = |number: i32| {
        let texts = [0, 1, 2].map(|part| format!("0:{}", number + part));
        producer_batch(grant, number, &texts.each_ref().map(String::as_str))
    };
    let send = async |node: usize, number| nodes[node].send_batch(&name, batch(number)).await;
    // Simulate a publisher that resends timed-out batches to a node across a network partition.
    let mut readers: Vec<Reader> = nodes.iter().map(|_| Reader::default()).collect();
    hub.part([NodeId(1)]);
    for number in (0..120).step_by(3) {
        assert!(!send(0, number).await.duplicate);
        if number % 12 == 0 {
            assert!(!send(1, number).await.duplicate);
        }
        if number == 60 {
            // Consumers on each side read their side's copy of the duplicates.
            for (reader, node) in readers.iter_mut().zip(&nodes) {
                reader.read_from(&node.broker, &name).await;
            }
        }
    }
    hub.part([]);
    for (reader, node) in readers.iter_mut().zip(&nodes) {
        reader.read_all(&node.broker, &name, 120).await;
        let all: sorted::SortedSet<_> = reader.read.values().flatten().collect();
        assert_eq!(all.len(), 120);
    }
    // A new consumer also gets each record once, even if a batch is resent much later.
    assert!(send(1, 3).await.duplicate);
    for node in &nodes {
        let mut reader = Reader {
            max_records: Some(7),
            ..Reader::default()
        };
        // With 7 records per poll, responses end in the middle of batches.
        reader.read_all(&node.broker, &name, 120).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_publish_succeeds_if_its_topic_arrives_while_no_majority_answers() {
    let (hub, nodes) = Hub::of(3).await;
    let late = &nodes[2];
    hub.move_to_minority(late.id);
    let new = topic_in_mode("news", Mode::Gossip, Some(3));
    let name = nodes[0].create(new).await.name;

    // The node gets the new catalog, but its pending read of the catalog is never answered.
    let deliver_catalog = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        hub.return_to_majority(late.id);
    };
    tokio::join!(biased; late.send_texts(&name, &["a"]), deliver_catalog);
    assert_eq!(texts(&late.read_all(&name).await), ["a"]);
}
