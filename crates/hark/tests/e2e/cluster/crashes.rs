//! `hark pub` writes 20,000 lines to 12 partitions on three nodes, while two nodes are killed and restarted in turn.
//! Consumers on different nodes must each receive every line exactly once, in order per key.

use serde_json::Value;
use tokio::task::JoinHandle;

use super::{DEADLINE, hark_ok, leaders};
use crate::crash_recovery::{expected, finished, per_key, publish};
use crate::fixtures::{Cluster, ReceivedRecords, by_group, by_sse, dependency_sources};
use crate::until;

const TOPIC: &str = "sources";
const LINES: usize = 20_000;
/// The nodes to kill: first one that the publisher is not connected to, then the publisher's own node.
const VICTIMS: [usize; 2] = [2, 0];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_real_text_survives_the_death_of_nodes() {
    let mut lines = dependency_sources(LINES).unwrap();
    lines.truncate(LINES);
    let mut cluster = Cluster::form(3).await.unwrap();
    let servers = cluster.servers();
    hark_ok(&servers, &["topic", "create", TOPIC, "--partitions", "12"]);
    let leaders = leaders(cluster.node(0), TOPIC).await;
    assert!(
        VICTIMS.iter().all(|victim| leaders.contains(victim)),
        "{leaders:?}"
    );

    let (group, events) = (ReceivedRecords::default(), ReceivedRecords::default());
    let subscribers = subscribe(&cluster, &group, &events);
    let (publisher, allow) = publish(&servers, TOPIC, lines.clone());
    for (turn, victim) in VICTIMS.into_iter().enumerate() {
        let part = LINES * (turn + 1) / (VICTIMS.len() + 1);
        let before = events.len();
        allow.send(part).unwrap();
        until("more is published", DEADLINE, async || {
            events.len() > before
        })
        .await;
        cluster.node(victim).kill();
        allow.send(part + 1000).unwrap();
        cluster.node(victim).up().await.unwrap();
        cluster.agreed().await.unwrap();
    }
    allow.send(LINES).unwrap();
    drop(allow);

    finished(publisher).await;
    for member in &cluster.nodes {
        let topic = member.get(&format!("/admin/topics/{TOPIC}")).await.unwrap();
        assert_eq!(published(&topic), LINES as u64, "{topic}");
    }
    for (name, seen) in [("the group", &group), ("the events", &events)] {
        until(name, DEADLINE, async || seen.len() >= LINES).await;
    }
    for subscriber in subscribers {
        assert!(!subscriber.is_finished(), "{:?}", subscriber.await);
        subscriber.abort();
    }
    assert_eq!(per_key(&group), expected(&lines), "the group");
    assert_eq!(per_key(&events), expected(&lines), "the events");
}

fn subscribe(
    cluster: &Cluster,
    group: &ReceivedRecords,
    events: &ReceivedRecords,
) -> Vec<JoinHandle<anyhow::Result<()>>> {
    let urls = cluster.urls();
    let first = by_group(urls[0].clone(), TOPIC, "readers", "first", group.clone());
    let second = by_group(urls[2].clone(), TOPIC, "readers", "second", group.clone());
    let third = by_sse(urls[1].clone(), TOPIC, events.clone());
    vec![
        tokio::spawn(first),
        tokio::spawn(second),
        tokio::spawn(third),
    ]
}

fn published(topic: &Value) -> u64 {
    let partitions = topic["partitions"].as_array().unwrap().iter();
    partitions
        .map(|partition| partition["end"].as_u64().unwrap())
        .sum()
}
