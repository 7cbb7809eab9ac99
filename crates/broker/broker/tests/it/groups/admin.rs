//! Describing, resetting and deleting groups.

use broker::{GroupError, ReadStart};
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
    let mut some = poll(&name, ReadStart::Earliest);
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
        .reset_group("g", &name, &ReadStart::Earliest)
        .await
        .unwrap_err();
    assert_eq!(reset, GroupError::NotEmpty);

    node.group_unsubscribe("g", "one").await.unwrap();
    node.commit_for("g", cursor).await;
    let group = node.group("g").await.unwrap();
    assert_eq!((group.state, group.commits.len()), ("empty", 2));
    let earliest = node
        .reset_group("g", &name, &ReadStart::Earliest)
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

#[tokio::test(start_paused = true)]
async fn one_partition_is_reset_after_a_preview_also_into_a_predecessor() {
    let (node, name) = Node::with_topic(Engine::Log, 2).await;
    for partitions in [3, 2] {
        for partition in 0..2 {
            node.send_to(&name, partition, &["x"; 5]).await.unwrap();
        }
        node.switch(&name, model::Mode::Leader, Some(partitions))
            .await;
    }
    for partition in 0..2 {
        node.send_to(&name, partition, &["x"; 5]).await.unwrap();
    }
    node.commit_for("g", node.resolve(&name, &ReadStart::Latest).await.unwrap())
        .await;
    let lags = |group: broker::GroupDescription| {
        Vec::from_iter(group.commits.iter().take(2).map(|it| it.lag.unwrap()))
    };
    let reset = |partition, offset, is_dry_run| {
        node.reset_group_with(broker::GroupReset {
            partition: Some(PartitionIndex(partition)),
            is_dry_run,
            ..broker::GroupReset::new("g", &name, ReadStart::Offset(Offset::new(offset).unwrap()))
        })
    };
    assert_eq!(lags(reset(1, 3, true).await.unwrap()), [0, 12]);
    assert_eq!(lags(node.group("g").await.unwrap()), [0, 0]);
    assert_eq!(lags(reset(1, 3, false).await.unwrap()), [0, 12]);
    assert_eq!(lags(reset(0, 14, false).await.unwrap()), [1, 12]);
    crate::fixtures::assert_code!(reset(3, 0, false).await, "unknown_partition");
}

#[tokio::test(start_paused = true)]
async fn a_flood_of_groups_is_refused_while_existing_ones_continue() {
    let mut options = test_broker::options();
    options.memory.groups = 64 << 10;
    let node = Node::new(Engine::Log)
        .await
        .reopen_at(Engine::Log, options.clone(), 1_000_000)
        .await;
    let name = node.add_topic("t", 1).await;
    node.send(&name, &["a"]).await;
    let cursor = node.poll_from(&name, ReadStart::Earliest).await.cursor;
    node.commit_for("g", cursor.clone()).await;
    let mut refusals = Vec::new();
    for number in 0..500 {
        refusals.extend(
            node.try_commit(&format!("g{number}"), None, cursor.clone())
                .await
                .err(),
        );
    }
    assert!((450..480).contains(&refusals.len()), "{}", refusals.len());
    crate::fixtures::assert_mentions(&refusals[0], "memory for the commits and members");

    let node = node.reopen_at(Engine::Log, options, 2_000_000).await;
    assert_eq!(node.groups().await.groups.len(), 501 - refusals.len());
    node.group_subscribe(subscription("g", &[&name]))
        .await
        .unwrap();
    assert!(node.try_commit("new", None, cursor.clone()).await.is_err());
    for number in 0..3 {
        node.delete_group(&format!("g{number}")).await.unwrap();
    }
    node.commit_for("new", cursor).await;
}
