//! Describing, resetting and deleting groups.

use std::time::Duration;

use broker::{GroupError, GroupSubscribe, Start};
use model::{Offset, PartitionIndex};

use super::{commit, group_poll, poll};
use crate::node::{Engine, Node, on_both_engines};

on_both_engines!(
    groups_are_described_reset_and_deleted,
    deleted_messages_do_not_count_as_lag
);

async fn deleted_messages_do_not_count_as_lag(engine: Engine) {
    let node = Node::new(engine).await;
    let name = node.topic("t", 2).await;
    for partition in [0, 1] {
        let texts = ["a", "b", "c", "d", "e"];
        node.send_to(&name, partition, &texts).await.unwrap();
    }
    let mut some = crate::node::poll(&name, Start::Earliest);
    some.max_records = 1;
    let cursor = node.broker.poll(some).await.unwrap().cursor;
    commit(&node, None, cursor).await.unwrap();
    for (deleted, left) in [(0, 9), (3, 4), (5, 0)] {
        for partition in [0, 1].map(PartitionIndex) {
            let before = Offset::new(deleted).unwrap();
            let deleted = node.broker.delete_records(&name, partition, before);
            deleted.await.unwrap();
        }
        let group = node.broker.group("g").await.unwrap();
        let positions = group.commits.iter().chain(&group.uncommitted);
        let lag: u64 = positions.filter_map(|position| position.lag).sum();
        assert_eq!(lag, left, "{deleted} deleted of each");
    }
}

async fn groups_are_described_reset_and_deleted(engine: Engine) {
    let node = Node::new(engine).await;
    let name = node.topic("t", 2).await;
    node.send(&name, &["a", "b", "c"]).await;
    assert_eq!(node.broker.groups().await.groups, []);
    assert_eq!(
        node.broker.group("g").await.unwrap_err(),
        GroupError::Unknown {
            group: "g".to_owned()
        }
    );
    let subscribe = GroupSubscribe {
        group: "g".to_owned(),
        consumer: "one".to_owned(),
        topics: vec![name.clone(), crate::node::topic("later")],
        session_timeout: Duration::from_secs(10),
    };
    let assignment = node.broker.group_subscribe(subscribe).await.unwrap();
    assert_eq!(
        assignment.partitions,
        [(name.clone(), vec![PartitionIndex(0), PartitionIndex(1)])]
    );
    let polled = poll(&node, group_poll(&name, "one")).await;
    let cursor = polled.polled.cursor;
    let outside = commit(&node, None, cursor.clone()).await.unwrap_err();
    assert_eq!(outside, GroupError::NotEmpty);
    assert_eq!(
        node.broker.delete_group("g").await.unwrap_err(),
        GroupError::NotEmpty
    );
    let reset = node
        .broker
        .reset_group("g", &name, &Start::Earliest)
        .await
        .unwrap_err();
    assert_eq!(reset, GroupError::NotEmpty);

    node.broker.group_unsubscribe("g", "one").await.unwrap();
    commit(&node, None, cursor).await.unwrap();
    let group = node.broker.group("g").await.unwrap();
    assert_eq!((group.state, group.commits.len()), ("empty", 2));
    let earliest = node
        .broker
        .reset_group("g", &name, &Start::Earliest)
        .await
        .unwrap();
    assert_eq!(earliest.commits[0].lag, Some(3));
    node.broker.delete_topic(&name).await.unwrap();
    let none = node
        .broker
        .group("g")
        .await
        .map(|group| group.commits.len())
        .unwrap_or(0);
    assert_eq!(none, 0);
    let _ = node.broker.delete_group("g").await;
    assert_eq!(node.broker.groups().await.groups, []);
}
