//! Crash recovery of a single node under realistic load.
//!
//! `hark pub` writes thousands of lines to 8 partitions while the node is repeatedly killed and restarted. A group of
//! two long-polling members and an SSE consumer must each receive every line exactly once, in order per key.

use test_support::scaled;

use crate::fixtures::{Publisher, Subscriber, published, run, single, source_lines};
use crate::until;

const TOPIC: &str = "sources";
const KILLS: usize = 4;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_store_delivers_each_line_once_across_kills() {
    check_crash_recovery("log").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_sqlite_store_delivers_each_line_once_across_kills() {
    check_crash_recovery("sqlite").await;
}

async fn check_crash_recovery(store: &str) {
    let count = scaled(10_000, 50_000);
    let lines = source_lines(count);
    let (_dir, mut node) = single(&["--store", store]).await;
    run(&node.url(), "topic create sources --partitions 8").ok();
    let group = Subscriber::by_group(&[&node, &node], TOPIC);
    let events = Subscriber::by_sse(&node, TOPIC);

    let publisher = Publisher::start(&node.url(), TOPIC, &lines);
    for kill in 1..=KILLS {
        let before = published(&node, TOPIC).await;
        let end = count * kill / (KILLS + 1);
        publisher.release(end);
        until("more is published", async || {
            published(&node, TOPIC).await > before
        })
        .await;
        node.kill();
        publisher.release(end + 1000);
        node.up().await.unwrap();
    }
    let warnings = publisher.finish().await;
    assert!(warnings.contains("trying again"), "no kill was noticed");
    assert_eq!(published(&node, TOPIC).await, count);
    group.assert_receives(&lines).await;
    events.assert_receives(&lines).await;
}

#[tokio::test]
async fn a_node_stops_when_its_data_directory_is_deleted() {
    for store in ["log", "sqlite"] {
        let (_temp, mut node) = single(&["--store", store]).await;
        std::fs::remove_dir_all(&node.data).unwrap();
        let (code, said) = node.ends().await.unwrap();
        assert!(
            code == 1 && said.contains("was deleted or replaced"),
            "{code}: {said}"
        );
    }
}
