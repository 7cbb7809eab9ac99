//! A topic changes its mode twice while `hark pub` writes 20,000 lines. A group and an SSE consumer on different nodes
//! must each receive every line exactly once.

use std::collections::BTreeMap;

use super::{DEADLINE, hark_ok};
use crate::crash_recovery::{finished, publish};
use crate::fixtures::{Cluster, ReceivedRecords, by_group, by_sse, dependency_sources};
use crate::until;

const TOPIC: &str = "sources";
const LINES: usize = 20_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_changes_its_mode_while_it_is_written_and_read() {
    let mut lines = dependency_sources(LINES).unwrap();
    lines.truncate(LINES);
    let cluster = Cluster::form(3).await.unwrap();
    let servers = cluster.servers();
    hark_ok(&servers, &["topic", "create", TOPIC, "--partitions", "6"]);

    let (group, events) = (ReceivedRecords::default(), ReceivedRecords::default());
    let urls = cluster.urls();
    let grouped = by_group(urls[2].clone(), TOPIC, "readers", "one", group.clone());
    let streamed = by_sse(urls[1].clone(), TOPIC, events.clone());
    let subscribers = [tokio::spawn(grouped), tokio::spawn(streamed)];
    let (publisher, allow) = publish(&servers, TOPIC, lines.clone());
    for (turn, mode) in ["gossip", "leader"].into_iter().enumerate() {
        allow.send(LINES * (turn + 1) / 3).unwrap();
        let before = events.len();
        until("more is published", DEADLINE, async || {
            events.len() > before
        })
        .await;
        let printed = hark_ok(&servers, &["topic", "mode", TOPIC, mode]);
        assert!(printed.contains(mode), "{printed}");
    }
    allow.send(LINES).unwrap();
    drop(allow);
    finished(publisher).await;

    for (name, seen) in [("the group", &group), ("the events", &events)] {
        until(name, DEADLINE, async || seen.len() >= LINES).await;
    }
    for subscriber in subscribers {
        assert!(!subscriber.is_finished(), "{:?}", subscriber.await);
        subscriber.abort();
    }
    let lines = lines.into_iter().map(|line| (line.key, line.text));
    let expected = counted(lines);
    for (name, seen) in [("the group", &group), ("the events", &events)] {
        let seen = counted(seen.positions().into_values());
        let wrong = expected
            .iter()
            .find(|(line, count)| seen.get(*line) != Some(*count));
        assert_eq!(wrong, None, "{name}");
        assert_eq!(seen.len(), expected.len(), "{name}");
    }
}

fn counted(lines: impl IntoIterator<Item = (String, String)>) -> BTreeMap<(String, String), usize> {
    let mut counts = BTreeMap::new();
    for line in lines {
        *counts.entry(line).or_default() += 1;
    }
    counts
}
