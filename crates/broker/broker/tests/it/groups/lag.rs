//! The lag in a group's description.

use broker::{Acks, GroupCommit, GroupPoll};
use model::Mode;
use test_broker::until;

use super::{group_poll, poll, poll_until};
use crate::cluster::Hub;
use crate::node::{Engine, Node, on_both_engines, topic};

on_both_engines!(lag_without_a_commit_counts_from_the_log_start);

fn lags(commits: &[GroupCommit]) -> Vec<(u32, u64, Option<u64>)> {
    let lag = |it: &GroupCommit| (it.partition.0, it.offset.get(), it.lag);
    commits.iter().map(lag).collect()
}

async fn lag_without_a_commit_counts_from_the_log_start(engine: Engine) {
    let node = Node::new(engine).await;
    let name = node.topic("t", 2).await;
    node.send_to(&name, 0, &["a", "b", "c"]).await.unwrap();
    let polled = poll(&node, group_poll(&name, "one")).await;
    let group = node.broker.group("g").await.unwrap();
    assert_eq!((lags(&group.commits), group.committed), (vec![], None));
    assert_eq!(lags(&group.uncommitted), [(0, 0, Some(3))]);
    assert_eq!(group.uncommitted[0].end.map(|end| end.get()), Some(3));
    assert!(group.members[0].heard.is_some());
    let listed = node.broker.groups().await.groups;
    assert_eq!(listed[0].uncommitted, group.uncommitted);

    let next = GroupPoll {
        done: Some(polled.polled.cursor),
        ..group_poll(&name, "one")
    };
    poll(&node, next).await;
    node.send_to(&name, 0, &["d"]).await.unwrap();
    node.send_to(&name, 1, &["e", "f"]).await.unwrap();
    let group = node.broker.group("g").await.unwrap();
    assert_eq!(lags(&group.commits), [(0, 3, Some(1)), (1, 0, Some(2))]);
    assert_eq!(lags(&group.uncommitted), []);
    assert!(group.committed.is_some());
}

/// The lag includes the records published after a mode change.
#[tokio::test(start_paused = true)]
async fn the_lag_spans_a_mode_change() {
    let (_hub, nodes) = Hub::of(2).await;
    let broker = &nodes[1].broker;
    let name = topic("t");
    let send = async |text: &str| {
        let publish = broker::Publish::new(&name, vec![crate::node::record(text)]);
        broker.publish(publish, Acks::Usual).await.unwrap();
    };
    let lag = async || {
        let group = broker.group("g").await.unwrap();
        let all = group.commits.iter().chain(&group.uncommitted);
        all.map(|it| it.lag).sum::<Option<u64>>()
    };
    send("one").await;
    let partitions = broker.topic(&name).unwrap().partitions.len();
    let polled = poll_until(broker, group_poll(&name, "one"), partitions).await;
    assert_eq!(lag().await, Some(1));
    broker.switch_mode(&name, Mode::Gossip, None).await.unwrap();
    send("two").await;
    // The coordinator may be on the other node, which gets the change and the record later.
    until(&lag, |it| *it == Some(2)).await;
    let done = GroupPoll {
        done: Some(polled.polled.cursor),
        ..group_poll(&name, "one")
    };
    broker.group_poll(done, None).await.unwrap();
    assert_eq!(lag().await, Some(1));
}
