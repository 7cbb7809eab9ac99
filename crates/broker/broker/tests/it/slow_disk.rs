//! Reads from a hanging disk block nothing but other reads.

use std::time::Duration;

use broker::Start;
use model::PartitionIndex;
use model::limits::DISK_READS_MAX;
use tokio::runtime::{Builder, Runtime};

use crate::idempotence::batch;
use crate::memory::MemoryStore;
use crate::node::{AppendAcked, Node, eventually, poll, texts};

const READERS: usize = 3 * DISK_READS_MAX;

/// Returns a runtime with only a few more blocking threads than disk reads may use.
fn runtime() -> Runtime {
    Builder::new_multi_thread()
        .worker_threads(2)
        .max_blocking_threads(DISK_READS_MAX + 4)
        .enable_all()
        .build()
        .unwrap()
}

#[test]
fn readers_of_a_slow_disk_do_not_hold_up_publishers() {
    runtime().block_on(async {
        let store = MemoryStore::new();
        let node = Node::on_memory(&store).await;
        let name = node.topic("t", 1).await;
        node.send(&name, &["a"]).await;
        store.hold_reads(true);
        let read = || {
            let (broker, poll) = (node.broker.clone(), poll(&name, Start::Earliest));
            tokio::spawn(async move { broker.poll(poll).await })
        };
        let readers: Vec<_> = (0..READERS).map(|_| read()).collect();
        let all_busy = || store.reads_waiting() == DISK_READS_MAX;
        eventually("all read slots are busy", all_busy).await;

        let publish = async {
            node.send(&name, &["b"]).await;
            // These operations need a blocking thread for `hark.db`.
            let other = node.topic("other", 1).await;
            let grant = node.broker.new_producer().await.unwrap();
            let first = batch(grant, 0, 0, &["c"]);
            let appended = node
                .broker
                .append_acked(&other, PartitionIndex(0), first)
                .await;
            appended.unwrap();
        };
        tokio::time::timeout(Duration::from_secs(10), publish)
            .await
            .unwrap();

        assert_eq!(store.reads_waiting(), DISK_READS_MAX);
        store.hold_reads(false);
        for reader in readers {
            let polled = reader.await.unwrap().unwrap();
            assert_eq!(texts(&polled.records)[0], "a");
        }
        node.broker.close().await;
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_fail_after_shutdown() {
    let store = MemoryStore::new();
    let node = Node::on_memory(&store).await;
    let name = node.topic("t", 1).await;
    node.send(&name, &["a"]).await;
    node.broker.close().await;
    let refused = node.peek(&name, Start::Earliest).await.unwrap_err();
    assert_eq!(refused.code(), model::ErrorCode::ReadFailed);
    assert!(refused.to_string().contains("stopping"), "{refused}");
}
