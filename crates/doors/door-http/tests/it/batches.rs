//! Raw batches of idempotent producers.

use broker::Health;
use bytes::Bytes;
use model::{ProducerEpoch, ProducerId, Record, Sequence, Timestamp};
use serde_json::{Value, json};
use wire::batch::Producer;
use wire::{Batch, BatchBuilder, Compression};

use crate::node::{Node, assert_error, execute, messages, node, node_with};

fn builder(texts: &[&str]) -> BatchBuilder {
    let now = Timestamp::from_millis(7).unwrap();
    let mut builder = BatchBuilder::new(now);
    for text in texts {
        let record = Record {
            value: Some(Bytes::copy_from_slice(text.as_bytes())),
            ..Record::default()
        };
        builder.push(&record).unwrap();
    }
    builder
}

fn plain(texts: &[&str]) -> Bytes {
    builder(texts).build().unwrap().bytes().clone()
}

fn numbered(producer: &Value, base: i32, texts: &[&str]) -> Bytes {
    let producer = Producer {
        id: ProducerId(producer["producer_id"].as_u64().unwrap()),
        epoch: ProducerEpoch(u16::try_from(producer["epoch"].as_u64().unwrap()).unwrap()),
        base_sequence: Sequence::from_wire(base).unwrap(),
    };
    let batch = builder(texts).producer(producer).build().unwrap();
    batch.bytes().clone()
}

async fn send(node: &Node, target: &str, batch: Bytes) -> (u16, Value) {
    let path = format!("/topics/{target}");
    execute(node.upload(&path, "application/octet-stream", batch)).await
}

async fn producer(node: &Node, query: &str) -> Value {
    let path = format!("/producers{query}");
    node.post_ok(&path, Value::Null).await
}

#[tokio::test(start_paused = true)]
async fn a_new_producer_gets_its_id_and_the_topic_settings() {
    let node = node().await;
    let first = producer(&node, "").await;
    assert_eq!(first.get("topic"), None);
    let settings = json!({"name": "t", "partitions": 3, "config": {"max_message_bytes": 5000}});
    let topic = node.create(settings).await;
    let second = producer(&node, "?topic=t").await;
    assert_ne!(first["producer_id"], second["producer_id"]);
    let expected = json!({"name": "t", "id": topic["id"], "partitions": 3,
        "max_message_bytes": 5000, "mode": "leader", "is_new": false});
    assert_eq!(second["topic"], expected);

    let created = producer(&node, "?topic=new").await;
    assert_eq!(created["topic"]["partitions"], 1);
    assert_eq!(created["topic"]["is_new"], true);
    let (_, described) = node.get("/admin/topics/new").await;
    assert_eq!(described["id"], created["topic"]["id"]);
    let response = node.post("/producers?topic=__groups", json!(null)).await;
    assert_error(&response, 400, "reserved_name");
}

#[tokio::test(start_paused = true)]
async fn a_retry_gets_the_offset_of_the_original() {
    let node = node().await;
    node.publish("t", "before").await;
    let me = producer(&node, "?topic=t").await;
    let id = me["topic"]["id"].as_str().unwrap();
    let target = format!("t/batches?partition=0&topic_id={id}");
    let batch = numbered(&me, 0, &["a", "b", "c"]);
    let (status, receipt) = send(&node, &target, batch.clone()).await;
    let mut expected = json!({"topic": "t", "partition": 0, "offset": 1, "last_offset": 3,
        "timestamp": 7, "mode": "leader", "epoch": 0, "copies": 1, "nodes": [0]});
    assert_eq!((status, &receipt), (200, &expected));

    expected["duplicate"] = json!(true);
    for _ in 0..2 {
        assert_eq!(send(&node, &target, batch.clone()).await.1, expected);
    }
    let next = numbered(&me, 3, &["d"]);
    assert_eq!(send(&node, &target, next).await.1["offset"], 4);
    assert_eq!(send(&node, &target, batch).await.1, expected);
    assert_eq!(node.stored("t").await, ["before", "a", "b", "c", "d"]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_refused_by_a_full_disk_is_accepted_on_retry() {
    let node = node().await;
    let me = producer(&node, "?topic=t").await;
    let batch = numbered(&me, 0, &["a"]);
    node.store.set_health(Health::Full);
    let target = "t/batches?partition=0";
    let refused = send(&node, target, batch.clone()).await;
    assert_error(&refused, 503, "disk_full");
    node.store.set_health(Health::Ok);
    let (_, receipt) = send(&node, target, batch).await;
    assert_eq!(receipt.get("duplicate"), None, "{receipt}");
    assert_eq!(node.stored("t").await, ["a"]);
}

#[tokio::test(start_paused = true)]
async fn gaps_and_replaced_producers_are_refused() {
    let node = node().await;
    let mut me = producer(&node, "").await;
    let target = "t/batches?partition=0";
    assert_eq!(send(&node, target, numbered(&me, 0, &["a"])).await.0, 200);
    let refused = send(&node, target, numbered(&me, 2, &["c"])).await;
    assert_error(&refused, 409, "out_of_order_sequence");
    let old = me.clone();
    me["epoch"] = json!(1);
    assert_eq!(send(&node, target, numbered(&me, 0, &["b"])).await.0, 200);
    let refused = send(&node, target, numbered(&old, 1, &["c"])).await;
    assert_error(&refused, 409, "producer_fenced");
    assert_eq!(node.stored("t").await, ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn a_recreated_topic_refuses_batches_for_the_old_id() {
    let node = node().await;
    let me = producer(&node, "?topic=t").await;
    let id = me["topic"]["id"].as_str().unwrap();
    let target = format!("t/batches?partition=0&topic_id={id}");
    let batch = numbered(&me, 0, &["a"]);
    assert_eq!(send(&node, &target, batch.clone()).await.0, 200);
    node.delete_ok("/admin/topics/t").await;
    let unknown = send(&node, &target, batch.clone()).await;
    assert_error(&unknown, 404, "unknown_topic");
    let (status, _) = node.get("/admin/topics/t").await;
    assert_eq!(status, 404, "the topic was created again");
    node.publish("t", "of another").await;
    let replaced = send(&node, &target, batch.clone()).await;
    assert_error(&replaced, 409, "topic_replaced");
    // Without `topic_id`, the batch goes to the current topic of that name, which is created if needed.
    let (_, receipt) = send(&node, "t/batches?partition=0", batch.clone()).await;
    assert_eq!(receipt["offset"], 1);
    assert_eq!(send(&node, "u/batches?partition=0", batch).await.0, 200);
}

#[tokio::test(start_paused = true)]
async fn batches_may_be_compressed() {
    let node = node().await;
    let text = "again and ".repeat(100);
    for &codec in &Compression::ALL[1..] {
        let batch = compress::build(builder(&[&text, &text]), codec).unwrap();
        assert_eq!(batch.header().compression, codec);
        let (status, receipt) = send(&node, "t/batches?partition=0", batch.bytes().clone()).await;
        assert_eq!(status, 200, "{receipt}");
    }
    assert_eq!(node.stored("t").await, [text.as_str(); 8]);
}

/// Builds a batch with a valid checksum around an arbitrary payload.
fn around(payload: &[u8], codec: Compression) -> Bytes {
    let filler = "x".repeat(payload.len() + 100);
    let batch = builder(&[&filler]).build_with(codec, |_| payload.to_vec());
    batch.unwrap().bytes().clone()
}

#[tokio::test(start_paused = true)]
async fn invalid_batches_are_refused() {
    let node = node().await;
    node.publish("t", "there").await;
    let good = plain(&["a", "b"]);
    let two = [&good[..], &good[..]].concat();
    let cut = good.slice(..good.len() - 1);
    let mut flipped = good.to_vec();
    flipped[70] ^= 1;
    let mut old = good.to_vec();
    old[16] = 1;
    let nonsense = around(&[0xff; 50], Compression::Gzip);
    let zeros = compress::compress(Compression::Zstd, &vec![0; 65 << 20]);
    let bomb = around(&zeros, Compression::Zstd);
    let large = plain(&[&"x".repeat(2 << 20)]);
    let cases: [(&str, Bytes, u16, &str); 9] = [
        ("nothing", Bytes::new(), 400, "invalid_batch"),
        ("text", Bytes::from("hello"), 400, "invalid_batch"),
        ("two batches", two.into(), 400, "invalid_batch"),
        ("a part", cut, 400, "invalid_batch"),
        ("a bad checksum", flipped.into(), 400, "invalid_batch"),
        ("an old format", old.into(), 400, "invalid_batch"),
        ("undecodable records", nonsense, 400, "undecodable"),
        ("a bomb", bomb, 400, "undecodable"),
        ("too large", large, 413, "message_too_large"),
    ];
    for (name, body, status, code) in cases {
        let (found, body) = send(&node, "t/batches?partition=0", body).await;
        assert_eq!(
            (found, &body["error"]["code"]),
            (status, &json!(code)),
            "{name}"
        );
    }
    for media in ["application/json", "application/x-ndjson"] {
        let request = node.upload("/topics/t/batches?partition=0", media, good.clone());
        assert_error(&execute(request).await, 415, "unsupported_media_type");
    }
    assert_eq!(node.stored("t").await, ["there"]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_needs_a_valid_topic_and_partition() {
    let node = node().await;
    node.publish("t", "there").await;
    let of_another = format!("t/batches?partition=0&topic_id={}", "0".repeat(32));
    let cases = [
        ("t/batches?partition=1", 404, "unknown_partition"),
        ("t/batches", 400, "invalid_query"),
        ("t/batches?partition=-1", 400, "invalid_query"),
        ("t/batches?partition=0&key=k", 400, "invalid_query"),
        ("t/batches?partition=0&topic_id=x", 400, "invalid_query"),
        (&of_another, 409, "topic_replaced"),
        ("__groups/batches?partition=0", 400, "reserved_name"),
    ];
    for (target, status, expected) in cases {
        let found = send(&node, target, plain(&["a"])).await;
        assert_error(&found, status, expected);
    }
    assert_eq!(node.stored("t").await, ["there"]);
}

/// Overwrites bytes of a batch, and fixes its checksum.
fn patched(batch: &Bytes, at: usize, with: &[u8]) -> Bytes {
    let mut bytes = batch.to_vec();
    bytes[at..at + with.len()].copy_from_slice(with);
    let crc = crc_of(&bytes);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    bytes.into()
}

/// Bit 4 marks a transactional batch. Bit 5 marks a control batch, whose messages readers would never see.
#[tokio::test(start_paused = true)]
async fn transactions_are_refused() {
    let node = node().await;
    for bit in [4, 5] {
        let batch = patched(&plain(&["a"]), 22, &[1 << bit]);
        let found = send(&node, "t/batches?partition=0", batch).await;
        assert_error(&found, 400, "invalid_batch");
    }
}

#[tokio::test(start_paused = true)]
async fn kafka_control_batches_are_accepted_and_hidden() {
    let node = node().await;
    let commit = Record {
        // Version 0, type 1: the transaction is committed.
        key: Some(Bytes::from_static(&[0, 0, 0, 1])),
        value: Some(Bytes::from_static(&[0; 6])),
        ..Record::default()
    };
    let mut builder = BatchBuilder::new(Timestamp::from_millis(7).unwrap());
    builder.push(&commit).unwrap();
    let batch = builder.build().unwrap().bytes().clone();
    // Control and transactional; producer 9 of epoch 0, without a sequence.
    let producer = [9_u64.to_be_bytes().as_slice(), &[0, 0], &[0xff; 4]].concat();
    let mark = patched(&patched(&batch, 22, &[0x30]), 43, &producer);
    let target = "t/batches?partition=0";
    for (offset, batch) in [plain(&["a"]), mark, plain(&["b"])].into_iter().enumerate() {
        let (status, receipt) = send(&node, target, batch).await;
        assert_eq!(
            (status, &receipt["offset"]),
            (200, &json!(offset)),
            "{receipt}"
        );
    }
    let polled = node.get_ok("/poll?topic=t&from=earliest").await;
    assert_eq!(messages(&polled), ["a", "b"]);
    assert_eq!(polled["records"][1]["offset"], 2);
}

#[tokio::test(start_paused = true)]
async fn messages_without_a_timestamp_get_their_arrival_time() {
    let node = node().await;
    let batch = patched(&plain(&["a", "b"]), 27, &[0xff; 16]);
    let before = node.publish("t", "before").await;
    let (status, receipt) = send(&node, "t/batches?partition=0", batch).await;
    assert_eq!(status, 200, "{receipt}");
    let polled = node.get_ok("/poll?topic=t&from=earliest").await;
    assert_eq!(messages(&polled), ["before", "a", "b"]);
    for record in polled["records"].as_array().unwrap() {
        let timestamp = record["timestamp"].as_i64();
        assert!(timestamp >= before["timestamp"].as_i64(), "{record}");
    }
}

/// Returns the correct checksum of a batch, taken from the parser's error.
fn crc_of(bytes: &[u8]) -> u32 {
    match Batch::parse(Bytes::copy_from_slice(bytes)) {
        Err(wire::BatchError::Crc { computed, .. }) => computed,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn the_body_limit_applies_to_batches() {
    let node = node_with(|it| it.limits.body_bytes_max = 1000).await;
    let batch = plain(&[&"x".repeat(1000)]);
    let found = send(&node, "t/batches?partition=0", batch).await;
    assert_error(&found, 413, "body_too_large");
}

#[tokio::test(start_paused = true)]
async fn stored_batches_are_returned_unchanged() {
    let node = node().await;
    let sent = plain(&["a", "b"]);
    let (status, _) = send(&node, "t/batches?partition=0", sent.clone()).await;
    assert_eq!(status, 200);
    let read = async |query: &str| {
        let response = node.open(&format!("/topics/t/batches?{query}")).await;
        let media_type = &response.headers()["content-type"];
        assert_eq!(media_type, "application/octet-stream");
        let bytes = response.bytes().await.unwrap();
        let line = bytes.iter().position(|byte| *byte == b'\n').unwrap();
        let head: Value = serde_json::from_slice(&bytes[..line]).unwrap();
        (head, bytes.slice(line + 1..))
    };

    let (head, batches) = read("from=1").await;
    let part = json!({"partition": 0, "from": 1, "bytes": sent.len()});
    assert_eq!(head["batches"], json!([part]));
    let [sent, stored] = [sent, batches].map(|bytes| Batch::parse(bytes).unwrap());
    assert_eq!(stored.payload(), sent.payload());

    let cursor = head["cursor"].as_str().unwrap();
    let (head, batches) = read(&format!("cursor={cursor}&timeout_ms=0")).await;
    assert_eq!((&head["batches"], batches.len()), (&json!([]), 0));
    let response = node.get("/topics/__hark/batches").await;
    assert_error(&response, 404, "unknown_topic");
}
