//! `hark pub` writes thousands of lines to 12 partitions on three nodes, while two nodes are killed and restarted in turn.
//! Consumers on different nodes must each receive every line exactly once, in order per key.

use test_support::scaled;

use super::leaders;
use crate::fixtures::{Cluster, Publisher, Subscriber, published, run, source_lines};

const TOPIC: &str = "sources";
/// The nodes to kill: first one that the publisher is not connected to, then the publisher's own node.
const VICTIMS: [usize; 2] = [2, 0];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_line_is_delivered_once_although_nodes_are_killed() {
    let count = scaled(6_000, 20_000);
    let lines = source_lines(count);
    let mut cluster = Cluster::form(3).await;
    let servers = cluster.servers();
    run(&servers, &format!("topic create {TOPIC} --partitions 12")).ok();
    let leaders = leaders(cluster.node(0), TOPIC).await;
    assert!(
        VICTIMS.iter().all(|victim| leaders.contains(victim)),
        "{leaders:?}"
    );

    let group = Subscriber::by_group(&[&cluster.nodes[0], &cluster.nodes[2]], TOPIC);
    let events = Subscriber::by_sse(&cluster.nodes[1], TOPIC);

    let publisher = Publisher::start(&servers, TOPIC, &lines);
    for (turn, victim) in VICTIMS.into_iter().enumerate() {
        let before = events.len();
        let end = count * (turn + 1) / (VICTIMS.len() + 1);
        publisher.release(end);
        events.until_received(before + 1).await;
        cluster.node(victim).kill();
        publisher.release(end + 1000);
        cluster.node(victim).up().await.unwrap();
        cluster.agreed().await.unwrap();
    }
    publisher.finish().await;

    for member in &cluster.nodes {
        assert_eq!(published(member, TOPIC).await, count);
    }
    group.assert_receives(&lines).await;
    events.assert_receives(&lines).await;
}
