//! A topic with three replicas survives the loss of its leader under load.

use serde_json::json;

use super::{DEADLINE, hark_ok};
use crate::crash_recovery::{expected, finished, per_key, publish};
use crate::fixtures::{Cluster, Node, ReceivedRecords, by_sse, dependency_sources};
use crate::until;

const TOPIC: &str = "sources";
/// The node that is killed. Consumers connect to the other nodes.
const VICTIM: usize = 1;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_acknowledged_line_outlives_its_leader() {
    let lines = dependency_sources(50_000).unwrap();
    let mut cluster = Cluster::form(3).await.unwrap();
    let servers = cluster.servers();
    let create = ["topic", "create", TOPIC, "--partitions", "8", "--rf", "3"];
    hark_ok(&servers, &create);
    let seen = [
        ReceivedRecords::default(),
        ReceivedRecords::default(),
        ReceivedRecords::default(),
    ];
    let readers: Vec<_> = [0, 2, 2]
        .into_iter()
        .zip(&seen)
        .map(|(node, seen)| {
            let url = cluster.node(node).url();
            tokio::spawn(by_sse(url, TOPIC, seen.clone()))
        })
        .collect();
    let (publisher, allow) = publish(&servers, TOPIC, lines.clone());
    allow.send(lines.len() / 2).unwrap();
    until("half of it is under way", DEADLINE, async || {
        seen[0].len() > 1000
    })
    .await;
    cluster.node(VICTIM).kill();
    allow.send(lines.len()).unwrap();
    drop(allow);
    finished(publisher).await;
    for seen in &seen {
        until("all is read", DEADLINE, async || seen.len() >= lines.len()).await;
        assert_eq!(per_key(seen), expected(&lines));
    }
    readers.iter().for_each(tokio::task::JoinHandle::abort);

    cluster.node(VICTIM).up().await.unwrap();
    let member = cluster.node(0);
    until("all copies are in sync again", DEADLINE, async || {
        in_sync(member).await == 3
    })
    .await;
    let message = json!({ "topic": TOPIC, "message": "the last" });
    let receipt = member.post("/publish", Some(message)).await.unwrap();
    assert_eq!(receipt["copies"], 3, "{receipt}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_partitions_accept_records_after_the_death_of_any_node() {
    let mut cluster = Cluster::form(3).await.unwrap();
    let create = ["topic", "create", TOPIC, "--partitions", "6", "--rf", "3"];
    hark_ok(&cluster.servers(), &create);
    for victim in 0..3 {
        let member = cluster.node((victim + 1) % 3);
        until("all copies are in sync", DEADLINE, async || {
            in_sync(member).await == 3
        })
        .await;
        cluster.node(victim).kill();
        let died = std::time::Instant::now();
        for partition in 0..6 {
            let message = json!({ "topic": TOPIC, "partition": partition, "message": "x" });
            let member = cluster.node((victim + 1) % 3);
            until("a record is taken", DEADLINE, async || {
                member.post("/publish", Some(message.clone())).await.is_ok()
            })
            .await;
        }
        eprintln!(
            "all partitions take records {:?} after the death of node {victim}",
            died.elapsed()
        );
        cluster.node(victim).up().await.unwrap();
    }
}

async fn in_sync(member: &Node) -> usize {
    let replicas = member.get(&format!("/replicas/{TOPIC}")).await.unwrap();
    let partitions = replicas["partitions"].as_array().unwrap().iter();
    let isr = partitions.map(|partition| partition["isr"].as_array().map_or(0, Vec::len));
    isr.min().unwrap()
}
