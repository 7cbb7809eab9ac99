//! Creating, changing and deleting topics, and their persistence across restarts.

use std::sync::Arc;
use std::time::Duration;

use broker::{
    BrokerOptions, EffectiveSettings, NewTopic, OpenError, ReadStart, TopicChanges, TopicError,
    TopicSettings,
};
use seglog::{LogOptions, LogStore, Store};
use simdisk::SimDisk;
use test_broker::{FaultyStore, TestClock, data_dir, eventually, open_standalone, options};

use crate::calls::Calls as _;
use crate::fixtures::{
    assert_code, assert_mentions, frequent_retention, new_topic, texts, time, topic,
};
use crate::memory::MemoryStore;
use crate::node::{Engine, Node, on_both_engines};

on_both_engines!(
    topics_outlive_a_restart,
    settings_can_be_changed,
    deleting_a_topic_removes_its_records_permanently,
    retention_advances_the_log_start,
    unset_settings_inherit_the_node_defaults,
);

async fn topics_outlive_a_restart(engine: Engine) {
    let node = Node::new(engine).await;
    let name = node.add_topic("b", 3).await;
    node.add_topic("a", 1).await;
    node.send_to(&name, 2, &["x", "y"]).await.unwrap();
    let before = node.topic(&name).unwrap();
    assert_eq!(before.partitions[2].held.unwrap().end.get(), 2);
    assert_eq!(before.created, time(1_000_000));
    let id = before.id;
    let status = node.monitor().status();
    assert_eq!(
        (status.topics, status.partitions.all, status.groups),
        (2, 4, 0)
    );
    let is_log = engine == Engine::Log;
    assert_eq!(status.store.engine, if is_log { "log" } else { "sqlite" });

    let node = node.reopen(engine).await;
    let names = node.topics().into_iter().map(|it| it.name);
    assert_eq!(Vec::from_iter(names), ["a", "b"].map(topic));
    let after = node.topic(&name).unwrap();
    assert_eq!(
        (after.id, after.partitions[2].held.unwrap().end.get()),
        (id, 2)
    );
    assert_eq!(node.monitor().status().store.id, status.store.id);
    assert_eq!(texts(&node.read_all(&name).await), ["x", "y"]);
    assert_eq!(node.send_one(&name, 2, "z").await.offset.get(), 2);

    let again = NewTopic::named(name);
    let exists = node.create_topic(again).await.unwrap_err();
    assert_eq!(exists, TopicError::Exists("b".into()));
}

async fn settings_can_be_changed(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 1).await;
    let changes = TopicChanges {
        retention: Some(Some(Duration::from_secs(60))),
        max_message_bytes: Some(Some(200)),
        ..TopicChanges::default()
    };
    let changed = node.configure_topic(&name, changes).await.unwrap();
    assert_eq!(changed.settings.retention, Some(Duration::from_secs(60)));
    let large = "x".repeat(200);
    assert_code!(node.send_to(&name, 0, &[&large]).await, "message_too_large");
    let node = node.reopen(engine).await;
    assert_eq!(node.topic(&name).unwrap().settings, changed.settings);
    let back = TopicChanges {
        max_message_bytes: Some(None),
        ..TopicChanges::default()
    };
    node.configure_topic(&name, back).await.unwrap();
    node.send(&name, &[&large]).await;
    let wrong = TopicChanges {
        segment_bytes: Some(Some(1)),
        ..TopicChanges::default()
    };
    assert_code!(node.configure_topic(&name, wrong).await, "invalid_setting");
    let unknown = node
        .configure_topic(&topic("u"), TopicChanges::default())
        .await;
    assert_code!(unknown, "unknown_topic");
}

async fn deleting_a_topic_removes_its_records_permanently(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 2).await;
    node.send(&name, &["old"]).await;
    node.delete_topic(&name).await.unwrap();
    assert_code!(node.topic(&name), "unknown_topic");
    assert_code!(node.delete_topic(&name).await, "unknown_topic");
    let node = node.reopen(engine).await;
    assert_eq!(node.topics(), []);
    node.add_topic("t", 1).await;
    node.send(&name, &["new"]).await;
    assert_eq!(texts(&node.read_all(&name).await), ["new"]);
}

async fn retention_advances_the_log_start(engine: Engine) {
    let node = Node::with(engine, frequent_retention(20)).await;
    let settings = TopicSettings {
        retention: Some(Duration::from_secs(10)),
        segment_bytes: Some(64 * 1024),
        ..TopicSettings::default()
    };
    let name = node.add_topic_with("t", 1, settings).await;
    let text = "x".repeat(10_000);
    for _ in 0..30 {
        node.send(&name, &[&text]).await;
    }
    let start = || {
        node.clock.pass(Duration::from_secs(1));
        node.extent(&name, 0).start.get()
    };
    eventually("old segments are deleted", || start() > 0).await;
    let polled = node.peek(&name, ReadStart::Earliest).await.unwrap();
    assert!(polled.gaps.is_empty());
}

async fn unset_settings_inherit_the_node_defaults(engine: Engine) {
    let node = Node::new(engine).await;
    let follower = node.add_topic("follower", 1).await;
    let own = TopicSettings {
        retention: Some(Duration::from_secs(3600)),
        segment_bytes: Some(64 * 1024),
        ..TopicSettings::default()
    };
    let independent = node.add_topic_with("independent", 1, own).await;
    let built_in = EffectiveSettings {
        retention: None,
        retention_bytes: None,
        segment_bytes: 256 << 20,
        // A message of 1 MiB, and 64 KiB for its key and headers.
        max_message_bytes: (1 << 20) + (64 << 10),
    };
    assert_eq!(node.topic(&follower).unwrap().effective, built_in);

    let with_defaults = BrokerOptions {
        retention_interval: Duration::from_millis(20),
        topic_defaults: TopicSettings {
            retention: Some(Duration::from_secs(10)),
            retention_bytes: None,
            segment_bytes: Some(64 * 1024),
            max_message_bytes: Some(11_000),
        },
        ..options()
    };
    let node = node.reopen_with(engine, with_defaults.clone()).await;
    let described = node.topic(&follower).unwrap();
    let expected = EffectiveSettings {
        retention: Some(Duration::from_secs(10)),
        retention_bytes: None,
        segment_bytes: 64 * 1024,
        max_message_bytes: 11_000,
    };
    assert_eq!(described.settings, TopicSettings::default());
    assert_eq!(described.effective, expected);
    let text = "x".repeat(10_000);
    for _ in 0..30 {
        node.send(&follower, &[&text]).await;
        node.send(&independent, &[&text]).await;
    }
    let large = "x".repeat(11_000);
    let refused = node.send_to(&follower, 0, &[&large]).await;
    assert_code!(refused, "message_too_large");

    // The defaults were applied to the store, and persist without being applied again.
    let node = node.reopen_with(engine, with_defaults).await;
    node.clock.pass(Duration::from_secs(60));
    let start = |name| node.extent(name, 0).start.get();
    eventually("old segments are deleted", || start(&follower) > 0).await;
    assert_eq!(start(&independent), 0);
    let fresh = node.add_topic("fresh", 1).await;
    assert_eq!(node.topic(&fresh).unwrap().effective, expected);

    let node = node.reopen(engine).await;
    assert_eq!(node.topic(&follower).unwrap().effective, built_in);
    node.send(&follower, &[&large]).await;
}

#[tokio::test(start_paused = true)]
async fn invalid_topic_defaults_prevent_startup() {
    let dir = data_dir();
    let impossible = BrokerOptions {
        topic_defaults: TopicSettings {
            segment_bytes: Some(1),
            ..TopicSettings::default()
        },
        ..options()
    };
    let store = MemoryStore::new();
    let opened = open_standalone(dir.path(), store.clone(), impossible, TestClock::running());
    let refused = opened.await.unwrap_err().to_string();
    assert!(refused.contains("segment_bytes must lie"), "{refused}");
    assert_eq!(store.partitions(), [], "nothing was created");
}

/// A lost `hark.db` must not cause the records to be deleted, however often the start is retried.
#[tokio::test(start_paused = true)]
async fn a_missing_hark_db_prevents_startup_and_keeps_records() {
    let (node, name) = Node::with_topic(Engine::Log, 1).await;
    node.send(&name, &["a"]).await;
    let dir = node.into_dir().await;
    let path = dir.path().join("hark.db");
    let aside = dir.path().join("aside");
    let catalog = dir.path().join("alone.catalog");
    let catalog_aside = dir.path().join("catalog-aside");
    std::fs::rename(&path, &aside).unwrap();
    for _ in 0..2 {
        let Err(OpenError::Foreign(why)) = Node::open(Engine::Log, &dir).await else {
            panic!("it was opened");
        };
        assert!(why.to_string().contains("hark.db is missing"), "{why}");
    }
    // Remove the catalog too, so that the node looks new.
    std::fs::rename(&catalog, &catalog_aside).unwrap();
    for _ in 0..2 {
        let Err(OpenError::Corrupt(why)) = Node::open(Engine::Log, &dir).await else {
            panic!("it was opened");
        };
        assert_mentions(why, "but the store has records");
    }
    std::fs::rename(&catalog_aside, &catalog).unwrap();
    std::fs::rename(&aside, &path).unwrap();
    let broker = Node::open(Engine::Log, &dir).await.unwrap();
    let end = broker.extent(&name, 0).end;
    assert_eq!(end.get(), 1);
}

/// A topic whose partitions are missing from the store must not be served as empty.
#[tokio::test(start_paused = true)]
async fn a_store_without_the_topics_partitions_is_refused() {
    let node = Node::on_memory(&MemoryStore::new()).await;
    node.add_topic("t", 1).await;
    let refused = node.reopen_on(MemoryStore::new()).await;
    let Err(OpenError::Corrupt(why)) = refused.map(|_| ()) else {
        panic!("it was opened");
    };
    assert_mentions(why, "topic 't'");
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_creation_leaves_no_partial_topic() {
    let node = Node::new(Engine::Log).await;
    for number in 0..20 {
        let name = topic(&format!("t{number}"));
        let new = new_topic(name.as_str(), 2);
        let broker = node.broker.clone();
        let making = tokio::spawn(async move { broker.create_topic(new).await });
        for _ in 0..number % 4 {
            tokio::task::yield_now().await;
        }
        making.abort();
        let _ = making.await;
        // The topic is usable whether or not the creation completed.
        node.send(&name, &["x"]).await;
        assert_eq!(texts(&node.read_all(&name).await), ["x"]);
    }
}

/// The store stays healthy when it reaches its partition limit.
#[tokio::test(start_paused = true)]
async fn the_partition_limit_rejects_a_topic_and_keeps_the_store_healthy() {
    let options_of_log = LogOptions {
        partitions_max: 100,
        reserve_bytes: 0,
        ..LogOptions::default()
    };
    let store = LogStore::open(Arc::new(SimDisk::new(1)), options_of_log, None).unwrap();
    let node = Node::on(FaultyStore::wrap(store), options()).await;
    let name = node.add_topic("few", 1).await;
    let many = new_topic("many", 101);
    let refused = node.create_topic(many).await.unwrap_err();
    assert_eq!(refused.code().as_str(), "too_many_partitions", "{refused}");
    assert!(refused.to_string().contains("at most 100 partitions"));
    node.send(&name, &["m"]).await;
    assert_eq!(node.monitor().status().store.health, broker::Health::Ok);
}
