//! Reads from a hanging disk block nothing but other reads.

use broker::Start;
use model::PartitionIndex;
use model::limits::DISK_READS_MAX;

use crate::idempotence::batch;
use crate::memory::MemoryStore;
use crate::node::{AppendAcked, Node, paused_runtime, poll, texts};

const READERS: usize = 3 * DISK_READS_MAX;

#[test]
fn readers_of_a_slow_disk_do_not_hold_up_publishers() {
    // Only a few more blocking threads than disk reads may use.
    let runtime = paused_runtime()
        .max_blocking_threads(DISK_READS_MAX + 4)
        .build();
    runtime.unwrap().block_on(async {
        let store = MemoryStore::new();
        let node = Node::on_memory(&store).await;
        let name = node.topic("t", 1).await;
        node.send(&name, &["a"]).await;
        store.read_gate.close();
        let read = || {
            let (broker, poll) = (node.broker.clone(), poll(&name, Start::Earliest));
            tokio::spawn(async move { broker.poll(poll).await })
        };
        let readers: Vec<_> = (0..READERS).map(|_| read()).collect();
        store.read_gate.until_blocked(DISK_READS_MAX).await;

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

        assert_eq!(store.read_gate.blocked(), DISK_READS_MAX);
        store.read_gate.open();
        for reader in readers {
            let polled = reader.await.unwrap().unwrap();
            assert_eq!(texts(&polled.records)[0], "a");
        }
        node.broker.close().await;
    });
}

#[tokio::test(start_paused = true)]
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
