//! Polling: start positions, cursors, waits and gaps.

mod gaps;
mod large_batches;
mod waits;

use std::time::Duration;

use broker::{FetchError, PollRequest, Publish, ReadStart};
use bytes::Bytes;
use model::PartitionIndex;
use test_broker::options;
use wire::Compression;

use crate::calls::Calls as _;
use crate::fixtures::{
    after, assert_code, at, batch_builder, keyed, offset, poll, texts, time, timed, topic,
};
use crate::node::{Engine, Node, on_both_engines};

on_both_engines!(
    a_cursor_continues_after_the_last_response,
    each_start_position_selects_the_expected_records,
    a_reader_continues_in_a_recreated_topic,
    an_unknown_topic_is_refused_without_auto_creation,
    partitions_share_a_response_fairly,
    last_returns_the_newest_record_of_all_partitions,
    last_of_key_returns_the_newest_retained_record_of_a_key,
);

async fn a_cursor_continues_after_the_last_response(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 2).await;
    node.send(&name, &["a", "b", "c", "d"]).await;
    node.send_one(&name, 1, "A").await;
    let mut next = PollRequest {
        max_records: 2,
        ..poll(&name, ReadStart::Earliest)
    };
    let mut seen = Vec::new();
    while seen.len() < 5 {
        let polled = node.poll(next.clone()).await.unwrap();
        assert!((1..=2).contains(&polled.records.len()));
        seen.extend(texts(&polled.records));
        next.start = after(&polled);
    }
    let lower: Vec<&String> = seen.iter().filter(|text| *text != "A").collect();
    assert_eq!(lower, ["a", "b", "c", "d"]);
    assert_eq!(node.peek(&name, next.start).await.unwrap().records, []);

    // Poll one partition: the cursor keeps its position in the other.
    node.send_one(&name, 1, "B").await;
    let both = node.poll_from(&name, ReadStart::Earliest).await;
    let one = PollRequest {
        partitions: Some(vec![PartitionIndex(1), PartitionIndex(1)]),
        ..poll(&name, ReadStart::Earliest)
    };
    let alone = node.poll(one.clone()).await.unwrap();
    assert_eq!(texts(&alone.records), ["A", "B"]);
    assert_eq!(
        (at(&alone.cursor, 0), at(&alone.cursor, 1)),
        (None, Some(2))
    );
    let kept = PollRequest {
        start: after(&both),
        wait: Duration::ZERO,
        ..one
    };
    let kept = node.poll(kept).await.unwrap();
    assert_eq!(
        (at(&kept.cursor, 0), at(&kept.cursor, 1)),
        (Some(4), Some(2))
    );
    // A partition that the cursor omits starts at the earliest offset.
    let rest = node.peek(&name, after(&alone)).await.unwrap();
    assert_eq!(texts(&rest.records), ["a", "b", "c", "d"]);
}

async fn each_start_position_selects_the_expected_records(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 1).await;
    let records = [100, 200, 150, 300].map(|at| timed(at, &at.to_string()));
    // The first three share a batch.
    for part in [&records[..3], &records[3..]] {
        node.submit(Publish::new(&name, part.to_vec())).await;
    }
    let rows: &[(ReadStart, &[&str])] = &[
        (ReadStart::Earliest, &["100", "200", "150", "300"]),
        (ReadStart::Latest, &[]),
        (ReadStart::Offset(offset(2)), &["150", "300"]),
        (ReadStart::Offset(offset(4)), &[]),
        (ReadStart::Time(time(0)), &["100", "200", "150", "300"]),
        (ReadStart::Time(time(101)), &["200", "150", "300"]),
        (ReadStart::Time(time(201)), &["300"]),
        (ReadStart::Time(time(301)), &[]),
    ];
    for (start, expected) in rows {
        let polled = node.peek(&name, start.clone()).await.unwrap();
        assert_eq!(texts(&polled.records), *expected, "{start:?}");
        let resolved = node.resolve(&name, start).await.unwrap();
        assert_eq!(
            at(&resolved, 0),
            Some(4 - expected.len() as u64),
            "{start:?}"
        );
    }
    let beyond = node
        .peek(&name, ReadStart::Offset(offset(5)))
        .await
        .unwrap_err();
    let expected = FetchError::OutOfRange {
        partition: PartitionIndex(0),
        wanted: offset(5),
        start: offset(0),
        end: offset(4),
    };
    assert_eq!(beyond, expected);
    let to_come = topic("u");
    let polled = node.peek(&to_come, ReadStart::Latest).await.unwrap();
    assert!(polled.records.is_empty() && polled.cursor.awaits_topic());
    let internal = topic("__groups");
    assert_code!(
        node.peek(&internal, ReadStart::Latest).await,
        "unknown_topic"
    );
    let partition = PollRequest {
        partitions: Some(vec![PartitionIndex(1)]),
        ..poll(&name, ReadStart::Latest)
    };
    assert_code!(node.poll(partition).await, "unknown_partition");
}

async fn a_reader_continues_in_a_recreated_topic(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 1).await;
    node.send(&name, &["a"]).await;
    let polled = node.poll_from(&name, ReadStart::Earliest).await;
    let waiting = node.spawn_poll(poll(&name, after(&polled)));
    node.until_waiting(1).await;
    node.delete_topic(&name).await.unwrap();
    let gone = node.peek(&name, after(&polled)).await.unwrap();
    assert!(gone.cursor.awaits_topic());
    node.add_topic("t", 1).await;
    node.send(&name, &["b"]).await;
    assert_eq!(texts(&waiting.await.unwrap().unwrap().records), ["b"]);
    for cursor in [&polled, &gone] {
        let next = node.poll_from(&name, after(cursor)).await;
        assert_eq!(texts(&next.records), ["b"]);
    }
    let other = node.add_topic("other", 1).await;
    let foreign = node.peek(&other, ReadStart::Latest).await.unwrap();
    let foreign = node.poll(poll(&name, after(&foreign))).await.unwrap_err();
    assert_eq!(foreign, FetchError::ForeignCursor);
}

async fn an_unknown_topic_is_refused_without_auto_creation(engine: Engine) {
    let options = broker::BrokerOptions {
        auto_create_topics: false,
        ..options()
    };
    let node = Node::with(engine, options).await;
    let name = node.add_topic("t", 1).await;
    node.send(&name, &["a"]).await;
    let unknown = FetchError::UnknownTopic("u".into());
    let refused = node.poll(poll(&topic("u"), ReadStart::Latest)).await;
    assert_eq!(refused.unwrap_err(), unknown);
    let waiting = node.spawn_poll(poll(&name, ReadStart::Latest));
    node.until_waiting(1).await;
    node.delete_topic(&name).await.unwrap();
    let error = waiting.await.unwrap().unwrap_err();
    assert_eq!(error, FetchError::UnknownTopic("t".into()));
}

async fn partitions_share_a_response_fairly(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 4).await;
    for partition in 0..4 {
        node.send_to(&name, partition, &["x"; 100]).await.unwrap();
    }
    let few = PollRequest {
        max_records: 40,
        ..poll(&name, ReadStart::Earliest)
    };
    let polled = node.poll(few).await.unwrap();
    for partition in 0..4 {
        assert_eq!(at(&polled.cursor, partition), Some(10));
    }
    // With a limit below the partition count, the partitions take turns.
    let mut seen = sorted::SortedSet::new();
    for _ in 0..40 {
        let one = PollRequest {
            max_records: 1,
            ..poll(&name, ReadStart::Earliest)
        };
        seen.insert(node.poll(one).await.unwrap().records[0].partition);
    }
    assert_eq!(seen.len(), 4);
}

async fn last_returns_the_newest_record_of_all_partitions(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 3).await;
    assert_eq!(node.last(&name).await.unwrap().record, None);
    for (partition, at) in [(0, 50), (1, 90), (2, 70)] {
        let records = vec![timed(1, "older"), timed(at, &at.to_string())];
        let publish = Publish::new(&name, records).to(PartitionIndex(partition));
        node.submit(publish).await;
    }
    let last = node.last(&name).await.unwrap().record.unwrap();
    assert_eq!(
        (last.partition, last.offset),
        (PartitionIndex(1), offset(1))
    );
    assert_eq!(last.record.value, Some(Bytes::from("90")));
    node.delete_before(&name, PartitionIndex(1), offset(2))
        .await;
    let last = node.last(&name).await.unwrap().record.unwrap();
    assert_eq!(last.partition, PartitionIndex(2));
}

async fn last_of_key_returns_the_newest_retained_record_of_a_key(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 3).await;
    let send = async |partition: Option<u32>, keys: Vec<String>| {
        let records = keys.iter().zip(0..);
        let records = records.map(|(key, number)| keyed(key, &number.to_string()));
        let publish = Publish {
            topic: name.clone(),
            partition: partition.map(PartitionIndex),
            records: records.collect(),
        };
        node.submit(publish).await;
    };
    let last = async |key: &'static str| {
        let key = Bytes::from_static(key.as_bytes());
        let last = node.last_of_key(&name, &key).await.unwrap().record;
        last.map(|last| (last.partition.0, texts(&[last]).remove(0)))
    };
    assert_eq!(last("a").await, None);
    let hashed = wire::partition_for_key(b"a", 3).0;
    send(None, vec!["a".to_owned(); 3]).await;
    // Bury the key under other records, in batches of many sizes.
    for count in [1, 70, 1_000, 3, 300] {
        let others = (0..count).map(|number| format!("b{number}"));
        send(Some(hashed), others.collect()).await;
    }
    assert_eq!(last("a").await, Some((hashed, "2".to_owned())));
    assert_eq!(last("b299").await, Some((hashed, "299".to_owned())));
    assert_eq!(last("b999").await, Some((hashed, "999".to_owned())));
    assert_eq!(last("").await, None);
    // Publish the key to a partition that it does not hash to.
    let elsewhere = (wire::partition_for_key(b"c", 3).0 + 1) % 3;
    send(Some(elsewhere), vec!["c".to_owned()]).await;
    assert_eq!(last("c").await, Some((elsewhere, "0".to_owned())));
    // A deleted record is not found, although its batch is still stored.
    let before = offset(2);
    let partition = PartitionIndex(hashed);
    node.delete_before(&name, partition, before).await;
    assert_eq!(last("a").await, Some((hashed, "2".to_owned())));
    node.delete_before(&name, partition, offset(3)).await;
    assert_eq!(last("a").await, None);
}

#[tokio::test(start_paused = true)]
async fn compressed_batches_are_read_like_others() {
    let (node, name) = Node::with_topic(Engine::Log, 1).await;
    let readers = [(); 10].map(|()| node.spawn_poll(poll(&name, ReadStart::Latest)));
    node.until_waiting(10).await;
    let long = "y".repeat(1_000);
    let builder = batch_builder(&["x", &long]);
    let batch = compress::build(builder, Compression::Zstd).unwrap();
    assert_eq!(batch.header().compression, Compression::Zstd);
    node.send_batch(&name, batch).await;
    for reader in readers {
        assert_eq!(texts(&reader.await.unwrap().unwrap().records), ["x", &long]);
    }
    let late = node.poll_from(&name, ReadStart::Offset(offset(1))).await;
    assert_eq!(texts(&late.records), [long]);
}

/// A small response must not pin the memory of a large batch.
#[tokio::test(start_paused = true)]
async fn a_small_response_does_not_pin_a_large_batch() {
    // This store shares its buffers with readers, which makes pinning observable.
    let (node, _) = Node::in_memory().await;
    let large = "x".repeat(1_000);
    for (topic, compression) in [("plain", Compression::None), ("zstd", Compression::Zstd)] {
        let name = node.add_topic(topic, 1).await;
        let builder = batch_builder(&[&large; 100]);
        let batch = compress::build(builder, compression).unwrap();
        node.send_batch(&name, batch).await;
        for (max_records, is_detached) in [(2, true), (100, false)] {
            let few = PollRequest {
                max_records,
                ..poll(&name, ReadStart::Earliest)
            };
            let polled = node.poll(few).await.unwrap();
            assert_eq!(polled.records.len(), max_records);
            let value = polled.records[0].record.value.as_ref().unwrap();
            assert_eq!(value, large.as_bytes());
            assert_eq!(value.is_unique(), is_detached, "{max_records} of {topic}");
        }
    }
}
