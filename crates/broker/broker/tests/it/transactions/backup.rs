//! The pause of commits for a backup, and the holes of a restored topic.

use archive::{AppendLogRequest, ReadLogRequest, Request, Response};
use model::PartitionId;
use tokio::time::{sleep, timeout};

use super::*;
use crate::fixtures::topic;

async fn call(client: &Client, request: Request) -> Response {
    let response = client
        .backup(archive::encode(&request).into())
        .await
        .unwrap();
    archive::decode(&response.into()).unwrap()
}

async fn pause(client: &Client) -> archive::CommitPause {
    match until(
        async || call(client, Request::PauseCommits).await,
        |it| *it != Response::Paused(None),
    )
    .await
    {
        Response::Paused(Some(pause)) => pause,
        other => unreachable!("{other:?}"),
    }
}

/// Backs up a topic of one partition, and restores it under another name, which it returns.
async fn copy(client: &Client, name: TopicName) -> TopicName {
    let Response::Topic {
        topic: mut saved, ..
    } = call(client, Request::DescribeTopic(name)).await
    else {
        unreachable!()
    };
    let (log, until_end) = saved.logs().map(|(id, log)| (id, log.end)).next().unwrap();
    let from = Offset::ZERO;
    let start = Offset::ZERO;
    let name = topic("copy");
    let Response::Batches(page) = call(
        client,
        Request::Read(ReadLogRequest {
            log,
            from,
            holders: Vec::new(),
            ends: Vec::new(),
        }),
    )
    .await
    else {
        unreachable!()
    };
    saved.name = name.clone();
    let Response::Begun { links, .. } = call(
        client,
        Request::BeginTopic {
            topic: saved,
            backup: "b".into(),
        },
    )
    .await
    else {
        unreachable!()
    };
    sleep(Duration::from_secs(1)).await;
    let log = PartitionId {
        topic: links[0],
        ..log
    };
    call(
        client,
        Request::Append(AppendLogRequest {
            log,
            from,
            batches: page.batches,
            until: until_end,
            start,
        }),
    )
    .await;
    call(
        client,
        Request::Finish {
            topics: links,
            access: Default::default(),
        },
    )
    .await;
    name
}

#[tokio::test(start_paused = true)]
async fn commits_wait_for_the_cut_or_the_end_of_the_pause() {
    let (_hub, nodes, name) = leader_and_other().await;
    assert_eq!(call(&nodes[0], Request::PauseCommits).await, Response::Done);
    let mut producer = Producer::new(&nodes[0], "id").await;
    for node in &nodes {
        let first = producer.send(&name, "waits").await;
        let id = producer.transaction.producer.id;
        let pause = pause(node).await;
        let mut ending = Box::pin(producer.end(Commit));
        timeout(Duration::from_secs(1), &mut ending)
            .await
            .unwrap_err();
        let Response::Cut(Some(logs)) = call(node, Request::Cut(pause)).await else {
            unreachable!("the pause has not lasted");
        };
        assert_eq!(
            (logs[0].end, &logs[0].open),
            (first.saturating_add(1), &vec![(id, first)])
        );
        timeout(Duration::from_secs(1), ending).await.unwrap();
    }
    producer.send(&name, "outlasts").await;
    let abandoned = pause(&nodes[0]).await;
    timeout(Duration::from_secs(4), producer.end(Commit))
        .await
        .unwrap();
    assert_eq!(
        call(&nodes[0], Request::Cut(abandoned)).await,
        Response::Cut(None)
    );
}

#[tokio::test(start_paused = true)]
async fn every_replica_of_a_restored_topic_counts_only_its_messages() {
    let (hub, nodes, name) = Hub::with_topic(2, replicated_topic("t", 1, 2)).await;
    let mut producer = Producer::new(&nodes[0], "id").await;
    for outcome in [Commit, Abort, Commit, Abort] {
        producer.run(&name, "m", outcome).await;
    }
    let client = &nodes[0];
    let name = copy(client, name).await;
    crate::cluster::until_applied(&nodes).await;

    let first = leader_of(client, &name);
    let records = |node: &ClusterNode| node.topic(&name).unwrap().partitions[0].records();
    assert_eq!(records(&nodes[usize::from(first.0)]), Some(2));
    hub.set_down(first, true);
    until(
        async || records(&nodes[usize::from(1 - first.0)]),
        |it| *it == Some(2),
    )
    .await;
}
