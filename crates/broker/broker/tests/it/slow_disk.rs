//! Reads from a hanging disk block nothing but other reads.

use broker::{ReadAllowance, ReadRequest, ReadStart};
use futures_util::future::join_all;
use model::limits::{FETCH_BYTES_MAX, HTTP_ANSWER_SHARE_MIN};

use crate::calls::Calls as _;
use crate::fixtures::{assert_mentions, fetch, poll, producer_batch, texts};
use crate::node::{Node, paused_runtime};

/// The readers that use the disk at once.
const SCANS_MAX: usize = 8;
const READERS: usize = 12 * SCANS_MAX;

#[test]
fn readers_of_a_slow_disk_do_not_hold_up_publishers() {
    // Only a few more blocking threads than disk reads may use.
    let runtime = paused_runtime().max_blocking_threads(SCANS_MAX + 4).build();
    runtime.unwrap().block_on(async {
        let (node, store) = Node::in_memory().await;
        let name = node.add_topic("t", 1).await;
        node.send(&name, &["a"]).await;
        store.read_gate.close();
        let read = || node.spawn_poll(poll(&name, ReadStart::Earliest));
        let readers: Vec<_> = (0..READERS).map(|_| read()).collect();
        store.read_gate.until_blocked(SCANS_MAX).await;

        node.send(&name, &["b"]).await;
        // These operations need a blocking thread for `hark.db`.
        let other = node.add_topic("other", 1).await;
        let grant = node.new_producer().await.unwrap();
        let first = producer_batch(grant, 0, &["c"]);
        node.send_batch(&other, first).await;

        assert_eq!(store.read_gate.blocked(), SCANS_MAX);
        store.read_gate.open();
        for reader in readers {
            let polled = reader.await.unwrap().unwrap();
            assert_eq!(texts(&polled.records)[0], "a");
        }
        node.close().await;
    });
}

#[tokio::test(start_paused = true)]
async fn readers_that_wait_for_the_disk_shrink_their_limit() {
    let (node, store) = Node::in_memory().await;
    let name = node.add_topic("t", 1).await;
    node.send(&name, &["a"]).await;
    store.read_gate.close();
    let allowance = ReadAllowance::default();
    let read = |_| {
        node.spawn_fetch(ReadRequest {
            max_bytes: allowance.clone(),
            ..fetch(&name, &[(0, 0)])
        })
    };
    let readers = Vec::from_iter((0..READERS).map(read));
    store.read_gate.until_blocked(SCANS_MAX).await;
    // Let the other readers reach the queue.
    for _ in 0..READERS {
        tokio::task::yield_now().await;
    }
    assert_eq!(allowance.bytes(), HTTP_ANSWER_SHARE_MIN);
    store.read_gate.open();
    assert!(join_all(readers).await.iter().all(Result::is_ok));
    assert_eq!(allowance.bytes(), FETCH_BYTES_MAX);
}

#[tokio::test(start_paused = true)]
async fn reads_fail_after_shutdown() {
    let (node, _) = Node::in_memory().await;
    let name = node.add_topic("t", 1).await;
    node.send(&name, &["a"]).await;
    node.close().await;
    let refused = node.peek(&name, ReadStart::Earliest).await.unwrap_err();
    assert_eq!(refused.code(), model::ErrorCode::ReadFailed);
    assert_mentions(refused, "stopping");
}
