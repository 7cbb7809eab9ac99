//! Crash recovery of a single node under realistic load.
//!
//! `hark pub` writes over 50,000 lines to 8 partitions while the node is repeatedly killed and restarted. A group of
//! two long-polling members and an SSE consumer must each receive every line exactly once, in order per key.

use std::collections::BTreeMap;
use std::io::Write;
use std::process::{Child, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};

use serde_json::Value;

use crate::cluster::hark_ok;
use crate::fixtures::{Line, Node, ReceivedRecords, by_group, by_sse, command, dependency_sources};
use crate::{DEADLINE, until};

const TOPIC: &str = "sources";
const PARTITIONS: &str = "8";
const KILLS: usize = 4;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_real_text_survives_a_kill() {
    check_crash_recovery(&["--store", "log"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_real_text_survives_a_kill_in_sqlite() {
    check_crash_recovery(&["--store", "sqlite"]).await;
}

async fn check_crash_recovery(options: &[&str]) {
    let lines = dependency_sources(50_000).unwrap();
    let (_dir, mut node) = crate::fixtures::single(options, None).await.unwrap();
    let create = ["topic", "create", TOPIC, "--partitions", PARTITIONS];
    hark_ok(&node.url(), &create);

    let (group, events) = (ReceivedRecords::default(), ReceivedRecords::default());
    let member = |name| by_group(node.url(), TOPIC, "readers", name, group.clone());
    let subscribers = [
        tokio::spawn(member("first")),
        tokio::spawn(member("second")),
        tokio::spawn(by_sse(node.url(), TOPIC, events.clone())),
    ];
    let (publisher, allow) = publish(&node.url(), TOPIC, lines.clone());
    for kill in 1..=KILLS {
        let before = published(&node).await;
        // Withhold the rest of the input, so that the publisher cannot finish before the kill.
        allow.send(lines.len() * kill / (KILLS + 1)).unwrap();
        until("more is published", DEADLINE, async || {
            published(&node).await > before
        })
        .await;
        node.kill();
        allow.send(lines.len() * kill / (KILLS + 1) + 1000).unwrap();
        node.up().await.unwrap();
    }
    allow.send(lines.len()).unwrap();
    drop(allow);

    let complaints = finished(publisher).await;
    assert!(complaints.contains("trying again"), "no kill was noticed");

    assert_eq!(published(&node).await, lines.len() as u64);
    for (name, seen) in [("the group", &group), ("the events", &events)] {
        until(name, DEADLINE, async || seen.len() >= lines.len()).await;
    }
    for subscriber in subscribers {
        assert!(!subscriber.is_finished(), "{:?}", subscriber.await);
        subscriber.abort();
    }
    assert_eq!(per_key(&group), expected(&lines), "the group");
    assert_eq!(per_key(&events), expected(&lines), "the events");
}

pub(crate) async fn finished(publisher: Child) -> String {
    let ended = tokio::task::spawn_blocking(|| publisher.wait_with_output());
    let ended = ended.await.unwrap().unwrap();
    let complaints = String::from_utf8_lossy(&ended.stderr).into_owned();
    assert!(ended.status.success(), "{complaints}");
    complaints
}

/// Starts `hark pub`. Sending `n` on the returned channel feeds it the input up to line `n`.
pub(crate) fn publish(servers: &str, topic: &str, lines: Vec<Line>) -> (Child, Sender<usize>) {
    let mut publisher = command()
        .args(["--server", servers, "pub", topic, "--key-separator", "\t"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let input = publisher.stdin.take().unwrap();
    let (allow, allowed) = channel();
    std::thread::spawn(move || write_as_allowed(input, &lines, &allowed));
    (publisher, allow)
}

fn write_as_allowed(mut input: impl Write, lines: &[Line], allowed: &Receiver<usize>) {
    let mut written = 0;
    while let Ok(end) = allowed.recv() {
        let allowed = lines.get(written..end).unwrap().iter();
        let text: String = allowed
            .map(|line| format!("{}\t{}\n", line.key, line.text))
            .collect();
        input.write_all(text.as_bytes()).unwrap();
        written = end;
    }
}

async fn published(node: &Node) -> u64 {
    let url = format!("{}/admin/topics/{TOPIC}", node.url());
    let topic: Value = hark_client::plain_http()
        .build()
        .unwrap()
        .get(url)
        .send()
        .await
        .unwrap()
        .json()
        .await
        .unwrap();
    let partitions = topic.get("partitions").and_then(Value::as_array);
    let ends = partitions.into_iter().flatten().map(|p| p.get("end"));
    ends.map(|end| end.and_then(Value::as_u64).unwrap()).sum()
}

/// Returns an order-sensitive checksum of each key's lines.
pub(crate) fn expected(lines: &[Line]) -> BTreeMap<String, u64> {
    let mut sums = BTreeMap::new();
    for line in lines {
        add(&mut sums, &line.key, &line.text);
    }
    sums
}

/// Returns the checksums of the received records. They differ from [`expected`] if a line is duplicated, missing or
/// reordered.
pub(crate) fn per_key(seen: &ReceivedRecords) -> BTreeMap<String, u64> {
    let mut sums = BTreeMap::new();
    for (key, message) in seen.positions().into_values() {
        add(&mut sums, &key, &message);
    }
    sums
}

/// Adds a line and its newline to the key's FNV-1a checksum.
fn add(sums: &mut BTreeMap<String, u64>, key: &str, text: &str) {
    let sum = sums.entry(key.to_owned()).or_insert(0xcbf2_9ce4_8422_2325);
    for byte in text.bytes().chain([b'\n']) {
        *sum = (*sum ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    }
}
