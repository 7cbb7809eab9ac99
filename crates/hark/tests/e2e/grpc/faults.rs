//! Publish and subscribe streams while their node is killed or shut down.

use grpc_api::SubscribeRequest;
use grpc_api::publish_response::Outcome;
use serde_json::json;
use sorted::SortedSet;
use test_support::scaled;
use tonic::Code;

use super::{Hark, code_of, create, follow, message, next, number, start};
use crate::fixtures::{Cluster, Signal};
use crate::until;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killing_the_leader_loses_and_duplicates_no_acknowledged_message() {
    let mut cluster = Cluster::form(3).await;
    create(
        cluster.node(0),
        json!({"name": "t", "replication_factor": 3}),
    )
    .await;
    let partition = async |cluster: &Cluster| {
        cluster.any().unwrap().get("/replicas/t").await.unwrap()["partitions"][0].clone()
    };
    until("it has its copies", async || {
        partition(&cluster).await["isr"].as_array().unwrap().len() == 3
    })
    .await;
    let leader = partition(&cluster).await["leader"].as_u64().unwrap() as usize;
    let hark = Hark::of(cluster.node(leader));
    let other = Hark::of(cluster.node((leader + 1) % 3));

    let mut reader = hark.subscribe(follow("t", "earliest")).await;
    let endless = tokio_stream::iter((0..).map(|n: usize| message("t", n.to_string())));
    let mut receipts = hark.publish_stream(endless).await.unwrap();
    let mut acknowledged = 0;
    let kill_after = scaled(4_000, 20_000);
    let mut read = Vec::new();
    let mut cursor = next(&mut reader).await;
    while let Ok(response) = receipts.message().await {
        assert!(matches!(response.unwrap().outcome, Some(Outcome::Receipt(it)) if it.copies > 1));
        acknowledged += 1;
        if acknowledged == kill_after {
            cluster.node(leader).kill();
        }
    }
    loop {
        read.extend(cursor.records.iter().map(number));
        let Ok(response) = reader.message().await else {
            break;
        };
        cursor = response.unwrap();
    }

    until("another node leads", async || {
        other
            .publish(message("t", usize::MAX.to_string()))
            .await
            .is_ok()
    })
    .await;
    let mut reader = other
        .subscribe(SubscribeRequest {
            cursor: cursor.cursor,
            ..follow("t", "")
        })
        .await;
    while !read.contains(&usize::MAX) {
        read.extend(next(&mut reader).await.records.iter().map(number));
    }
    read.retain(|n| *n != usize::MAX);
    assert!(acknowledged >= kill_after && read.len() >= acknowledged);
    assert!(
        read.iter().copied().eq(0..read.len()),
        "{} different ones",
        SortedSet::from_iter(&read).len()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_node_acknowledges_every_stored_message() {
    let (_dir, mut node, hark) = start().await;
    let mut reader = hark.subscribe(follow("quiet", "")).await;
    next(&mut reader).await;
    let endless = tokio_stream::iter((0..).map(|n: usize| message("t", n.to_string())));
    let mut receipts = hark.publish_stream(endless).await.unwrap();
    let mut acknowledged = 0;
    let ended = loop {
        if let Err(ended) = receipts.message().await {
            break ended;
        }
        acknowledged += 1;
        if acknowledged == 1000 {
            node.signal(Signal::TERM).unwrap();
        }
    };
    for ended in [ended, reader.message().await.unwrap_err()] {
        assert_eq!(
            (ended.code(), code_of(&ended)),
            (Code::Unavailable, Some("shutting_down")),
            "{ended}"
        );
    }
    let (code, printed) = node.ends().await.unwrap();
    assert!(
        code == 0 && !printed.contains("did not end in time"),
        "{printed}"
    );
    node.up().await.unwrap();
    assert_eq!(
        node.get("/admin/topics/t").await.unwrap()["partitions"][0]["end"],
        acknowledged
    );
}
