//! `hark backup` and `hark restore`, and restores from copied data directories.

mod copies;
mod files;
mod partial;
mod sites;
mod state;
mod transactions;

use std::path::Path;

use serde_json::{Value, json};
use test_support::scaled;

use crate::fixtures::{Cluster, Node, run, single};
use crate::until;

/// The time without records after which a reader assumes that it has reached the end.
const QUIET_MS: u32 = 500;

/// Publishes numbered messages, each in a batch of its own, with keys that repeat.
async fn publish(node: &Node, topic: &str, numbers: std::ops::Range<usize>) {
    for number in numbers {
        let body = json!({"topic": topic, "message": format!("m{number}"), "key": format!("k{}", number % 7)});
        node.post("/publish", Some(body)).await.unwrap();
    }
}

/// Reads to the end from `start`, which is `from=…` or `cursor=…`. Returns the records, by partition and offset, and the cursor.
async fn read(node: &Node, topic: &str, start: &str) -> (Vec<Value>, String) {
    read_until_quiet(node, topic, start, QUIET_MS).await
}

async fn read_until_quiet(
    node: &Node,
    topic: &str,
    start: &str,
    quiet_ms: u32,
) -> (Vec<Value>, String) {
    let mut start = start.to_owned();
    let mut all = Vec::new();
    loop {
        let page = node
            .get(&format!(
                "/poll?topic={topic}&{start}&max=1000&timeout_ms={quiet_ms}"
            ))
            .await
            .unwrap();
        assert!(
            page["gaps"].as_array().is_none_or(Vec::is_empty) || start == "from=earliest",
            "{page}"
        );
        start = format!("cursor={}", page["cursor"].as_str().unwrap());
        let records = page["records"].as_array().unwrap();
        if records.is_empty() {
            all.sort_by_key(|it: &Value| (it["partition"].as_u64(), it["offset"].as_u64()));
            return (all, start);
        }
        all.extend(records.iter().cloned());
    }
}

/// Waits until a topic has `count` records, and returns them.
async fn records(node: &Node, topic: &str, count: usize) -> Vec<Value> {
    let mut all = Vec::new();
    until("the topic has its records", async || {
        all = read_until_quiet(node, topic, "from=earliest", scaled(50, QUIET_MS))
            .await
            .0;
        all.len() >= count
    })
    .await;
    assert_eq!(all.len(), count, "{topic}");
    all
}

fn messages(records: &[Value]) -> Vec<String> {
    let mut all = Vec::from_iter(
        records
            .iter()
            .map(|it| it["message"].as_str().unwrap().to_owned()),
    );
    all.sort_by_key(|it| (it.len(), it.clone()));
    all
}

fn numbered(numbers: std::ops::Range<usize>) -> Vec<String> {
    numbers.map(|it| format!("m{it}")).collect()
}

/// Runs `hark COMMAND DIR OPTIONS`, and returns its summary.
fn summary(node: &Node, command: &str, dir: &Path, options: &str) -> Value {
    let words = format!("{command} {} --output json {options}", dir.display());
    serde_json::from_str(&run(&node.url(), words.trim_end()).ok()).unwrap()
}

async fn has_no_topics(node: &Node) -> bool {
    node.get("/topic-names").await.unwrap()["topics"] == json!([])
}

async fn fill_every_kind_of_topic(source: &mut Cluster) {
    let server = source.nodes[0].url();
    for options in [
        "plain --partitions 4 --replication-factor 3 --min-isr 2 --retention 30d",
        "trimmed --partitions 1",
        "gossip --mode gossip",
        "switched --partitions 2",
        "signed --mode gossip --integrity signed --stamp publisher",
        "empty --partitions 2",
    ] {
        run(&server, &format!("topic create {options}")).ok();
    }
    publish(&source.nodes[1], "plain", 0..30).await;
    run(&server, "pub trimmed").input(&"line\n".repeat(30)).ok();
    let trim = json!({"partition": 0, "before": 5});
    source.nodes[0]
        .post("/admin/topics/trimmed/delete-records", Some(trim))
        .await
        .unwrap();
    publish(&source.nodes[2], "signed", 0..10).await;
    for (node, first) in [(0, 0), (2, 10), (1, 20)] {
        publish(&source.nodes[node], "gossip", first..first + 10).await;
    }
    // The origin log jumps at a restart.
    source.nodes[2].stop().await.unwrap();
    source.up().await.unwrap();
    publish(&source.nodes[2], "gossip", 30..40).await;
    let changes = [
        "mode switched gossip",
        "mode switched leader --partitions 3",
        "config switched --partitions 1",
        "mode switched gossip",
    ];
    publish(&source.nodes[0], "switched", 0..10).await;
    for (round, change) in (1..).zip(changes) {
        run(&server, &format!("topic {change}")).ok();
        publish(
            &source.nodes[round % 3],
            "switched",
            10 * round..10 * round + 10,
        )
        .await;
    }
}

#[tokio::test]
async fn every_kind_of_topic_keeps_its_offsets_in_a_smaller_and_a_larger_cluster() {
    let mut source = Cluster::form(3).await;
    fill_every_kind_of_topic(&mut source).await;
    let dir = source.path("backup");
    let topics = [
        ("plain", 30),
        ("trimmed", 25),
        ("gossip", 40),
        ("switched", 50),
        ("signed", 10),
        ("empty", 0),
    ];
    let saved = summary(&source.nodes[1], "backup", &dir, "");
    assert_eq!(
        (&saved["topics"], &saved["records"]),
        (&json!(6), &json!(155))
    );

    let (_single_dir, small) = single(&["--store", "sqlite"]).await;
    let large = Cluster::form(4).await;
    for (target, reader, min_isr) in [(&small, &small, 1), (&large.nodes[0], &large.nodes[3], 2)] {
        assert_eq!(summary(target, "restore", &dir, "")["records"], 155);
        for (topic, count) in topics {
            let original = records(&source.nodes[0], topic, count).await;
            assert_eq!(records(reader, topic, count).await, original, "{topic}");
            let path = format!("/admin/topics/{topic}");
            let mut before = source.nodes[0].get(&path).await.unwrap();
            let after = reader.get(&path).await.unwrap();
            if topic == "plain" {
                before["config"]["min_isr"] = json!(min_isr);
            }
            for field in ["mode", "config", "integrity"] {
                assert_eq!(after[field], before[field], "{field} of {topic}");
            }
            let last = format!("/topics/{topic}/last?key=k3");
            assert_eq!(
                reader.get(&last).await.ok(),
                source.nodes[0].get(&last).await.ok(),
                "{topic}"
            );
            let (_, cursor) = read(reader, topic, "from=earliest").await;
            publish(target, topic, 100..101).await;
            until("a new message follows", async || {
                messages(&read(reader, topic, &cursor).await.0) == ["m100"]
            })
            .await;
        }
        assert_eq!(records(reader, "trimmed", 26).await[25]["offset"], 30);
    }

    // A restored cluster can be backed up in turn.
    let (_third_dir, third) = single(&[]).await;
    summary(&large.nodes[2], "backup", &large.path("backup"), "");
    summary(&third, "restore", &large.path("backup"), "");
    for (topic, count) in topics {
        assert_eq!(
            records(&third, topic, count + 1).await,
            records(&large.nodes[0], topic, count + 1).await,
            "{topic}"
        );
    }
}

#[tokio::test]
async fn a_deleted_topic_returns_to_its_cluster_and_no_cursor_skips_a_message() {
    let (temp, node) = single(&[]).await;
    let server = node.url();
    let dir = temp.path().join("backup");
    let restore = |options: &str| run(&server, &format!("restore {} {options}", dir.display()));
    publish(&node, "orders", 0..20).await;
    publish(&node, "other", 0..5).await;
    run(&server, "sub orders --group billing -n 8").ok();
    summary(&node, "backup", &dir, "");
    publish(&node, "orders", 20..40).await;
    let (_, single_cursor) = read(&node, "orders", "from=earliest").await;
    let (_, pattern_cursor) = read(&node, "ord*", "from=latest").await;
    run(&server, "topic delete orders --yes").ok();
    assert_eq!(summary(&node, "backup", &dir, "")["deleted_topics"], 1);

    restore("--topic other").fails(5, "these topics exist: other");
    restore("--topic nothing").fails(4, "no topic 'nothing'");
    restore("--topic orders").ok();
    publish(&node, "orders", 40..90).await;
    let expected = [numbered(0..20), numbered(40..90)].concat();
    assert_eq!(
        messages(&read(&node, "ord*", &pattern_cursor).await.0),
        expected
    );
    match node
        .get(&format!("/poll?topic=orders&{single_cursor}&max=1000"))
        .await
    {
        Ok(page) => assert_eq!(messages(page["records"].as_array().unwrap()), expected),
        Err(error) => assert!(error.to_string().contains("foreign_cursor"), "{error}"),
    }
    assert_eq!(
        run(&server, "sub orders --group billing --until end")
            .ok()
            .lines()
            .count(),
        62
    );

    // The backup now has two topics of that name.
    summary(&node, "backup", &dir, "");
    restore("--topic orders --as old").fails(2, "several topics named 'orders'");
    let listed = summary(&node, "restore", &dir, "--check");
    let deleted = listed["topics"]
        .as_array()
        .unwrap()
        .iter()
        .find(|it| it["deleted"] == true)
        .unwrap();
    restore(&format!(
        "--topic {} --as old",
        deleted["id"].as_str().unwrap()
    ))
    .ok();
    assert_eq!(messages(&records(&node, "old", 20).await), numbered(0..20));
    assert_eq!(
        summary(&node, "backup", &dir, "--prune")["deleted_topics"],
        0
    );
}

#[tokio::test]
async fn a_backup_under_load_has_what_was_acknowledged_and_no_commit_beyond_its_records() {
    let mut source = Cluster::form(3).await;
    let dir = source.path("backup");
    run(&source.servers(), "topic create load --partitions 3").ok();
    let acknowledged = std::cell::Cell::new(0);
    let work = async {
        let mut cursor = String::new();
        loop {
            publish(
                &source.nodes[0],
                "load",
                acknowledged.get()..acknowledged.get() + 1,
            )
            .await;
            acknowledged.update(|it| it + 1);
            let poll = format!("/poll?topic=load&group=g&consumer=c&timeout_ms=0{cursor}");
            cursor = format!(
                "&cursor={}",
                source.nodes[1].get(&poll).await.unwrap()["cursor"]
                    .as_str()
                    .unwrap()
            );
        }
    };
    let backups = async {
        let mut before = 0;
        for _ in 0..3 {
            until("more is published", async || {
                acknowledged.get() > before + 20
            })
            .await;
            before = acknowledged.get();
            let backup = run(&source.nodes[2].url(), &format!("backup {}", dir.display()));
            tokio::task::spawn_blocking(|| backup.ok()).await.unwrap();
        }
        before
    };
    let before = tokio::select! { before = backups => before, () = work => unreachable!() };
    source.nodes.iter_mut().for_each(Node::kill);

    let (_temp, target) = single(&[]).await;
    let count = usize::try_from(
        summary(&target, "restore", &dir, "")["records"]
            .as_u64()
            .unwrap(),
    )
    .unwrap();
    assert_eq!(
        messages(&records(&target, "load", count).await)[..before],
        numbered(0..before)
    );
    let group = target.get("/admin/groups/g").await.unwrap();
    let commits = group["commits"].as_array().unwrap();
    assert!(commits.iter().any(|it| it["offset"] != 0), "{group}");
    assert!(
        commits
            .iter()
            .all(|it| it["offset"].as_u64() <= it["end"].as_u64()),
        "{group}"
    );
}
