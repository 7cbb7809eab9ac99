//! A replica that was down catches up from a compacted log.

use serde_json::Value;
use sorted::SortedMap;

use crate::fixtures::{Cluster, Line, Node, Publisher, run, source_lines};
use crate::until;

const TOPIC: &str = "table";
const LINES: usize = 50_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_replica_gets_the_newest_value_of_each_key() {
    let lines = source_lines(LINES);
    let cluster = Cluster::new(3).with_options(&["--retention-interval", "200ms"]);
    let mut cluster = cluster.started().await;
    let servers = cluster.servers();
    let create = "topic create table -p 1 --rf 3 --cleanup compact --segment-bytes 64KiB";
    run(&servers, create).ok();
    cluster.node(2).kill();
    Publisher::start(&servers, TOPIC, &lines).finish().await;

    let written: usize = lines
        .iter()
        .map(|line| line.key.len() + line.text.len())
        .sum();
    until("it is compacted", async || {
        let target = format!("/admin/topics/{TOPIC}");
        let topic = cluster.nodes[0].get(&target).await.unwrap();
        let bytes = topic["partitions"][0]["bytes"].as_u64();
        bytes.is_some_and(|bytes| bytes < written as u64 / 2)
    })
    .await;
    cluster.node(2).up().await.unwrap();
    until("all copies are in sync", async || {
        let target = format!("/replicas/{TOPIC}");
        let replicas = cluster.nodes[0].get(&target).await.unwrap();
        replicas["partitions"][0]["isr"].as_array().unwrap().len() == 3
    })
    .await;
    let newest = newest(&lines);
    for (node, process) in cluster.nodes.iter().enumerate() {
        // Each replica compacts on its own, and a follower learns the high watermark after the leader.
        let what = format!("node {node} is compacted and has the newest values");
        until(&what, async || {
            let (table, count) = read(process, node).await;
            table == newest && count < LINES
        })
        .await;
    }
    let line = &lines[LINES / 2];
    let last = run(&servers, &format!("last {TOPIC} --key {}", line.key)).ok();
    assert_eq!(last.trim_end_matches('\n'), newest[&line.key]);
}

fn newest(lines: &[Line]) -> SortedMap<String, String> {
    let lines = lines.iter();
    lines
        .map(|line| (line.key.clone(), line.text.clone()))
        .collect()
}

/// Reads a node's own replica. Returns the last value of each key, and the number of records.
async fn read(member: &Node, node: usize) -> (SortedMap<String, String>, usize) {
    let mut table = SortedMap::new();
    let mut count = 0;
    let mut place = "from=earliest".to_owned();
    loop {
        let target = format!("/poll?topic={TOPIC}&prefer={node}&max=10000&timeout_ms=0&{place}");
        let polled = member.get(&target).await.unwrap();
        let records = polled["records"].as_array().unwrap();
        if records.is_empty() {
            return (table, count);
        }
        count += records.len();
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        table.extend(
            records
                .iter()
                .map(|it| (text(&it["key"]), text(&it["message"]))),
        );
        place = format!("cursor={}", polled["cursor"].as_str().unwrap());
    }
}
