//! The single messages of concurrent publishers share a batch.

use std::time::Duration;

use broker::{Acks, Broker, Publish, Receipt};
use futures_util::future::join_all;
use model::limits::RECORD_HEADERS_MAX;
use model::{Header, Mode, Record, TopicName};
use seglog::AppendError;
use test_broker::eventually;
use tokio::time::sleep;

use crate::calls::Calls as _;
use crate::cluster::{Hub, until_applied};
use crate::fixtures::{
    assert_code, fetch, message_limit, publish_of, record, texts, three_replicas, timed,
    topic_in_mode,
};
use crate::node::Node;

/// Publishes each record in its own request, all concurrently. Checks that each receipt names its own record.
async fn publish_at_once(broker: &Broker, name: &TopicName, records: &[Record]) -> Vec<Receipt> {
    let publish = |it: &Record| broker.submit(Publish::new(name, vec![it.clone()]));
    let receipts = join_all(records.iter().map(publish)).await.concat();
    let read = broker.read_all(name).await;
    for (sent, receipt) in records.iter().zip(&receipts) {
        let place = (receipt.partition, receipt.offset);
        let found = read.iter().find(|it| (it.partition, it.offset) == place);
        let found = &found.unwrap().record;
        assert_eq!(found.value, sent.value);
        assert_eq!(found.timestamp, Some(receipt.timestamp));
        assert!(sent.timestamp.is_none_or(|it| it == receipt.timestamp));
    }
    receipts
}

#[tokio::test(start_paused = true)]
async fn the_batches_do_not_grow_in_number_with_the_publishers() {
    for mode in [Mode::Leader, Mode::Gossip] {
        let (_hub, nodes) = Hub::with_options(3, three_replicas()).await;
        let mut new = topic_in_mode("t", mode, Some(3));
        new.partitions = (mode == Mode::Leader).then_some(1);
        let name = nodes[0].create(new).await.name;
        until_applied(&nodes).await;
        for node in &nodes {
            let first = node.send_texts(&name, &["opens the log"]).await.remove(0);
            let records = Vec::from_iter((0..200).map(|n| match n % 2 {
                0 => record(&n.to_string()),
                _ => timed(1_000 - n, &n.to_string()),
            }));
            // Otherwise the store's thread may complete the first append before the second publish begins.
            nodes.iter().for_each(|it| it.store.hold());
            tokio::join!(publish_at_once(node, &name, &records), async {
                sleep(Duration::from_millis(1)).await;
                nodes.iter().for_each(|it| it.store.release());
            });
            let after = (first.partition.0, first.offset.get() + 1);
            let stored = node.fetch(fetch(&name, &[after])).await.remove(0);
            let batches = stored.batches.unwrap();
            let counts = Vec::from_iter(batches.iter().map(|it| it.header().record_count));
            assert_eq!(counts, [1, 199], "{mode:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_merged_batch_stays_within_the_topics_limit() {
    let (node, store) = Node::in_memory().await;
    let name = node.add_topic_with("t", 1, message_limit(2_000)).await;
    let records = Vec::from_iter((0..50).map(|n| record(&format!("{n:500}"))));
    // Otherwise the store's thread may complete each append before the next publish begins.
    store.hold();
    tokio::join!(publish_at_once(&node, &name, &records), async {
        sleep(Duration::from_millis(1)).await;
        store.release();
    });
    let stored = node.fetch(fetch(&name, &[(0, 0)])).await.remove(0);
    let sizes = Vec::from_iter(stored.batches.unwrap().iter().map(|it| it.bytes().len()));
    assert!(
        sizes.len() < 25 && sizes.iter().all(|it| *it <= 2_000),
        "{sizes:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn an_invalid_or_cancelled_publish_does_not_affect_the_others() {
    let (node, store) = Node::in_memory().await;
    let name = node.add_topic("t", 1).await;
    store.hold();
    let [a, b, c] = ["a", "b", "c"].map(|text| node.spawn_send(&name, 0, &[text]));
    sleep(Duration::from_millis(1)).await;
    let header = Header {
        name: "".into(),
        value: None,
    };
    let invalid = Record {
        headers: vec![header; RECORD_HEADERS_MAX + 1],
        ..record("invalid")
    };
    let refused = node.publish(Publish::new(&name, vec![invalid]), Acks::Usual);
    assert_code!(refused.await, "invalid_batch");
    a.abort();
    b.abort();
    store.release();
    assert_eq!(c.await.unwrap().unwrap()[0].offset.get(), 2);
    assert_eq!(texts(&node.read_all(&name).await), ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_does_not_wait_long_for_a_slow_one_and_all_its_publishers_learn_of_a_failure() {
    let (node, store) = Node::in_memory().await;
    let name = node.add_topic("t", 1).await;
    store.hold();
    let sending = ["a", "b", "c"].map(|text| node.spawn_send(&name, 0, &[text]));
    eventually("both batches are queued", || store.queued() == 2).await;
    store.fail_with(Some(AppendError::Full));
    for sending in sending {
        assert_code!(sending.await.unwrap(), "disk_full");
    }
    assert_eq!(node.monitor().counters().publishes_failed, 3);
    store.fail_with(None);
    store.release();
    let receipts = node.submit(publish_of(&name, &["d"])).await;
    assert_eq!(receipts[0].offset.get(), 0);
}
