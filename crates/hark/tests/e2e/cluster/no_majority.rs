//! A node that restarts while its cluster has no majority.

use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};

use super::{create_unreplicated_topic, leaders};
use crate::fixtures::{Cluster, Node, http, run};
use crate::until;

const FIRST: usize = 1;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_majority_serves_reads_and_only_gossip_writes() {
    let mut cluster = Cluster::form(3).await;
    create_unreplicated_topic(cluster.node(FIRST), "t", 12).await;
    let led = leaders(cluster.node(FIRST), "t").await;
    let own = led.iter().position(|leader| *leader == FIRST);
    let record = json!({"topic": "t", "message": "before", "partition": own.unwrap()});
    let first = cluster.node(FIRST);
    first.post("/publish", Some(record.clone())).await.unwrap();
    let servers = first.url();
    run(&servers, "topic create news --mode gossip").ok();
    // A follower learns that a Raft entry is committed only with the next entry, so append more.
    for _ in 0..2 {
        first.post("/admin/nodes/0/activate", None).await.unwrap();
    }
    for member in &mut cluster.nodes {
        member.kill();
    }

    let first = cluster.node(FIRST);
    // The node no longer recognizes its own address in the peer list, so it contacts itself.
    first.options(["--advertise", "localhost"]);
    first.start().unwrap();
    until("it answers", async || first.get("/healthz").await.is_ok()).await;
    let waits_for = "a majority of the voters: node 0, node 2";
    let status = first.get("/status").await.unwrap();
    assert_eq!(status["waits_for"], waits_for, "{status}");
    assert_eq!(status["health"], "ok");
    let (code, refusal) = refused(first, Method::GET, "/readyz", None).await;
    assert_eq!((code, &refusal["code"]), (503, &json!("not_registered")));
    let expected = format!("not ready: waiting for {waits_for}");
    assert_eq!(refusal["message"], expected);

    let polled = first.get("/poll?topic=t&from=earliest").await.unwrap();
    assert_eq!(polled["records"][0]["message"], "before", "{polled}");
    let group = json!({"group": "g", "cursor": polled["cursor"]});
    for (method, target, body) in [
        (Method::POST, "/publish", Some(record.clone())),
        (Method::POST, "/admin/topics?name=new", None),
        (Method::DELETE, "/admin/topics/t", None),
        (Method::POST, "/producers", None),
        (Method::POST, "/admin/nodes/0/drain", None),
    ] {
        let (code, refusal) = refused(first, method, target, body).await;
        assert_eq!(code, 503, "{target}: {refusal}");
        assert_eq!(refusal["code"], "not_registered", "{target}");
        let message = refusal["message"].as_str().unwrap();
        assert!(message.contains(waits_for), "{target}: {message}");
    }
    run(&servers, "pub news alone").ok();
    let polled = first.get("/poll?topic=news&from=earliest").await.unwrap();
    assert_eq!(polled["records"][0]["message"], "alone", "{polled}");
    // Commits fail too, whether the coordinator is this node or not yet known.
    let (code, _) = refused(first, Method::POST, "/commit", Some(group)).await;
    assert_eq!(code, 503);

    for id in [0, 2] {
        cluster.node(id).start().unwrap();
    }
    for member in &mut cluster.nodes {
        member.ready().await.unwrap();
    }
    cluster.agreed().await.unwrap();
    let first = cluster.node(FIRST);
    assert_eq!(first.get("/status").await.unwrap().get("waits_for"), None);
    let receipt = first.post("/publish", Some(record)).await.unwrap();
    assert_eq!(receipt["offset"], 1, "{receipt}");
}

async fn refused(member: &Node, method: Method, target: &str, body: Option<Value>) -> (u16, Value) {
    let request = http().request(method, member.url() + target);
    let request = body.iter().fold(request, RequestBuilder::json);
    let answer = request.send().await.unwrap();
    let code = answer.status().as_u16();
    let mut refusal: Value = answer.json().await.unwrap();
    (code, refusal["error"].take())
}
