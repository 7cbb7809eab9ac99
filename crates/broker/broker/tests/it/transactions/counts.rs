//! Lags, diagnoses and deletions.

use broker::{EmptyTopicOutcome, UnreadableCause};
use tokio::time::sleep;
use wire::Cursor;

use super::*;
use crate::node::{Engine, Node, open_store};

async fn commit_at(client: &Client, name: &TopicName, group: &str, at: u64) {
    let cursor = Cursor::new(
        client.topic(name).unwrap().id,
        [(PartitionIndex(0), offset(at))],
    );
    client.commit_for(group, cursor).await;
}

async fn lag(client: &Client, group: &str) -> Option<u64> {
    client.group(group).await.unwrap().commits[0].lag
}

async fn reasons(client: &Client) -> Vec<&'static str> {
    let report = client.group_report("g").await.unwrap();
    report.diagnosis.iter().map(|it| it.reason).collect()
}

#[tokio::test(start_paused = true)]
async fn lags_and_counts_are_exact_behind_many_transactions() {
    let (hub, mut nodes, name) = leader_and_other().await;
    let mut producer = Producer::new(&nodes[0], "id").await;
    // Each transaction takes two offsets, and every tenth aborts.
    for number in 0..400 {
        producer
            .run(&name, "m", Outcome::of(number % 10 != 9))
            .await;
    }
    let groups = [
        ("a", 20, 351),
        ("b", 301, 224),
        ("c", 600, 90),
        ("d", 790, 4),
    ];
    for (group, at, _) in groups {
        commit_at(&nodes[0], &name, group, at).await;
    }
    let check = async |nodes: &[ClusterNode]| {
        for node in nodes {
            for (group, _, expected) in groups {
                until(async || node.group(group).await.is_ok(), |it| *it).await;
                assert_eq!(lag(node, group).await, Some(expected), "{group}");
            }
        }
    };
    check(&nodes).await;
    // The older runs move to hark.db.
    sleep(Duration::from_secs(6)).await;
    check(&nodes).await;
    let crashed = hub.crash(nodes.remove(0));
    nodes.insert(0, hub.restart(crashed, test_broker::options()).await);
    check(&nodes).await;
    assert_eq!(nodes[0].topic(&name).unwrap().totals().records, 360);
    nodes[1]
        .delete_before(&name, PartitionIndex(0), offset(20))
        .await;
    assert_eq!(nodes[0].topic(&name).unwrap().totals().records, 351);
    check(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn only_a_group_that_waits_for_an_open_transaction_is_told_so() {
    let (hub, nodes, name) = leader_and_other().await;
    nodes[0].send(&name, &["a", "b"]).await;
    commit_at(&nodes[0], &name, "g", 1).await;
    let calls = async || {
        let mut counts = Vec::new();
        for _ in 0..5 {
            let before = hub.calls();
            reasons(&nodes[1]).await;
            counts.push(hub.calls() - before);
        }
        counts.into_iter().min()
    };
    let without_transactions = calls().await;
    let mut producer = Producer::new(&nodes[0], "id").await;
    producer.send(&name, "open").await;
    sleep(Duration::from_secs(3)).await;
    assert_eq!(calls().await, without_transactions);
    for (at, is_waiting) in [(1, false), (2, true)] {
        commit_at(&nodes[0], &name, "g", at).await;
        for node in &nodes {
            assert_eq!(
                reasons(node).await.contains(&"open_transaction"),
                is_waiting
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn deletions_stop_at_an_open_transaction() {
    let (_hub, nodes, name) = leader_and_other().await;
    let mut producer = Producer::new(&nodes[0], "id").await;
    producer.run(&name, "committed", Commit).await;
    producer.run(&name, "aborted", Abort).await;
    let first = producer.send(&name, "open").await;
    nodes[0].send(&name, &["plain"]).await;
    assert_eq!(
        nodes[1].empty_topic(&name).await,
        Ok(EmptyTopicOutcome {
            deleted: 1,
            kept: 2
        })
    );
    for node in &nodes {
        let left = node
            .delete_records(&name, PartitionIndex(0), offset(6))
            .await
            .unwrap();
        assert_eq!(left.held.unwrap().start, first);
    }
    producer.end(Commit).await;
    assert_eq!(all_texts(&nodes[1], &name).await, ["open", "plain"]);
    assert_eq!(
        nodes[1].empty_topic(&name).await,
        Ok(EmptyTopicOutcome {
            deleted: 2,
            kept: 0
        })
    );
}

#[tokio::test(start_paused = true)]
async fn an_export_omits_only_the_messages_of_an_open_transaction() {
    let (node, name) = Node::with_topic(Engine::Log, 1).await;
    let mut producer = Producer::new(&node, "id").await;
    producer.run(&name, "aborted", Abort).await;
    let first = producer.send(&name, "open").await;
    node.send(&name, &["plain"]).await;
    drop(producer);
    let dir = node.into_dir().await;
    let mut read = Vec::new();
    let topic = broker::stored_topics(dir.path()).unwrap().remove(0);
    let take = |it| {
        read.push(it);
        Ok::<_, ()>(())
    };
    let omitted = topic.read(&*open_store(Engine::Log, &dir), take).unwrap();
    assert_eq!(texts(&read), ["plain"]);
    assert_eq!(
        Vec::from_iter(omitted.into_iter().map(|it| (it.from, it.cause))),
        [(first, UnreadableCause::OpenTransaction)]
    );
}
