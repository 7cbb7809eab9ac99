//! Describing, resetting and deleting groups.

use broker::{GroupError, Start};
use model::{Offset, PartitionIndex};

use crate::calls::Calls as _;
use crate::fixtures::{group_poll, poll, subscription, topic};
use crate::node::{Engine, Node, on_both_engines};

on_both_engines!(
    groups_are_described_reset_and_deleted,
    deleted_messages_do_not_count_as_lag
);

async fn deleted_messages_do_not_count_as_lag(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 2).await;
    for partition in [0, 1] {
        let texts = ["a", "b", "c", "d", "e"];
        node.send_to(&name, partition, &texts).await.unwrap();
    }
    let mut some = poll(&name, Start::Earliest);
    some.max_records = 1;
    let cursor = node.poll(some).await.unwrap().cursor;
    node.commit_for("g", cursor).await;
    for (deleted, left) in [(0, 9), (3, 4), (5, 0)] {
        for partition in [0, 1].map(PartitionIndex) {
            let before = Offset::new(deleted).unwrap();
            node.delete_before(&name, partition, before).await;
        }
        let group = node.group("g").await.unwrap();
        let positions = group.commits.iter().chain(&group.uncommitted);
        let lag: u64 = positions.filter_map(|position| position.lag).sum();
        assert_eq!(lag, left, "{deleted} deleted of each");
    }
}

async fn groups_are_described_reset_and_deleted(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 2).await;
    node.send(&name, &["a", "b", "c"]).await;
    assert_eq!(node.groups().await.groups, []);
    let unknown = GroupError::Unknown { group: "g".into() };
    assert_eq!(node.group("g").await.unwrap_err(), unknown);
    let subscribe = subscription("g", &[&name, &topic("later")]);
    let assignment = node.group_subscribe(subscribe).await.unwrap();
    assert_eq!(
        assignment.partitions,
        [(name.clone(), vec![PartitionIndex(0), PartitionIndex(1)])]
    );
    let polled = node.poll_group(group_poll(&name, "one")).await;
    let cursor = polled.polled.cursor;
    let outside = node
        .try_commit("g", None, cursor.clone())
        .await
        .unwrap_err();
    assert_eq!(outside, GroupError::NotEmpty);
    let refused = node.delete_group("g").await;
    assert_eq!(refused.unwrap_err(), GroupError::NotEmpty);
    let reset = node
        .reset_group("g", &name, &Start::Earliest)
        .await
        .unwrap_err();
    assert_eq!(reset, GroupError::NotEmpty);

    node.group_unsubscribe("g", "one").await.unwrap();
    node.commit_for("g", cursor).await;
    let group = node.group("g").await.unwrap();
    assert_eq!((group.state, group.commits.len()), ("empty", 2));
    let earliest = node
        .reset_group("g", &name, &Start::Earliest)
        .await
        .unwrap();
    assert_eq!(earliest.commits[0].lag, Some(3));
    node.delete_topic(&name).await.unwrap();
    let none = node
        .group("g")
        .await
        .map(|group| group.commits.len())
        .unwrap_or(0);
    assert_eq!(none, 0);
    let _ = node.delete_group("g").await;
    assert_eq!(node.groups().await.groups, []);
}
