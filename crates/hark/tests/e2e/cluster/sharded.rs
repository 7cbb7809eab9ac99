//! Every node serves all partitions of a topic that is spread over three nodes.

use futures_util::StreamExt as _;
use serde_json::{Value, json};
use sorted::SortedSet;
use tokio::net::TcpStream;
use tokio_tungstenite::client_async;
use tokio_tungstenite::tungstenite::Message;

use super::leaders;
use crate::fixtures::{Cluster, Node, Subscriber, published, run};
use crate::{DEADLINE, until};

const TOPIC: &str = "orders";
const MESSAGES: usize = 120;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_serves_every_partition() {
    let mut cluster = Cluster::form(3).await;
    let servers = cluster.servers();
    run(&servers, "topic create orders --rf 4").fails(5, "replication factor 4");
    run(&servers, &format!("topic create {TOPIC} --partitions 12")).ok();
    let leaders = leaders(cluster.node(1), TOPIC).await;
    assert_eq!(leaders.len(), 12);
    for id in 0..3 {
        let led = leaders.iter().filter(|leader| **leader == id).count();
        assert!((2..=6).contains(&led), "{leaders:?}");
    }

    for n in 0..MESSAGES {
        let member = cluster.node(n % 3);
        let message = json!({ "topic": TOPIC, "message": n.to_string(), "key": n.to_string() });
        let receipt = member.post("/publish", Some(message)).await.unwrap();
        assert_eq!(receipt["copies"], 3, "{receipt}");
    }
    for member in &cluster.nodes {
        assert_eq!(polled(member).await, all(), "by poll");
        assert_eq!(from_socket(member).await, all(), "by WebSocket");
        let events = Subscriber::by_sse(member, TOPIC);
        assert_eq!(received(&events).await, all(), "by server-sent events");
        assert_eq!(published(member, TOPIC).await, MESSAGES);
    }
    one_group_through_all(&cluster).await;
}

async fn one_group_through_all(cluster: &Cluster) {
    let group = Subscriber::by_group(&Vec::from_iter(&cluster.nodes), TOPIC);
    assert_eq!(received(&group).await, all(), "by a group");
    for member in &cluster.nodes {
        until("the group's progress is seen everywhere", async || {
            let group = member.get("/admin/groups/readers").await;
            group.is_ok_and(|group| lag(&group) == Some(0))
        })
        .await;
        let groups = member.get("/admin/groups").await.unwrap();
        assert!(groups.to_string().contains("readers"), "{groups}");
    }
    group.until_received(MESSAGES).await;
}

fn lag(group: &Value) -> Option<u64> {
    let commits = group["commits"].as_array()?.iter();
    commits.map(|commit| commit["lag"].as_u64()).sum()
}

fn all() -> SortedSet<String> {
    (0..MESSAGES).map(|n| n.to_string()).collect()
}

async fn polled(member: &Node) -> SortedSet<String> {
    let mut found = SortedSet::new();
    let mut position = "from=earliest".to_owned();
    while found.len() < all().len() {
        let target = format!("/poll?topic={TOPIC}&{position}&timeout_ms=1000");
        let answer = member.get(&target).await.unwrap();
        for record in answer["records"].as_array().unwrap() {
            let is_new = found.insert(record["message"].as_str().unwrap().to_owned());
            assert!(is_new, "twice: {record}");
        }
        position = format!("cursor={}", answer["cursor"].as_str().unwrap());
    }
    found
}

async fn from_socket(member: &Node) -> SortedSet<String> {
    let stream = TcpStream::connect(member.http).await.unwrap();
    let url = format!("ws://{}/topics/{TOPIC}/ws?from=earliest", member.http);
    let (mut socket, _) = client_async(url, stream).await.unwrap();
    let mut found = SortedSet::new();
    while found.len() < all().len() {
        let message = tokio::time::timeout(DEADLINE, socket.next()).await;
        let Message::Text(text) = message.unwrap().unwrap().unwrap() else {
            continue;
        };
        let frame: Value = serde_json::from_str(&text).unwrap();
        if let Some(message) = frame["record"]["message"].as_str() {
            assert!(found.insert(message.to_owned()), "twice: {frame}");
        }
    }
    found
}

async fn received(subscriber: &Subscriber) -> SortedSet<String> {
    let lines = subscriber.lines(MESSAGES).await;
    lines.into_iter().map(|line| line.text).collect()
}
