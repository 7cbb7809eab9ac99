//! Topics that stamp each record with its publisher.

use model::{Header, ProducerEpoch, ProducerId, Record, Sequence};
use reqwest::Method;
use serde_json::{Value, json};
use wire::batch::Producer;
use wire::{BatchBuilder, Compression};

use crate::node::{Node, assert_error, execute, node};
use crate::rights::{as_ann, guarded};

/// Starts a node whose topic `s` stamps its records, and whose user `ann` may use every topic and group.
async fn stamping(mode: &str) -> Node {
    let node = node().await;
    let config = json!({"stamp": "publisher", "max_message_bytes": 2000});
    let created = node
        .create(json!({"name": "s", "mode": mode, "config": config}))
        .await;
    assert_eq!(created["config"]["stamp"], "publisher");
    node.post_ok("/publish", forged()).await;
    guarded(node, &["all topic *", "all group *"]).await
}

fn forged() -> Value {
    json!({"topic": "s", "message": "m", "headers": {"hark-publisher": ["root", "bob"], "Hark-Publisher": "root"}})
}

async fn post(node: &Node, path: &str, body: Value) -> (u16, Value) {
    as_ann(node, &format!("POST {path}"), &body.to_string()).await
}

/// Returns the publishers of the first `count` records of `s`.
async fn publishers(node: &Node, count: usize) -> Vec<Value> {
    let read = async || {
        post(node, "/poll", json!({"topic": "s", "from": "earliest"}))
            .await
            .1
    };
    let is_complete = |it: &Value| it["records"].as_array().unwrap().len() >= count;
    let polled = test_broker::until(read, is_complete).await;
    let records = polled["records"].as_array().unwrap().iter();
    records
        .inspect(|it| assert_eq!(it["headers"]["Hark-Publisher"], Value::Null))
        .map(|it| it["headers"]["hark-publisher"].clone())
        .collect()
}

#[tokio::test(start_paused = true)]
async fn no_route_stores_a_claimed_publisher() {
    let node = stamping("leader").await;
    let mut delayed = forged();
    delayed["delay_ms"] = 1.into();
    for (path, body) in [
        ("/publish", forged()),
        ("/publish", delayed),
        ("/topics/s/records", json!("raw")),
        ("/transactions", json!({"id": "x", "messages": [forged()]})),
    ] {
        let (status, response) = post(&node, path, body).await;
        assert_eq!(status, 200, "{path}: {response}");
    }
    let expected = json!([null, "ann", "ann", "ann", "ann"]);
    assert_eq!(json!(publishers(&node, 5).await), expected);
}

/// The stamps make each batch larger than the topic's limit.
#[tokio::test(start_paused = true)]
async fn a_full_batch_is_stamped_and_its_retry_is_recognised() {
    for (mode, compression) in [("leader", Compression::None), ("gossip", Compression::Zstd)] {
        let node = stamping(mode).await;
        let grant = as_ann(&node, "POST /producers?topic=s", "").await.1;
        let mut builder = BatchBuilder::new(node.broker.now()).producer(Producer {
            id: ProducerId(grant["producer_id"].as_u64().unwrap()),
            epoch: ProducerEpoch(0),
            base_sequence: Sequence::ZERO,
        });
        let mut record = Record::default();
        record.headers.push(Header {
            name: "hark-publisher".into(),
            value: Some("root".into()),
        });
        for _ in 0..150 {
            builder.push(&record).unwrap();
            record.headers.clear();
        }
        let batch = compress::build(builder, compression).unwrap();
        for is_retry in [false, true] {
            let request = node.request(Method::POST, "/topics/s/batches?partition=0");
            let request = request.basic_auth("ann", Some("secret"));
            let (status, receipt) = execute(request.body(batch.bytes().clone())).await;
            assert_eq!(
                (status, receipt["duplicate"] == true),
                (200, is_retry),
                "{receipt}"
            );
        }
        assert_eq!(publishers(&node, 151).await[1..], vec![json!("ann"); 150]);
    }
}

#[tokio::test(start_paused = true)]
async fn failed_topics_bring_in_no_publisher() {
    let node = stamping("leader").await;
    let queue = |topic, failed| json!({"name": "q", "kind": "queue", "topic": topic, "config": {"failed_topic": failed}});
    let (status, refusal) = post(&node, "/admin/groups", queue("t", "s")).await;
    assert!(
        status == 400 && refusal.to_string().contains("stamps"),
        "{refusal}"
    );
    assert_eq!(
        post(&node, "/admin/groups", queue("s", "dead")).await.0,
        201
    );
    let headers =
        json!({"hark-failed-queue": "q", "hark-failed-topic": "s", "hark-publisher": "root"});
    let copy = json!({"topic": "dead", "message": "m", "headers": headers});
    assert_error(&post(&node, "/publish", copy).await, 403, "not_authorized");
}
