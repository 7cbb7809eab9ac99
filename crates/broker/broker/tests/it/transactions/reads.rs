//! Readers behind aborted and open transactions.

use broker::{ChainReadResult, GroupPollRequest, Isolation};
use model::Mode;

use super::*;
use crate::chain_reads::request;
use crate::fixtures::{after, at, group_poll};
use crate::node::{Engine, Node};

async fn read_chain(client: &Client, name: &TopicName, isolation: Isolation) -> ChainReadResult {
    let mut request = request(&[(0, Offset::ZERO)], Duration::ZERO);
    request.topics[0].0 = broker::TopicNameOrId::Name(name.clone());
    request.isolation = isolation;
    request.max_bytes = 1 << 20;
    client.read_chains(&request).await.remove(0).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_read_without_a_wait_passes_12_mb_of_aborted_records_in_several_passes() {
    let (_hub, nodes, name) = leader_and_other().await;
    let mut producer = Producer::new(&nodes[0], "id").await;
    for _ in 0..120 {
        producer.send(&name, &"x".repeat(100_000)).await;
    }
    producer.end(Abort).await;
    producer.run(&name, "committed", Commit).await;
    for node in &nodes {
        let polled = node.peek(&name, ReadStart::Earliest).await.unwrap();
        assert_eq!(texts(&polled.records), ["committed"]);
        // A Kafka client learns how far one pass has come.
        let part = read_chain(node, &name, Isolation::Committed).await;
        assert!(
            part.batches.is_empty() && (offset(1)..offset(60)).contains(&part.next),
            "{part:?}"
        );
    }
    let mut coordinators = Vec::new();
    for group in ["a", "b", "c", "d", "e", "f"] {
        coordinators.push(
            nodes[0]
                .group_coordinators(&[group])
                .await
                .remove(0)
                .unwrap(),
        );
        let poll = GroupPollRequest {
            group: group.to_owned(),
            ..group_poll(&name, "one")
        };
        assert_eq!(
            texts(&nodes[0].poll_until(poll, 1).await.polled.records),
            ["committed"]
        );
    }
    assert!(
        nodes.iter().all(|it| coordinators.contains(&it.id)),
        "{coordinators:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn every_node_reports_both_watermarks() {
    let (_hub, nodes, name) = leader_and_other().await;
    let mut producer = Producer::new(&nodes[0], "id").await;
    producer.run(&name, "committed", Commit).await;
    producer.send(&name, "open").await;
    for node in &nodes {
        for isolation in [Isolation::Committed, Isolation::Uncommitted] {
            let part = read_chain(node, &name, isolation).await;
            assert_eq!(
                (part.stable_end, part.end),
                (offset(2), offset(3)),
                "{isolation:?}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_stable_end_precedes_a_transaction_that_is_open_in_a_predecessor() {
    let (hub, nodes, name) = leader_and_other().await;
    let mut producer = Producer::new(&nodes[0], "id").await;
    nodes[0].send(&name, &["old"]).await;
    producer.send(&name, "open").await;
    nodes[0].switch(&name, Mode::Gossip, None).await;
    hub.until_switched(&nodes).await;
    for node in &nodes {
        let part = read_chain(node, &name, Isolation::Committed).await;
        assert_eq!((part.next, part.stable_end), (offset(1), offset(1)));
        assert!(part.end > offset(1));
    }
}

#[tokio::test(start_paused = true)]
async fn the_latest_position_precedes_a_transaction_that_is_open_in_a_predecessor() {
    let (hub, nodes, name) = leader_and_other().await;
    let mut producer = Producer::new(&nodes[0], "id").await;
    nodes[0].send(&name, &["old"]).await;
    producer.send(&name, "open").await;
    nodes[0].switch(&name, Mode::Gossip, None).await;
    hub.until_switched(&nodes).await;
    let mut starts = Vec::new();
    for node in &nodes {
        starts.push(after(&node.peek(&name, ReadStart::Latest).await.unwrap()));
    }
    let member = GroupPollRequest {
        start: ReadStart::Latest,
        wait: Duration::from_secs(2),
        ..group_poll(&name, "one")
    };
    assert_eq!(nodes[1].poll_group(member.clone()).await.polled.records, []);
    producer.end(Commit).await;
    for (node, start) in nodes.iter().zip(starts) {
        assert_eq!(texts(&node.poll_from(&name, start).await.records), ["open"]);
        let latest = node.resolve(&name, &ReadStart::Latest).await.unwrap();
        assert_eq!(latest.topic(), node.topic(&name).unwrap().id);
    }
    assert_eq!(
        texts(&nodes[1].poll_group(member).await.polled.records),
        ["open"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_member_that_reads_ahead_passes_a_predecessor_whose_records_are_deleted() {
    let (hub, nodes, name) = leader_and_other().await;
    nodes[0].send(&name, &["deleted"]).await;
    nodes[0].empty_topic(&name).await.unwrap();
    let mut after = Some(nodes[0].resolve(&name, &ReadStart::Earliest).await.unwrap());
    nodes[0].switch(&name, Mode::Gossip, None).await;
    hub.until_switched(&nodes).await;
    nodes[0].send_texts(&name, &["kept"]).await;
    let poll = async || {
        let options = broker::MemberOptions {
            after: after.take(),
            ..Default::default()
        };
        let polled = nodes[0]
            .group_poll(group_poll(&name, "one"), options)
            .await
            .unwrap()
            .polled;
        after = Some(polled.cursor);
        texts(&polled.records)
    };
    until(poll, |it| it == &["kept"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_response_starts_at_the_first_record_of_each_partition() {
    let (node, name) = Node::with_topic(Engine::Log, 4).await;
    for (partition, count) in [(0, 5), (1, 1), (3, 9)] {
        node.send_to(&name, partition, &vec!["m"; count])
            .await
            .unwrap();
    }
    node.delete_before(&name, PartitionIndex(3), offset(2))
        .await;
    let start = node
        .poll_until(group_poll(&name, "one"), 4)
        .await
        .polled
        .start();
    assert_eq!(
        [0, 1, 2, 3].map(|it| at(&start, it)),
        [0, 0, 0, 2].map(Some)
    );
}
