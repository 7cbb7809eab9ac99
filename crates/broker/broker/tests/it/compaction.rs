//! Topics that keep only the newest record of each key.

use std::sync::Arc;
use std::time::Duration;

use broker::{
    Acks, ChangeMode, Delivered, Publish, PublishError, ReadStart, TopicChanges,
    TopicConfiguration, TopicSettings,
};
use bytes::Bytes;
use model::limits::{SEGMENT_BYTES_MIN, TAIL_CACHE_BYTES_PER_PARTITION_MAX};
use model::{Header, Mode, NodeId, ProducerEpoch, Record, Sequence, TopicName};
use seglog::{LogOptions, LogStore};
use simdisk::SimDisk;
use sorted::SortedMap;
use test_broker::{FaultyStore, Retry, until};
use wire::batch::Producer;
use wire::cursor::BrowseKind;
use wire::mqtt::EXPIRES_HEADER;
use wire::{Batch, BatchBuilder};

use crate::browse::{first_page, pages, records};
use crate::calls::Calls as _;
use crate::cluster::Hub;
use crate::fixtures::{frequent_retention, keyed, peek, replicated_topic, time};
use crate::growth::definition;
use crate::node::{Engine, Node, on_both_engines, open_store};
use crate::queues::share_batches::{create_unordered, drain};
use crate::queues::share_groups::{client, fetch, heartbeat};

const KEYS: u32 = 40;

on_both_engines!(
    compaction_keeps_the_newest_record_of_each_key,
    tombstones_expire,
    expired_retained_messages_go_like_tombstones,
    a_share_group_passes_over_the_records_that_compaction_removed,
    later_records_supersede_those_from_before_a_change,
    compaction_honours_the_topics_lag_and_tombstone_retention,
    browsing_skips_the_offsets_that_compaction_removed,
    producer_state_survives_compaction_and_a_restart,
    compaction_drops_expired_records_among_newer_ones,
);

pub(crate) async fn compacted(engine: Engine) -> (Node, TopicName) {
    let node = Node::with(engine, frequent_retention(20)).await;
    let name = add_compacted(&node, "t").await;
    (node, name)
}

async fn add_compacted(node: &Node, name: &str) -> TopicName {
    let settings = TopicSettings {
        segment_bytes: Some(SEGMENT_BYTES_MIN),
        ..TopicSettings::default()
    };
    let name = node.add_topic_with(name, 1, settings).await;
    let topic = node.set_compaction(&name, true).await.unwrap();
    assert!(topic.is_compacted);
    name
}

/// Returns a publish of numbered 1 KB records that cycle through the keys.
fn numbered(topic: &TopicName, numbers: impl Iterator<Item = u32>) -> Publish {
    let records = numbers.map(|it| keyed(&format!("key {}", it % KEYS), &format!("{it:>1000}")));
    Publish::new(topic, records.collect())
}

pub(crate) async fn write(node: &Node, name: &TopicName, numbers: std::ops::Range<u32>) {
    let all: Vec<u32> = numbers.collect();
    for numbers in all.chunks(7) {
        let publish = numbered(name, numbers.iter().copied());
        node.submit(publish).await;
    }
}

async fn read(node: &Node, name: &TopicName) -> Vec<Delivered> {
    let mut all = Vec::new();
    let mut start = ReadStart::Earliest;
    loop {
        let poll = peek(name, start);
        let polled = node.poll(poll).await.unwrap();
        assert_eq!(polled.gaps, []);
        if polled.records.is_empty() {
            return all;
        }
        all.extend(polled.records);
        start = ReadStart::Cursor(polled.cursor);
    }
}

fn number_of(record: &Delivered) -> u32 {
    let text = std::str::from_utf8(record.record.value.as_deref().unwrap()).unwrap();
    text.trim().parse().unwrap()
}

/// Waits until the log has shrunk to about one record per key plus the active segment.
async fn until_small(node: &Node, name: &TopicName) -> Vec<Delivered> {
    until(
        async || read(node, name).await,
        |all| all.len() < 6 * KEYS as usize,
    )
    .await
}

fn check(all: &[Delivered], count: u32) {
    assert!(all.is_sorted_by(|a, b| a.offset < b.offset));
    let newest: SortedMap<Bytes, u32> = all
        .iter()
        .map(|record| (record.record.key.clone().unwrap(), number_of(record)))
        .collect();
    let newest: Vec<u32> = newest.into_values().collect();
    assert_eq!(newest.len(), KEYS as usize);
    assert!(
        newest.iter().all(|number| number + KEYS >= count),
        "{newest:?}"
    );
    for record in all {
        assert_eq!(record.offset.get(), u64::from(number_of(record)));
    }
}

async fn a_share_group_passes_over_the_records_that_compaction_removed(engine: Engine) {
    let (node, name) = compacted(engine).await;
    heartbeat(&client(&node.broker), 0).await.unwrap();
    write(&node, &name, 0..70).await;
    let held = fetch(&client(&node.broker), "t", &[]).await.records;
    write(&node, &name, 70..2_000).await;
    until_small(&node, &name).await;
    // The queue has opened records that are gone, and a restart empties its cache.
    let node = node.reopen_with(engine, frequent_retention(20)).await;
    let member = client(&node.broker);
    let mut all = Vec::new();
    let mut jobs = held;
    while !jobs.is_empty() {
        jobs = fetch(&member, "t", &jobs).await.records;
        all.extend(jobs.iter().map(|it| it.delivered.clone()));
    }
    assert!(all.len() < 6 * KEYS as usize);
    check(&all, 2_000);
    let progress = member.share_progress("q").await.unwrap();
    assert_eq!(progress[0].partitions[0].lag, Some(0));
}

#[tokio::test(start_paused = true)]
async fn a_share_consumer_gets_no_record_that_compaction_removed_from_a_batch() {
    let (node, name) = compacted(Engine::Log).await;
    // Only the offset 60 has a key that comes again.
    let key = |it| format!("key {}", if it == 60 { 0 } else { KEYS + it });
    for numbers in [0..50, 50..100, 100..150] {
        let records = numbers.map(|it| keyed(&key(it), "1"));
        node.submit(Publish::new(&name, records.collect())).await;
    }
    write(&node, &name, 0..2_000).await;
    let is_gone = |all: &Vec<Delivered>| all.iter().all(|it| it.offset.get() != 60);
    until(async || read(&node, &name).await, is_gone).await;
    create_unordered(&node).await;
    let drained = drain(&node).await;
    assert!(!drained.batches.is_empty());
    let mut offsets = drained.records;
    offsets.extend(drained.batches.into_iter().flatten());
    offsets.retain(|it| *it < 150);
    offsets.sort_unstable();
    assert_eq!(offsets, Vec::from_iter((0..60).chain(61..150)));
}

async fn compaction_keeps_the_newest_record_of_each_key(engine: Engine) {
    let (node, name) = compacted(engine).await;
    write(&node, &name, 0..2_000).await;
    check(&until_small(&node, &name).await, 2_000);
    write(&node, &name, 2_000..4_000).await;
    check(&until_small(&node, &name).await, 4_000);
    let size = node.extent(&name, 0);
    assert!(size.bytes < 1_000_000, "{size:?}");
    let node = node.reopen_with(engine, frequent_retention(20)).await;
    check(&read(&node, &name).await, 4_000);
    let key = Bytes::from_static(b"key 7");
    let last = node.last_of_key(&name, &key).await.unwrap().record;
    assert_eq!(number_of(&last.unwrap()), 3_967);
    let topic = node.set_compaction(&name, false).await.unwrap();
    assert!(!topic.is_compacted);
}

async fn browsing_skips_the_offsets_that_compaction_removed(engine: Engine) {
    let (node, name) = compacted(engine).await;
    let lasting = keyed("lasting", "before the holes");
    let publish = Publish::new(&name, vec![lasting.clone()]);
    node.submit(publish).await;
    write(&node, &name, 1..500).await;
    until_small(&node, &name).await;
    for kind in [BrowseKind::Newest, BrowseKind::Oldest] {
        let mut found = records(&pages(&node.broker, first_page(&name, kind, 7)).await);
        if kind == BrowseKind::Newest {
            found.reverse();
        }
        assert_eq!(found[0].record.value, lasting.value);
        check(&found[1..], 500);
    }
}

async fn tombstones_expire(engine: Engine) {
    let (node, name) = compacted(engine).await;
    let send = async |key: Option<&'static str>, value: Option<&'static str>| {
        let record = Record {
            key: key.map(Bytes::from),
            value: value.map(Bytes::from),
            ..Record::default()
        };
        node.submit(Publish::new(&name, vec![record])).await;
    };
    send(Some("gone"), Some("once")).await;
    send(None, Some("without a key")).await;
    send(Some("gone"), None).await;
    write(&node, &name, 0..2_000).await;
    let found = async |key: Option<&'static str>| {
        let all = read(&node, &name).await;
        let key = key.map(str::as_bytes);
        let found = all.into_iter().filter(|it| it.record.key.as_deref() == key);
        found.map(|it| it.record.value).collect::<Vec<_>>()
    };
    until(async || found(Some("gone")).await, |it| *it == [None]).await;
    // The tombstone is kept for a week.
    node.clock.pass(Duration::from_secs(8 * 24 * 3600));
    write(&node, &name, 2_000..6_000).await;
    until(async || found(Some("gone")).await, Vec::is_empty).await;
    assert_eq!(
        found(None).await,
        [Some(Bytes::from_static(b"without a key"))]
    );
}

async fn expired_retained_messages_go_like_tombstones(engine: Engine) {
    let (node, ordinary) = compacted(engine).await;
    let companion = add_compacted(&node, "t.retained").await;
    let expiring = |key, millis: &'static str| Record {
        headers: vec![Header {
            name: EXPIRES_HEADER.into(),
            value: Some(millis.into()),
        }],
        ..keyed(key, "new")
    };
    let records = [
        keyed("expired", "old"),
        expiring("expired", "1"),
        expiring("valid", "99999999999999"),
    ];
    for name in [&ordinary, &companion] {
        node.submit(Publish::new(name, records.to_vec())).await;
        write(&node, name, 0..2_000).await;
        until_small(&node, name).await;
    }
    node.clock.pass(Duration::from_secs(8 * 24 * 3600));
    for (name, kept) in [(&ordinary, &records[1..]), (&companion, &records[2..])] {
        write(&node, name, 2_000..6_000).await;
        let all = until_small(&node, name).await.into_iter();
        let first = all.filter(|it| it.offset.get() < 3).map(|it| it.record.key);
        assert!(first.eq(kept.iter().map(|it| it.key.clone())), "{name}");
    }
}

async fn compaction_honours_the_topics_lag_and_tombstone_retention(engine: Engine) {
    const DAY: Duration = Duration::from_secs(24 * 3600);
    let (node, witness) = compacted(engine).await;
    let mut configuration = node.topic_configuration(&witness).unwrap().configuration;
    for (name, time) in [
        (broker::COMPACTION_LAG, DAY),
        (broker::TOMBSTONE_RETENTION, 30 * DAY),
    ] {
        configuration
            .properties
            .insert(name.to_owned(), time.as_millis().to_string());
    }
    let patient = definition("patient", configuration);
    node.define_topic(patient, ChangeMode::Apply).await.unwrap();
    let name: TopicName = "patient".parse().unwrap();
    let tombstone = Record {
        key: Some("gone".into()),
        ..Record::default()
    };
    node.submit(Publish::new(&name, vec![tombstone])).await;
    write(&node, &name, 1..500).await;
    // The other topic shows that compaction has had its turn.
    write(&node, &witness, 0..500).await;
    until_small(&node, &witness).await;
    assert_eq!(read(&node, &name).await.len(), 500);
    node.clock.pass(8 * DAY);
    let all = until_small(&node, &name).await;
    assert_eq!(all[0].record.value, None);
    check(&all[1..], 500);
}

async fn producer_state_survives_compaction_and_a_restart(engine: Engine) {
    let (node, name) = compacted(engine).await;
    let grant = node.new_producer().await.unwrap();
    let batch = |base: i32| -> Batch {
        let mut builder = BatchBuilder::new(time(7)).producer(Producer {
            id: grant.id,
            epoch: ProducerEpoch(0),
            base_sequence: Sequence::from_wire(base).unwrap(),
        });
        builder.push(&keyed("key 0", "by a producer")).unwrap();
        builder.build().unwrap()
    };
    let append = async |node: &Node, base| node.append_to(&name, 0, batch(base)).await;
    for base in 0..10 {
        append(&node, base).await.unwrap();
    }
    // Supersede all records of the idle producer.
    write(&node, &name, 0..2_000).await;
    until_small(&node, &name).await;
    let node = node.reopen_with(engine, frequent_retention(20)).await;
    assert!(append(&node, 9).await.unwrap().duplicate);
    assert!(append(&node, 11).await.is_err());
    assert!(!append(&node, 10).await.unwrap().duplicate);
}

async fn compaction_drops_expired_records_among_newer_ones(engine: Engine) {
    let (node, name) = compacted(engine).await;
    let hour = 3_600_000;
    let changes = TopicChanges {
        retention: Some(Some(Duration::from_millis(10 * hour))),
        ..TopicChanges::default()
    };
    node.configure_topic(&name, changes).await.unwrap();
    let send = async |key: &'static str| {
        let publish = Publish::new(&name, vec![keyed(key, "0")]);
        node.submit(publish).await;
    };
    send("old").await;
    write(&node, &name, 0..1_000).await;
    until_small(&node, &name).await;
    node.clock.pass(Duration::from_millis(9 * hour));
    send("newer").await;
    // After compaction, the records "old" and "newer" share one segment.
    write(&node, &name, 0..1_000).await;
    until_small(&node, &name).await;
    node.clock.pass(Duration::from_millis(6 * hour));
    write(&node, &name, 0..2_000).await;
    let retry = Retry::start();
    loop {
        let all = read(&node, &name).await;
        let has = |key: &[u8]| all.iter().any(|it| it.record.key.as_deref() == Some(key));
        assert!(has(b"newer"));
        if !has(b"old") {
            break;
        }
        retry.pause(&"it is still there").await;
    }
}

/// The topic's only segment fills the disk before it reaches the size at which it rolls.
#[tokio::test(start_paused = true)]
async fn compaction_frees_space_on_a_full_disk() {
    let disk = SimDisk::new(1);
    let options = LogOptions {
        journal_file_bytes: 1 << 20,
        journal_files_max: 2,
        reserve_bytes: 512 * 1024,
        ..LogOptions::default()
    };
    let store = LogStore::open(Arc::new(disk.another_process()), options, None).unwrap();
    let node = Node::on(FaultyStore::wrap(store), frequent_retention(20)).await;
    let name = node.add_topic("t", 1).await;
    node.set_compaction(&name, true).await.unwrap();
    disk.set_capacity(Some(8 << 20));
    let mut count = 0;
    let mut publish = async || {
        let publish = numbered(&name, count..count + 50);
        let published = node.publish(publish, Acks::Usual).await;
        count += if published.is_ok() { 50 } else { 0 };
        published.map(drop)
    };
    while publish().await.is_ok() {}
    let retry = Retry::start();
    while let Err(error) = publish().await {
        assert!(matches!(error, PublishError::Full), "{error}");
        retry.pause(&"there is still no room").await;
    }
    let all = read(&node, &name).await;
    assert!(all.len() < count as usize, "{} records", all.len());
    check(&all, count);
}

/// Overwrites a text in every file below a directory.
pub(crate) fn corrupt(dir: &std::path::Path, text: &[u8]) {
    use std::os::unix::fs::FileExt as _;
    for path in std::fs::read_dir(dir).unwrap().map(|it| it.unwrap().path()) {
        if path.is_dir() {
            corrupt(&path, text);
        } else if path.extension().is_some_and(|it| it == "segment")
            && let Ok(file) = std::fs::File::options().write(true).open(&path)
            && let Some(at) = std::fs::read(&path)
                .unwrap_or_default()
                .windows(text.len())
                .position(|it| it == text)
        {
            file.write_all_at(b"?", at as u64).unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn damage_is_repaired_from_a_replica_that_has_compacted_differently() {
    for is_damaged_compacted in [true, false] {
        let hub = Hub::registered(2);
        let dirs = [test_broker::data_dir(), test_broker::data_dir()];
        let mut brokers = Vec::new();
        for ((id, dir), compacts) in (0..)
            .map(NodeId)
            .zip(&dirs)
            .zip([is_damaged_compacted, !is_damaged_compacted])
        {
            let options = if compacts {
                frequent_retention(20)
            } else {
                test_broker::options()
            };
            brokers.push(
                hub.open(id, dir, open_store(Engine::Log, dir), options)
                    .await
                    .unwrap(),
            );
        }
        let mut new = replicated_topic("t", 1, 2);
        new.settings.segment_bytes = Some(SEGMENT_BYTES_MIN);
        let name = brokers[0].create(new).await.name;
        brokers[0].set_compaction(&name, true).await.unwrap();
        let mut first = numbered(&name, 0..7);
        first.records.insert(3, keyed("lasting", "must survive"));
        brokers[0].submit(first).await;
        // A leader would serve the first batch from its tail cache, and never see the damage.
        let beyond_cache = u32::try_from(TAIL_CACHE_BYTES_PER_PARTITION_MAX / 1_000).unwrap() + 100;
        for from in (7..beyond_cache).step_by(7) {
            brokers[0].submit(numbered(&name, from..from + 7)).await;
        }
        let read_on = async |node: u16| {
            let poll =
                crate::fixtures::from_replica(NodeId(node), peek(&name, ReadStart::Earliest));
            brokers[usize::from(node)].poll(poll).await.unwrap()
        };
        let is_lasting = |it: &Delivered| it.record.value.as_deref() == Some(b"must survive");
        until(
            async || read_on(u16::from(!is_damaged_compacted)).await.records,
            |it| it.first().is_some_and(is_lasting),
        )
        .await;

        let damage_and_read = async || {
            corrupt(dirs[0].path(), b"must survive");
            (read_on(0).await, brokers[0].monitor().repairs())
        };
        let (polled, stats) = until(damage_and_read, |(_, it)| {
            it.repairs + it.repairs_failed > 0
        })
        .await;
        assert_eq!((stats.repairs_failed, polled.gaps), (0, Vec::new()));
        assert_eq!(
            polled
                .records
                .iter()
                .find(|it| is_lasting(it))
                .unwrap()
                .offset
                .get(),
            3
        );
        assert!(polled.records.is_sorted_by(|a, b| a.offset < b.offset));
    }
}

async fn later_records_supersede_those_from_before_a_change(engine: Engine) {
    let node = Node::with(engine, frequent_retention(500)).await;
    for (name, mode, partitions) in [("a", Mode::Gossip, None), ("b", Mode::Leader, Some(5))] {
        let configuration = TopicConfiguration {
            is_compacted: true,
            properties: [(broker::COMPACTION_DEADLINE.to_owned(), "1000".to_owned())].into(),
            ..TopicConfiguration::default()
        };
        node.define_topic(definition(name, configuration), ChangeMode::Apply)
            .await
            .unwrap();
        let name = name.parse().unwrap();
        let before = ["kept", "replaced", "deleted"].map(|key| keyed(key, "old"));
        node.submit(Publish::new(&name, before.into())).await;
        node.switch(&name, mode, partitions).await;
        let tombstone = Record {
            value: None,
            ..keyed("deleted", "")
        };
        node.submit(Publish::new(
            &name,
            vec![keyed("replaced", "new"), tombstone],
        ))
        .await;
        let table = async || {
            let all = node.read_all(&name).await.into_iter();
            let mut all = Vec::from_iter(all.map(|it| (it.record.key.unwrap(), it.record.value)));
            all.sort();
            all
        };
        let expected = [
            ("deleted", None),
            ("kept", Some("old")),
            ("replaced", Some("new")),
        ];
        let expected = expected.map(|(key, value)| (Bytes::from(key), value.map(Bytes::from)));
        until(table, |it| *it == expected).await;
    }
}
