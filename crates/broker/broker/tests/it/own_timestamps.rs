//! Publishers' own timestamps may go back. A key's value then depends neither on the order in which a node gets the logs, nor on
//! its index, nor on compaction.

use std::time::Duration;

use broker::{Broker, PollRequest, Publish, ReadStart};
use model::limits::SEGMENT_BYTES_MIN;
use model::{Mode, NodeId, PartitionIndex, ProducerEpoch, Record, Rng, Sequence, TopicName};
use sorted::SortedMap;
use test_broker::{options, until};
use test_support::scaled;
use tokio::time::sleep;
use wire::batch::Producer;
use wire::{BatchBuilder, Cursor, REPEAT_HEADER};

use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub, until_applied};
use crate::fixtures::{frequent_retention, keyed, peek, texts, time, topic_in_mode};
use crate::node::Node;

type Table = SortedMap<String, Option<String>>;

/// A reader that began with a snapshot.
struct Follower {
    cursor: Cursor,
    table: Table,
    repeats: usize,
}

impl Follower {
    async fn begin(node: &Broker, name: &TopicName) -> Self {
        Self {
            cursor: node.begin_snapshot(name).await.unwrap(),
            table: Table::new(),
            repeats: 0,
        }
    }

    /// Returns false if the poll has failed, or has left the cursor as it was.
    async fn step(&mut self, node: &Broker, name: &TopicName) -> bool {
        let poll = PollRequest {
            max_records: 3,
            ..peek(name, ReadStart::Cursor(self.cursor.clone()))
        };
        let Ok(polled) = node.poll(poll).await else {
            return false;
        };
        for it in &polled.records {
            let key = String::from_utf8(it.record.key.clone().unwrap().into()).unwrap();
            self.table.insert(key, text_of(&it.record));
            let markers = it.record.headers.iter();
            self.repeats += markers.filter(|it| it.name == REPEAT_HEADER).count();
        }
        std::mem::replace(&mut self.cursor, polled.cursor) != self.cursor
    }

    /// Reads to the end, and returns the value of the key `k`.
    async fn value(&mut self, node: &Broker, name: &TopicName) -> Option<&str> {
        while self.step(node, name).await {}
        self.table.get("k")?.as_deref()
    }
}

fn text_of(record: &Record) -> Option<String> {
    let value = record.value.as_ref()?;
    Some(str::from_utf8(value).unwrap().trim().to_owned())
}

/// Returns a record of the key `k` whose value is its timestamp.
fn reading(millis: u64) -> Record {
    Record {
        timestamp: Some(time(millis)),
        ..keyed("k", &millis.to_string())
    }
}

async fn report(node: &Broker, name: &TopicName, millis: u64) {
    node.submit(Publish::new(name, vec![reading(millis)])).await;
    sleep(Duration::from_secs(1)).await;
}

async fn look_up(node: &Broker, name: &TopicName, key: &str) -> Option<String> {
    let found = node.last_of_key(name, &key.to_owned().into()).await;
    text_of(&found.ok()?.record?.record)
}

#[tokio::test(start_paused = true)]
async fn a_backdated_record_hands_the_key_to_another_log() {
    for is_compacted in [false, true] {
        let (_hub, nodes, name) = Hub::with_gossip_topic(2, 2).await;
        nodes[0].set_compaction(&name, is_compacted).await.unwrap();
        until_applied(&nodes).await;
        let mut follower = Follower::begin(&nodes[0], &name).await;
        for (node, millis, expected) in [(0, 30, "30"), (1, 20, "30"), (0, 10, "20"), (1, 5, "10")]
        {
            report(&nodes[node], &name, millis).await;
            assert_eq!(look_up(&nodes[0], &name, "k").await.unwrap(), expected);
            assert_eq!(follower.value(&nodes[0], &name).await, Some(expected));
        }
        assert_eq!(look_up(&nodes[1], &name, "k").await.unwrap(), "10");
        assert_eq!(follower.repeats, 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_gets_its_value_back_after_a_node_that_lacks_it() {
    let (hub, nodes, name) = Hub::with_gossip_topic(2, 2).await;
    let mut follower = Follower::begin(&nodes[0], &name).await;
    hub.cut(nodes[1].id, true);
    report(&nodes[0], &name, 30).await;
    report(&nodes[1], &name, 20).await;
    assert_eq!(follower.value(&nodes[0], &name).await, Some("30"));
    assert_eq!(follower.value(&nodes[1], &name).await, Some("20"));

    hub.cut(nodes[1].id, false);
    until(|| nodes[1].read_all(&name), |it| it.len() == 2).await;
    assert_eq!(follower.value(&nodes[1], &name).await, Some("30"));
}

#[tokio::test(start_paused = true)]
async fn both_copies_of_a_retried_batch_count() {
    let (hub, nodes, name) = Hub::with_gossip_topic(2, 2).await;
    nodes[0].set_compaction(&name, true).await.unwrap();
    until_applied(&nodes).await;
    let grant = nodes[0].new_producer_for(&name).await.unwrap().grant;
    let mut builder = BatchBuilder::new(time(30)).producer(Producer {
        id: grant.id,
        epoch: ProducerEpoch(0),
        base_sequence: Sequence::ZERO,
    });
    builder.push(&reading(30)).unwrap();
    let batch = builder.build().unwrap();

    hub.cut(nodes[1].id, true);
    for node in &nodes {
        node.send_batch(&name, batch.clone()).await;
    }
    report(&nodes[0], &name, 10).await;
    let mut follower = Follower::begin(&nodes[0], &name).await;
    assert_eq!(follower.value(&nodes[0], &name).await, Some("10"));
    assert_eq!(look_up(&nodes[0], &name, "k").await.unwrap(), "10");

    hub.cut(nodes[1].id, false);
    for node in &nodes {
        let value = || look_up(node, &name, "k");
        until(value, |it| it.as_deref() == Some("30")).await;
    }
    assert_eq!(follower.value(&nodes[0], &name).await, Some("30"));
}

#[tokio::test(start_paused = true)]
async fn the_index_and_the_search_agree_on_a_key_in_several_partitions() {
    let (node, _) = Node::in_memory().await;
    let name = node.add_topic("t", 3).await;
    let mut rng = Rng::new(1);
    for step in 0..60 {
        let record = Record {
            timestamp: Some(time(rng.below(4))),
            ..keyed("k", &step.to_string())
        };
        let mut builder = BatchBuilder::new(time(0));
        builder.push(&record).unwrap();
        let partition = rng.below(3) as u32;
        let appended = node.append_to(&name, partition, builder.build().unwrap());
        appended.await.unwrap();

        node.set_compaction(&name, true).await.unwrap();
        let indexed = look_up(&node, &name, "k").await;
        node.set_compaction(&name, false).await.unwrap();
        assert_eq!(indexed, look_up(&node, &name, "k").await, "step {step}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_falls_back_to_another_log_when_its_value_is_deleted() {
    let (node, _) = Node::in_memory().await;
    let name = node.add_topic("t", 2).await;
    for (partition, millis) in [(0, 30), (1, 20)] {
        let mut builder = BatchBuilder::new(time(0));
        builder.push(&reading(millis)).unwrap();
        let appended = node.append_to(&name, partition, builder.build().unwrap());
        appended.await.unwrap();
    }
    node.set_compaction(&name, true).await.unwrap();
    assert_eq!(look_up(&node, &name, "k").await.unwrap(), "30");

    node.set_compaction(&name, false).await.unwrap();
    let end = model::Offset::new(1).unwrap();
    node.delete_before(&name, PartitionIndex(0), end).await;
    node.set_compaction(&name, true).await.unwrap();
    assert_eq!(look_up(&node, &name, "k").await.unwrap(), "20");
    let mut follower = Follower::begin(&node, &name).await;
    assert_eq!(follower.value(&node, &name).await, Some("20"));
}

#[tokio::test(start_paused = true)]
async fn a_reader_gets_a_value_again_whose_rival_was_compacted_before_the_node_restarted() {
    let hub = Hub::registered(2);
    let dir = test_broker::data_dir();
    let open = async || {
        let store = crate::node::open_store(crate::node::Engine::Log, &dir);
        let opened = hub.open(NodeId(0), &dir, store, frequent_retention(20));
        opened.await.unwrap()
    };
    let node = open().await;
    let other = hub.start(NodeId(1), options()).await;
    let mut new = topic_in_mode("t", Mode::Gossip, Some(2));
    new.settings.segment_bytes = Some(SEGMENT_BYTES_MIN);
    let name = node.create(new).await.name;
    node.set_compaction(&name, true).await.unwrap();
    report(&node, &name, 30).await;
    report(&other, &name, 20).await;
    let mut follower = Follower::begin(&node, &name).await;
    assert_eq!(follower.value(&node, &name).await, Some("30"));

    // The index is idle, so it never sees the records that follow before they are compacted.
    report(&node, &name, 10).await;
    let filler = keyed("filler", &" ".repeat(SEGMENT_BYTES_MIN as usize / 2));
    let is_compacted = async || {
        node.submit(Publish::new(&name, vec![filler.clone()])).await;
        !texts(&node.read_all(&name).await).contains(&"30".to_owned())
    };
    until(is_compacted, |it| *it).await;
    // A day later, the node builds its index again.
    tokio::time::advance(Duration::from_secs(25 * 3600)).await;
    assert_eq!(follower.value(&node, &name).await, Some("20"));
}

#[tokio::test(start_paused = true)]
async fn all_nodes_and_readers_end_with_the_specified_values() {
    for seed in 0..scaled(3, 60) {
        check_history(seed).await;
    }
}

/// Publishes through partitions, restarts and changes of mode, with lookups and reads at random moments.
async fn check_history(seed: u64) {
    let mut rng = Rng::new(seed);
    let (hub, mut nodes, name) = Hub::with_gossip_topic(3, 3).await;
    nodes[0].set_compaction(&name, true).await.unwrap();
    until_applied(&nodes).await;
    let mut followers = vec![Follower::begin(&nodes[0], &name).await];
    let mut mode = Mode::Gossip;
    let mut generation = 0;
    let mut last_in_log = SortedMap::new();

    for step in 0..80 {
        let at = rng.index(nodes.len());
        let key = format!("k{}", rng.below(4));
        match rng.below(40) {
            0..18 => {
                let mut record = keyed(&key, &step.to_string());
                record.timestamp = Some(time(rng.below(8)));
                record.value.take_if(|_| rng.chance(15));
                let publish = Publish::new(&name, vec![record.clone()]);
                let receipt = nodes[at].submit(publish).await.remove(0);
                let log = receipt.partition;
                let rank = (generation, receipt.timestamp, receipt.offset, log);
                last_in_log.insert((key, generation, log), (rank, text_of(&record)));
            }
            18..22 => drop(look_up(&nodes[at], &name, &key).await),
            22..32 => {
                let follower = rng.index(followers.len());
                followers[follower].step(&nodes[at], &name).await;
            }
            32 => followers.push(Follower::begin(&nodes[at], &name).await),
            33..36 if mode == Mode::Gossip => hub.part([nodes[at].id]),
            36 | 37 => converge(&hub, &nodes, &name).await,
            38 if mode == Mode::Gossip => {
                converge(&hub, &nodes, &name).await;
                let crashed = hub.crash(nodes.remove(at));
                nodes.push(hub.restart(crashed, options()).await);
            }
            39 => {
                converge(&hub, &nodes, &name).await;
                mode = match mode {
                    Mode::Gossip => Mode::Leader,
                    Mode::Leader => Mode::Gossip,
                };
                nodes[at].switch(&name, mode, None).await;
                hub.until_switched(&nodes).await;
                generation += 1;
            }
            _ => {}
        }
    }
    converge(&hub, &nodes, &name).await;

    let mut ranked = Vec::from_iter(last_in_log.into_iter().map(|((key, ..), it)| (it, key)));
    ranked.sort();
    let mut expected = Table::new();
    for ((_, value), key) in ranked {
        expected.insert(key, value);
    }
    check_values(&nodes, &name, followers, &expected, seed).await;
}

async fn check_values(
    nodes: &[ClusterNode],
    name: &TopicName,
    mut followers: Vec<Follower>,
    expected: &Table,
    seed: u64,
) {
    for node in nodes {
        for (key, value) in expected {
            assert_eq!(look_up(node, name, key).await, *value, "{key}, seed {seed}");
        }
        followers.push(Follower::begin(node, name).await);
    }
    for (follower, node) in followers.iter_mut().zip(nodes.iter().cycle()) {
        while follower.step(node, name).await {}
        assert_eq!(follower.table, *expected, "seed {seed}");
    }
}

async fn converge(hub: &Hub, nodes: &[ClusterNode], name: &TopicName) {
    hub.part([]);
    let counts = async || {
        let mut counts = Vec::new();
        for node in nodes {
            counts.push(node.read_all(name).await.len());
        }
        counts
    };
    // Equal counts may still be of different records.
    sleep(Duration::from_secs(10)).await;
    until(counts, |all| all.iter().all(|it| *it == all[0])).await;
}
