//! The index of keys: lookups in compacted topics, and reads that begin with the newest record of each key.

use std::time::Duration;

use broker::{Broker, Delivered, FetchError, PollRequest, Publish, ReadStart};
use model::{Mode, PartitionIndex, Record, TopicName};
use sorted::SortedMap;
use test_broker::{options, until};
use tokio::time::sleep;
use wire::Cursor;

use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub, until_applied};
use crate::fixtures::{keyed, offset, peek, texts, topic_in_mode};
use crate::memory::MemoryStore;
use crate::node::Node;

/// The values that a reader has received for each key, in order.
type History = SortedMap<String, Vec<u32>>;

/// Gives each of these keys a value of 100 bytes, in batches of 100.
async fn set(node: &Broker, name: &TopicName, keys: impl IntoIterator<Item = u32>, value: u32) {
    let record = |key: u32| keyed(&key.to_string(), &format!("{value:>100}"));
    let records = Vec::from_iter(keys.into_iter().map(record));
    for records in records.chunks(100) {
        node.submit(Publish::new(name, records.to_vec())).await;
    }
    sleep(Duration::from_millis(2)).await;
}

fn value_of(record: &Delivered) -> u32 {
    texts(std::slice::from_ref(record))[0]
        .trim()
        .parse()
        .unwrap()
}

async fn get(node: &Broker, name: &TopicName, key: u32) -> Option<u32> {
    let key = key.to_string().into();
    node.last_of_key(name, &key)
        .await
        .unwrap()
        .record
        .as_ref()
        .map(value_of)
}

async fn add_table(node: &Broker, name: &str) -> TopicName {
    let name = node.add_topic(name, 1).await;
    node.set_compaction(&name, true).await.unwrap();
    name
}

fn index_bytes(node: &Broker) -> u64 {
    let pools = node.describe_cluster().unwrap().state_memory();
    pools.iter().find(|it| it.0 == "keys").unwrap().1
}

/// Polls once, and passes the cursor through its text as a client does.
async fn step(node: &Broker, name: &TopicName, cursor: &mut Cursor, history: &mut History) {
    let poll = PollRequest {
        max_records: 7,
        ..peek(name, ReadStart::Cursor(cursor.clone()))
    };
    let polled = node.poll(poll).await.unwrap();
    assert!(polled.records.len() <= 7);
    for found in &polled.records {
        let key = String::from_utf8(found.record.key.clone().unwrap().into()).unwrap();
        history.entry(key).or_default().push(value_of(found));
    }
    *cursor = polled.cursor.encode().parse().unwrap();
}

/// Reads a whole snapshot, each page on another node.
async fn snapshot(nodes: &[ClusterNode], name: &TopicName) -> History {
    let mut cursor = nodes[0].begin_snapshot(name).await.unwrap();
    let mut history = History::new();
    for node in nodes.iter().cycle().take(200) {
        step(node, name, &mut cursor, &mut history).await;
        if !cursor.is_in_snapshot() {
            return history;
        }
    }
    panic!("the snapshot does not end");
}

#[tokio::test(start_paused = true)]
async fn a_lookup_reads_no_more_in_a_large_table_than_in_a_small_one() {
    let (node, store) = Node::in_memory().await;
    let mut costs = Vec::new();
    for keys in [200, 20_000] {
        let name = add_table(&node, &format!("table-{keys}")).await;
        set(&node, &name, 0..keys, 1).await;
        assert_eq!(get(&node, &name, 0).await, Some(1));
        let before = (store.reads(), store.bytes_read());
        assert_eq!(get(&node, &name, 1).await, Some(1));
        assert_eq!(get(&node, &name, keys).await, None);
        costs.push((store.reads() - before.0, store.bytes_read() - before.1));
    }
    assert_eq!(costs[0], costs[1]);
    assert!((20_200 * 32..20_200 * 64).contains(&index_bytes(&node)));
}

#[tokio::test(start_paused = true)]
async fn every_node_finds_each_write_at_once_through_all_changes_of_a_topic() {
    let (hub, nodes, name) = Hub::with_spread_topic(3, 3).await;
    nodes[0].set_compaction(&name, true).await.unwrap();
    let mut expected = [None; 40];
    let changes = [
        (Mode::Leader, Some(5)),
        (Mode::Gossip, None),
        (Mode::Leader, Some(2)),
        (Mode::Gossip, None),
    ];
    let mut is_gossip = false;
    for (round, (mode, partitions)) in (0..).zip(changes) {
        until_applied(&nodes).await;
        for (value, writer) in (round * 3..).zip(&nodes) {
            let keys = Vec::from_iter((0..39).filter(|key| key % (value + 1) == 0));
            set(writer, &name, keys.clone(), value).await;
            keys.iter()
                .for_each(|key| expected[*key as usize] = Some(value));
            for node in &nodes {
                for (key, value) in (0..).zip(expected) {
                    if is_gossip {
                        until(async || get(node, &name, key).await, |it| *it == value).await;
                    } else {
                        assert_eq!(get(node, &name, key).await, value, "{key} in {round}");
                    }
                }
            }
        }
        let newest = (0_u32..)
            .zip(expected)
            .filter_map(|(key, it)| Some((key.to_string(), vec![it?])));
        assert_eq!(
            snapshot(&nodes, &name).await,
            newest.collect::<History>(),
            "{round}"
        );
        nodes[0].switch(&name, mode, partitions).await;
        hub.until_switched(&nodes).await;
        is_gossip = mode == Mode::Gossip;
    }
}

#[tokio::test(start_paused = true)]
async fn an_index_passes_an_empty_predecessor_with_more_partitions_than_its_successor() {
    let (hub, nodes, name) = Hub::with_spread_topic(3, 3).await;
    nodes[0].set_compaction(&name, true).await.unwrap();
    set(&nodes[0], &name, 0..9, 1).await;
    for partitions in [4, 1] {
        nodes[0].switch(&name, Mode::Leader, Some(partitions)).await;
        hub.until_switched(&nodes).await;
    }
    set(&nodes[0], &name, [0], 2).await;
    let newest = (0..9).map(|key| (key.to_string(), vec![if key == 0 { 2 } else { 1 }]));
    assert_eq!(snapshot(&nodes, &name).await, newest.collect::<History>());
    assert_eq!(get(&nodes[1], &name, 0).await, Some(2));
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_during_writes_has_every_key_and_misses_no_later_value() {
    for mode in [Mode::Leader, Mode::Gossip] {
        let (_hub, nodes, name) = Hub::with_topic(1, topic_in_mode("t", mode, None)).await;
        let node = &nodes[0];
        for value in 0..3 {
            set(node, &name, 0..50, value).await;
        }
        node.send(&name, &["no key"]).await;
        let mut cursor = node.begin_snapshot(&name).await.unwrap();
        let mut history = History::new();
        let mut last = 2;
        while cursor.is_in_snapshot() {
            step(node, &name, &mut cursor, &mut history).await;
            last += 1;
            set(node, &name, [0, 49], last).await;
            assert!(last < 50, "the snapshot does not end");
        }
        assert_eq!(history.len(), 50);
        for _ in 0..20 {
            step(node, &name, &mut cursor, &mut history).await;
        }
        assert_eq!(history.remove("0").unwrap(), Vec::from_iter(2..=last));
        assert_eq!(history.remove("49").unwrap(), Vec::from_iter(3..=last));
        assert!(history.values().all(|it| *it == [2]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_of_a_gossip_topic_ends_with_the_newest_value_whatever_arrives_last() {
    let (hub, nodes, name) = Hub::with_gossip_topic(2, 2).await;
    set(&nodes[0], &name, 0..3, 0).await;
    let mut cursor = nodes[0].begin_snapshot(&name).await.unwrap();
    let mut history = History::new();
    let mut follow = async || {
        for _ in 0..5 {
            sleep(Duration::from_secs(5)).await;
            step(&nodes[0], &name, &mut cursor, &mut history).await;
        }
        history.clone()
    };
    follow().await;
    hub.cut(nodes[1].id, true);
    set(&nodes[1], &name, [0, 1], 1).await;
    set(&nodes[0], &name, [0], 2).await;
    follow().await;
    hub.cut(nodes[1].id, false);
    assert_eq!(
        Vec::from_iter(follow().await.into_values()),
        [vec![0, 2], vec![0, 1], vec![0]]
    );
    for (value, writer) in [(3, 1), (5, 0)] {
        set(&nodes[writer], &name, [2], value).await;
        set(&nodes[1 - writer], &name, [2], value + 1).await;
        assert_eq!(follow().await["2"].last(), Some(&(value + 1)));
    }
}

#[tokio::test(start_paused = true)]
async fn an_index_follows_deletions_and_a_recreated_topic() {
    let (node, _store) = Node::in_memory().await;
    let name = add_table(&node, "t").await;
    set(&node, &name, 0..4, 1).await;
    assert_eq!(get(&node, &name, 0).await, Some(1));
    node.delete_before(&name, PartitionIndex(0), offset(1))
        .await;
    assert_eq!(get(&node, &name, 0).await, None);

    let tombstone = Record {
        value: None,
        ..keyed("1", "")
    };
    node.submit(Publish::new(&name, vec![tombstone])).await;
    let found = node
        .last_of_key(&name, &"1".into())
        .await
        .unwrap()
        .record
        .unwrap();
    assert_eq!((found.offset, found.record.value), (offset(4), None));

    node.delete_topic(&name).await.unwrap();
    add_table(&node, "t").await;
    set(&node, &name, 3..9, 2).await;
    assert_eq!(
        [get(&node, &name, 2).await, get(&node, &name, 3).await],
        [None, Some(2)]
    );
}

#[tokio::test(start_paused = true)]
async fn a_damaged_record_is_reported_instead_of_an_older_value() {
    let (node, store) = Node::in_memory().await;
    let name = add_table(&node, "t").await;
    for value in 0..3 {
        set(&node, &name, [value / 2], value).await;
    }
    let node = node.reopen_on(store.clone()).await.unwrap();
    let topic = node.topic(&name).unwrap().id;
    store.engine().damage(
        model::PartitionId {
            topic,
            index: PartitionIndex(0),
        },
        1,
    );
    let found = node.last_of_key(&name, &"0".into()).await;
    assert!(
        matches!(found, Err(FetchError::Damaged { .. })),
        "{found:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn without_memory_lookups_stay_right_and_an_idle_index_gives_way() {
    const BUDGET: u64 = 200_000;
    let mut small = options();
    small.memory.keys = BUDGET as usize;
    let store = MemoryStore::new();
    let node = Node::on(store.clone(), small).await;
    let large = add_table(&node, "large").await;
    let modest = add_table(&node, "modest").await;
    set(&node, &large, 0..3000, 1).await;
    set(&node, &modest, 0..600, 1).await;
    for name in [&large, &modest] {
        assert_eq!(get(&node, name, 0).await, Some(1));
        set(&node, name, [0, 599, 2999], 2).await;
        for (key, value) in [
            (0, Some(2)),
            (598, Some(1)),
            (599, Some(2)),
            (2999, Some(2)),
            (3000, None),
        ] {
            assert_eq!(get(&node, name, key).await, value, "{key} in {name}");
        }
        assert!(index_bytes(&node) <= BUDGET);
    }
    let mut cursor = node.begin_snapshot(&modest).await.unwrap();
    let mut history = History::new();
    while cursor.is_in_snapshot() {
        step(&node, &modest, &mut cursor, &mut history).await;
    }
    assert_eq!((history.len(), history["599"].last()), (601, Some(&2)));

    sleep(Duration::from_secs(61)).await;
    assert_eq!(get(&node, &modest, 3000).await, None);
    let before = store.reads();
    assert_eq!(get(&node, &modest, 3000).await, None);
    assert_eq!(store.reads(), before);
}
