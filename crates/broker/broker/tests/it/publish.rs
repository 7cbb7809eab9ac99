//! Publishing: partitioning, receipts and rejections.

mod in_flight;
mod merging;

use broker::{Acks, BrokerOptions, Publish, PublishError};
use bytes::Bytes;
use model::limits::BATCH_BYTES_MAX;
use model::{PartitionIndex, Record};
use sorted::SortedMap;
use test_broker::options;
use wire::Batch;

use crate::calls::Calls as _;
use crate::fixtures::{
    assert_code, error_code, fetch, keyed, message_limit, plain_batch, record, texts, time, topic,
};
use crate::node::{Engine, Node, on_both_engines};

on_both_engines!(
    receipts_come_in_the_order_of_records,
    a_key_is_hashed_to_its_partition,
    records_without_a_key_are_spread,
    a_large_publish_is_split_into_batches,
    invalid_publishes_are_refused,
    concurrent_publishers_keep_their_order,
    concurrent_publishes_create_one_topic,
);

async fn receipts_come_in_the_order_of_records(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 4).await;
    node.clock.set(5_000);
    let keys = ["a", "b", "c", "d", "e", "a", "b"];
    let records = keys.iter().enumerate().map(|(number, key)| Record {
        key: Some(Bytes::copy_from_slice(key.as_bytes())),
        timestamp: (number % 2 == 0).then(|| time(number as u64)),
        ..record(&format!("{number}"))
    });
    let records: Vec<_> = records.collect();
    let publish = Publish::new(&name, records);
    let receipts = node.submit(publish).await;

    let read = node.read_all(&name).await;
    assert_eq!(read.len(), keys.len());
    for (number, receipt) in receipts.iter().enumerate() {
        let there =
            |d: &&broker::Delivered| (d.partition, d.offset) == (receipt.partition, receipt.offset);
        let found = read.iter().find(there).unwrap();
        assert_eq!(found.record.value, Some(Bytes::from(number.to_string())));
        let expected = if number % 2 == 0 {
            number as u64
        } else {
            5_000
        };
        assert_eq!(receipt.timestamp, time(expected));
        assert_eq!(found.record.timestamp, Some(time(expected)));
        assert_eq!((receipt.copies, receipt.duplicate), (1, false));
    }
    assert_eq!(node.monitor().counters().published.records, 7);
}

async fn a_key_is_hashed_to_its_partition(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 8).await;
    for key in ["", "21", "foobar", "a-little-bit-long-string"] {
        let publish = Publish::new(&name, vec![keyed(key, "x")]);
        let receipts = node.submit(publish).await;
        let expected = wire::partition_for_key(key.as_bytes(), 8);
        assert_eq!(receipts[0].partition, expected, "key {key:?}");
    }
}

async fn records_without_a_key_are_spread(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 3).await;
    let mut partitions = Vec::new();
    for count in [1, 1, 1, 1, 5] {
        let publish = Publish::new(&name, vec![record("job"); count]);
        let receipts = node.submit(publish).await;
        partitions.extend(receipts.iter().map(|receipt| receipt.partition.0));
    }
    assert_eq!(partitions, [0, 1, 2, 0, 1, 2, 0, 1, 2]);
}

async fn a_large_publish_is_split_into_batches(engine: Engine) {
    let node = Node::new(engine).await;
    let name = node.add_topic_with("t", 1, message_limit(1_000)).await;
    let text = "x".repeat(100);
    let all: Vec<&str> = vec![&text; 100];
    let receipts = node.send(&name, &all).await;
    let offsets: Vec<u64> = receipts.iter().map(|r| r.offset.get()).collect();
    assert_eq!(offsets, (0..100).collect::<Vec<_>>());
    let fetch = fetch(&name, &[(0, 0)]);
    let fetched = node.fetch(fetch).await;
    let batches = fetched[0].batches.as_ref().unwrap();
    assert!(batches.len() > 10);
    assert!(batches.iter().all(|batch| batch.bytes().len() <= 1_000));

    let large = "x".repeat(2_000);
    let refused = node
        .send_to(&name, 0, &[&text, &text, &large])
        .await
        .unwrap_err();
    assert!(
        matches!(refused, PublishError::TooLarge { max: 1_000, .. }),
        "{refused}"
    );
    assert_eq!(node.extent(&name, 0).end.get(), 100);
}

async fn invalid_publishes_are_refused(engine: Engine) {
    let off = BrokerOptions {
        auto_create_topics: false,
        ..options()
    };
    let node = Node::with(engine, off).await;
    let name = node.add_topic("t", 2).await;
    let code = |topic: &str, partition: u32, records: Vec<Record>| {
        let publish = Publish::new(&topic.parse().unwrap(), records).to(PartitionIndex(partition));
        let broker = node.broker.clone();
        async move { error_code!(broker.publish(publish, Acks::Usual)) }
    };
    assert_eq!(code("t", 0, vec![]).await, "empty_publish");
    assert_eq!(code("t", 2, vec![record("x")]).await, "unknown_partition");
    assert_eq!(code("u", 0, vec![record("x")]).await, "unknown_topic");
    assert_eq!(
        code("__groups", 0, vec![record("x")]).await,
        "reserved_name"
    );
    // Larger than any topic's limit can be.
    let huge = record(&"x".repeat(BATCH_BYTES_MAX + 1));
    assert_eq!(code("t", 0, vec![huge]).await, "message_too_large");
    assert_eq!(node.read_all(&name).await, []);

    // Only a broker may set the transactional and control bits.
    for bit in [4, 5] {
        let mut bytes = plain_batch(&["x"]).bytes().to_vec();
        bytes[22] |= 1 << bit;
        let crc = crc32c::crc32c(&bytes[21..]);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
        let batch = Batch::parse(bytes.into()).unwrap();
        assert_code!(node.append_to(&name, 0, batch).await, "invalid_batch");
    }
}

/// Exactly the acknowledged records are read, in each publisher's order.
async fn concurrent_publishers_keep_their_order(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 3).await;
    let publishers = (0..8).map(|who| {
        let node = node.broker.clone();
        let name = name.clone();
        tokio::spawn(async move {
            let mut receipts = Vec::new();
            for number in 0..40 {
                let text = format!("{who}:{number}");
                let partition = who % 3;
                let got = node.send_one(&name, partition, &text).await;
                receipts.push((got.partition, got.offset, text));
            }
            receipts
        })
    });
    let mut acknowledged = SortedMap::new();
    for publisher in publishers.collect::<Vec<_>>() {
        for (partition, offset, text) in publisher.await.unwrap() {
            assert_eq!(acknowledged.insert((partition, offset), text), None);
        }
    }
    let read = node.read_all(&name).await;
    let found = read
        .iter()
        .map(|d| (d.partition, d.offset))
        .zip(texts(&read));
    assert_eq!(found.collect::<SortedMap<_, _>>(), acknowledged);
    for who in 0..8 {
        let mine = texts(&read)
            .into_iter()
            .filter(|text| text.starts_with(&format!("{who}:")));
        let expected = (0..40).map(|number| format!("{who}:{number}"));
        assert!(mine.eq(expected), "publisher {who}");
    }
}

async fn concurrent_publishes_create_one_topic(engine: Engine) {
    let node = Node::new(engine).await;
    let name = topic("auto");
    let publishers = (0..30).map(|number| node.spawn_send(&name, 0, &[&number.to_string()]));
    for publisher in publishers.collect::<Vec<_>>() {
        publisher.await.unwrap().unwrap();
    }
    assert_eq!(node.topics().len(), 1);
    let mut read = texts(&node.read_all(&name).await);
    read.sort_by_key(|text| text.parse::<u32>().unwrap());
    assert!(
        read.into_iter()
            .eq((0..30).map(|number| number.to_string()))
    );
}
