//! Compaction of aborted records.

use broker::{Publish, TopicSettings};
use model::limits::{SEGMENT_BYTES_MIN, TAIL_CACHE_BYTES_PER_PARTITION_MAX};
use tokio::time::sleep;

use super::*;
use crate::compaction::corrupt;
use crate::fixtures::{frequent_retention, from_replica, keyed, peek};
use crate::node::{Engine, Node, on_both_engines, open_store};

on_both_engines!(compaction_removes_aborted_records_and_frees_their_ranges);

/// Overwrites one key until the earlier records have left the active segment and the tail cache.
async fn push_back(client: &Client, name: &TopicName) {
    for _ in 0..TAIL_CACHE_BYTES_PER_PARTITION_MAX / 10_000 + 30 {
        client
            .submit(Publish::new(
                name,
                vec![keyed("filler", &"x".repeat(10_000))],
            ))
            .await;
    }
}

fn short(mut texts: Vec<String>) -> Vec<String> {
    texts.retain(|it| it.len() < 100);
    texts
}

fn transaction_bytes(client: &Client) -> u64 {
    let pools = client.describe_cluster().unwrap().state_memory();
    pools
        .into_iter()
        .find(|it| it.0 == "transactions")
        .unwrap()
        .1
}

async fn compaction_removes_aborted_records_and_frees_their_ranges(engine: Engine) {
    const ABORTS: u64 = 300;
    let node = Node::with(engine, frequent_retention(20)).await;
    let settings = TopicSettings {
        segment_bytes: Some(SEGMENT_BYTES_MIN),
        ..TopicSettings::default()
    };
    let name = node.add_topic_with("t", 1, settings).await;
    let mut producer = Producer::new(&node, "id").await;
    for (text, outcome) in [("replaced", Commit), ("committed", Commit)]
        .into_iter()
        .chain((0..ABORTS).map(|_| ("aborted", Abort)))
    {
        producer.send_records(&name, &[keyed("key", text)]).await;
        producer.end(outcome).await;
    }
    push_back(&node, &name).await;
    sleep(Duration::from_secs(6)).await;
    let before = transaction_bytes(&node);
    node.set_compaction(&name, true).await.unwrap();
    until(
        async || transaction_bytes(&node),
        |it| it + 24 * ABORTS <= before,
    )
    .await;
    assert_eq!(short(all_texts(&node, &name).await), ["committed"]);

    drop(producer);
    let node = node.reopen(engine).await;
    assert_eq!(short(all_texts(&node, &name).await), ["committed"]);
    let dir = node.into_dir().await;
    let database = rusqlite::Connection::open(dir.path().join("hark.db")).unwrap();
    assert_eq!(
        database.query_row("SELECT count(*) FROM aborted", [], |row| row.get(0)),
        Ok(0)
    );
}

#[tokio::test(start_paused = true)]
async fn a_repair_brings_back_no_aborted_record_that_compaction_has_removed() {
    /// The key of a gap's record, between its length and that of a missing value.
    const GAP: &[u8] = b"\x08\0\0\0\x65\x01";
    let hub = Hub::registered(2);
    let dirs = [test_broker::data_dir(), test_broker::data_dir()];
    let mut brokers = Vec::new();
    let stores = dirs.each_ref().map(|dir| open_store(Engine::Log, dir));
    for ((id, dir), options) in (0..)
        .map(NodeId)
        .zip(&dirs)
        .zip([frequent_retention(20), frequent_retention(3_600_000)])
    {
        brokers.push(
            hub.open(id, dir, stores[usize::from(id.0)].clone(), options)
                .await
                .unwrap(),
        );
    }
    let mut new = replicated_topic("t", 1, 2);
    new.settings.segment_bytes = Some(SEGMENT_BYTES_MIN);
    let name = brokers[0].create(new).await.name;
    let mut producer = Producer::new(&brokers[0], "id").await;
    // The first batch is as large as its gap, so it would fit the damaged bytes.
    producer.run(&name, "gone", Abort).await;
    producer.run(&name, "committed", Commit).await;
    push_back(&brokers[0], &name).await;
    let topic = brokers[0].set_compaction(&name, true).await.unwrap().id;
    let log = model::PartitionId {
        topic,
        index: PartitionIndex(0),
    };
    let is_gap = |node: usize| {
        stores[node].read(log, Offset::ZERO, 1).unwrap()[0]
            .header()
            .is_control
    };
    test_broker::eventually("the aborted record is removed", || is_gap(0)).await;
    // The pass ends, and frees the range.
    sleep(Duration::from_secs(1)).await;
    assert!(!is_gap(1));
    brokers[0].set_compaction(&name, false).await.unwrap();

    let damage_and_read = async || {
        corrupt(dirs[0].path(), GAP);
        let polled = brokers[0]
            .poll(from_replica(NodeId(0), peek(&name, ReadStart::Earliest)))
            .await
            .unwrap();
        (
            short(texts(&polled.records)),
            brokers[0].monitor().repairs().repairs,
        )
    };
    assert_eq!(until(damage_and_read, |it| it.1 > 0).await.0, ["committed"]);
}
