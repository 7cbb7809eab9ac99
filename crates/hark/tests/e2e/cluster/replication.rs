//! A topic with three replicas survives the loss of its leader under load.

use serde_json::json;
use test_support::scaled;

use crate::fixtures::{Cluster, Node, Publisher, Subscriber, run, source_lines};
use crate::until;

const TOPIC: &str = "sources";
/// The node that is killed. Consumers connect to the other nodes.
const VICTIM: usize = 1;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_lines_survive_the_loss_of_their_leader() {
    let lines = source_lines(scaled(10_000, 50_000));
    let mut cluster = Cluster::form(3).await;
    let servers = cluster.servers();
    run(&servers, "topic create sources --partitions 8 --rf 3").ok();
    let readers = [0, 2, 2].map(|id| Subscriber::by_sse(&cluster.nodes[id], TOPIC));

    let publisher = Publisher::start(&servers, TOPIC, &lines);
    publisher.release(lines.len() / 2);
    readers[0].until_received(1000).await;
    cluster.node(VICTIM).kill();
    publisher.finish().await;
    for reader in readers {
        reader.assert_receives(&lines).await;
    }

    cluster.node(VICTIM).up().await.unwrap();
    let member = cluster.node(0);
    until("all copies are in sync again", async || {
        in_sync(member).await == 3
    })
    .await;
    let message = json!({ "topic": TOPIC, "message": "the last" });
    let receipt = member.post("/publish", Some(message)).await.unwrap();
    assert_eq!(receipt["copies"], 3, "{receipt}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_partitions_accept_records_after_the_death_of_any_node() {
    let mut cluster = Cluster::form(3).await;
    run(&cluster.servers(), "topic create sources -p 6 --rf 3").ok();
    for victim in 0..3 {
        let member = cluster.node((victim + 1) % 3);
        until("all copies are in sync", async || {
            in_sync(member).await == 3
        })
        .await;
        cluster.node(victim).kill();
        let died = std::time::Instant::now();
        for partition in 0..6 {
            let message = json!({ "topic": TOPIC, "partition": partition, "message": "x" });
            let member = cluster.node((victim + 1) % 3);
            until("a record is taken", async || {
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
