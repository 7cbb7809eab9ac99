//! Groups whose members, coordinator and partitions are on different nodes.

use std::time::Duration;

use broker::{GroupDescription, GroupError, GroupPollRequest, ReadStart};
use futures_util::future::join_all;
use model::{NodeId, PartitionIndex, TopicName};
use sorted::SortedMap;
use test_broker::{Retry, eventually, options};
use tokio::time::timeout;
use wire::cursor::Cursor;

use super::{LONG, led_by, spread};
use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub, polls_waiting};
use crate::fixtures::{
    assert_code, assigned, group_poll, lags, offset, subscription, texts, topic,
};
use crate::node::{Engine, Node};

pub(super) fn poll_in(group: &str, topic: &TopicName, consumer: &str) -> GroupPollRequest {
    GroupPollRequest {
        group: group.to_owned(),
        ..group_poll(topic, consumer)
    }
}

/// Creates `__groups`, and so assigns the coordinators, with an empty commit that creates no group.
pub(crate) async fn choose_coordinators(node: &ClusterNode, name: &TopicName) {
    let nothing = Cursor::new(node.topic(name).unwrap().id, []);
    node.commit_for("g", nothing).await;
}

/// Returns the partition of `__groups` that stores the group.
pub(crate) fn partition_of(group: &str) -> PartitionIndex {
    wire::partition_for_key(group.as_bytes(), 32)
}

pub(crate) fn coordinator(hub: &Hub, group: &str) -> NodeId {
    let catalog = hub.catalog();
    let topic = catalog.topic(&topic("__groups")).unwrap();
    let partition = topic.partition(partition_of(group)).unwrap();
    partition.leader.unwrap()
}

/// Returns a group that `node` coordinates.
pub(crate) fn group_at(hub: &Hub, node: NodeId) -> String {
    let mut groups = (0..1_000).map(|number| format!("g{number}"));
    groups.find(|it| coordinator(hub, it) == node).unwrap()
}

pub(super) fn one_group_per_node(hub: &Hub, nodes: &[ClusterNode]) -> Vec<String> {
    nodes.iter().map(|node| group_at(hub, node.id)).collect()
}

async fn describe(node: &ClusterNode, group: &str) -> GroupDescription {
    node.group(group).await.unwrap()
}

/// Two clients with one consumer name both get every message, so the group's description flags the name.
#[tokio::test(start_paused = true)]
async fn every_node_flags_a_consumer_name_that_two_clients_share() {
    let (_hub, nodes, name) = Hub::with_spread_topic(2, 2).await;
    choose_coordinators(&nodes[0], &name).await;
    let names = ["one", "one", "other"];
    let programs = names.iter().zip([0, 1, 1]).map(|(consumer, node)| {
        let poll = GroupPollRequest {
            wait: LONG,
            ..poll_in("g", &name, consumer)
        };
        let broker = nodes[node].broker.clone();
        tokio::spawn(async move {
            while broker.group_poll(poll.clone(), None).await.is_ok() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        })
    });
    let programs: Vec<_> = programs.collect();
    for node in &nodes {
        let retry = Retry::start();
        loop {
            let group = node.group("g").await;
            let members = group.map(|group| group.members).unwrap_or_default();
            let shared = members.iter().filter(|member| member.is_shared);
            let shared: Vec<_> = shared.map(|member| member.consumer.as_deref()).collect();
            if shared == [Some("one")] {
                break;
            }
            assert!(shared.is_empty(), "{shared:?}");
            retry.pause(&members).await;
        }
    }
    programs.iter().for_each(|program| program.abort());
}

#[tokio::test(start_paused = true)]
async fn members_on_all_nodes_share_one_group() {
    let (hub, nodes) = Hub::without_balancer(3).await;
    let name = spread(&nodes, "t", 6).await;
    for partition in 0..6 {
        nodes[0]
            .send_one(&name, partition, &partition.to_string())
            .await;
    }
    choose_coordinators(&nodes[1], &name).await;
    for group in one_group_per_node(&hub, &nodes) {
        let polls = ["a", "b", "c"].map(|consumer| poll_in(&group, &name, consumer));
        let members = nodes.iter().zip(polls);
        let polled = join_all(members.map(|(node, poll)| node.poll_until(poll, 2))).await;
        let mut all = Vec::new();
        for (polled, (node, consumer)) in polled.iter().zip(nodes.iter().zip(["a", "b", "c"])) {
            let expected: Vec<String> = assigned(polled).iter().map(u32::to_string).collect();
            let mut read = texts(&polled.polled.records);
            read.sort_unstable();
            assert_eq!(read, expected);
            all.extend(read);
            let committed = node.try_commit(&group, Some(consumer), polled.polled.cursor.clone());
            committed.await.unwrap();
        }
        all.sort_unstable();
        assert_eq!(all, ["0", "1", "2", "3", "4", "5"]);
        let [one, two, three] = [0, 1, 2].map(|node| describe(&nodes[node], &group));
        let one = one.await;
        assert_eq!((&one, &one), (&two.await, &three.await));
        assert_eq!((one.state, one.members.len()), ("stable", 3));
        let expected = [0, 1, 2, 3, 4, 5].map(|p| (p, 1, Some(0)));
        assert_eq!(lags(&one.commits), expected);
    }
    for node in &nodes {
        let all = node.groups().await.groups;
        let names: Vec<_> = all.iter().map(|group| group.name.clone()).collect();
        let mut expected = one_group_per_node(&hub, &nodes);
        expected.sort_unstable();
        assert_eq!(names, expected);
        assert_eq!(node.monitor().status().groups, 1, "one for each node");
        let topics = Vec::from_iter(node.topics().into_iter().map(|it| it.name));
        assert_eq!(topics, [topic("t")], "internal topics are not listed");
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiting_member_is_woken_from_any_node() {
    let (hub, nodes, name) = Hub::with_coordinators(3, 3).await;
    for (reader, group) in one_group_per_node(&hub, &nodes).into_iter().enumerate() {
        for owner in 0..3 {
            let node = &nodes[(reader + 1) % 3];
            let poll = GroupPollRequest {
                auto_commit: true,
                start: ReadStart::Latest,
                ..poll_in(&group, &name, "one")
            };
            node.poll_until(poll.clone(), 3).await;
            let waiting = node.spawn_group_poll(GroupPollRequest { wait: LONG, ..poll });
            let waiters = || polls_waiting(&nodes);
            eventually("the poll waits on all nodes", || waiters() >= 3).await;
            let partition = led_by(&nodes[0].broker, &name, NodeId(owner))[0];
            let text = format!("{group} {owner}");
            nodes[reader].send_one(&name, partition, &text).await;
            let polled = timeout(LONG, waiting).await.unwrap().unwrap();
            assert_eq!(texts(&polled.polled.records), [text]);
            eventually("no poll waits", || waiters() == 0).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_coordinator_affects_only_its_groups() {
    let (hub, nodes, name) = Hub::with_coordinators(3, 3).await;
    let groups = one_group_per_node(&hub, &nodes);
    for group in &groups {
        let poll = poll_in(group, &name, "one");
        let polled = nodes[0].poll_until(poll.clone(), 3).await;
        let done = GroupPollRequest {
            done: Some(polled.polled.cursor),
            ..poll
        };
        nodes[0].poll_group(done).await;
    }
    hub.cut(NodeId(2), true);
    let gone = &groups[2];
    let refused = nodes[0].group_poll(poll_in(gone, &name, "one"), None).await;
    assert_code!(refused, "coordinator_unavailable");
    assert_code!(nodes[0].group(gone).await, "coordinator_unavailable");
    let refused = nodes[0].reset_group(gone, &name, &ReadStart::Latest).await;
    assert_code!(refused, "coordinator_unavailable");
    let listed = nodes[0].groups().await.groups;
    let listed: Vec<_> = listed.into_iter().map(|group| group.name).collect();
    assert_eq!(listed, groups[..2]);
    // The remaining groups skip the dead node's partition, and its lag is unknown.
    let partition = led_by(&nodes[0].broker, &name, NodeId(0))[0];
    nodes[0].send_one(&name, partition, "a").await;
    for group in &groups[..2] {
        let polled = nodes[0].poll_until(poll_in(group, &name, "one"), 3).await;
        assert_eq!(texts(&polled.polled.records), ["a"]);
        let described = describe(&nodes[1], group).await;
        let lost = led_by(&nodes[0].broker, &name, NodeId(2))[0];
        let lags: SortedMap<_, _> = described
            .commits
            .iter()
            .map(|c| (c.partition.0, c.lag))
            .collect();
        assert_eq!((lags[&partition], lags[&lost]), (Some(1), None));
    }
    hub.cut(NodeId(2), false);
    let polled = nodes[0].poll_until(poll_in(gone, &name, "one"), 3).await;
    assert_eq!(texts(&polled.polled.records), ["a"]);
}

/// Sends invalid requests for a group that has a member. Returns the error codes and messages.
async fn refusals(
    node: &ClusterNode,
    group: &str,
    name: &TopicName,
) -> Vec<(&'static str, String)> {
    let broker = &node.broker;
    let unknown = poll_in(group, &topic("__hark_unknown"), "one");
    let short_session = GroupPollRequest {
        session_timeout: Duration::ZERO,
        ..poll_in(group, name, "one")
    };
    let refusals = [
        broker.delete_group(group).await.err(),
        broker
            .reset_group(group, name, &ReadStart::Latest)
            .await
            .err(),
        broker.group_unsubscribe(group, "unknown").await.err(),
        broker.group_poll(unknown, None).await.err(),
        broker.group_poll(short_session, None).await.err(),
        broker.group(&"x".repeat(100_000)).await.err(),
    ];
    let reported = |refusal: GroupError| (refusal.code().as_str(), refusal.to_string());
    refusals.into_iter().flatten().map(reported).collect()
}

#[tokio::test(start_paused = true)]
async fn group_administration_gives_the_same_results_through_any_node() {
    let (hub, nodes) = Hub::without_balancer(3).await;
    let name = spread(&nodes, "t", 3).await;
    for partition in 0..3 {
        nodes[0].send_one(&name, partition, "a").await;
    }
    choose_coordinators(&nodes[0], &name).await;
    for group in one_group_per_node(&hub, &nodes) {
        let subscribe = subscription(&group, &[&name]);
        let given = nodes[0].group_subscribe(subscribe).await.unwrap();
        let all = (0..3).map(PartitionIndex).collect();
        assert_eq!(given.partitions, [(name.clone(), all)]);
        let expected = refusals(&nodes[0], &group, &name).await;
        let codes: Vec<_> = expected.iter().map(|(code, _)| *code).collect();
        let of_old = [
            "group_not_empty",
            "group_not_empty",
            "not_a_member",
            "unknown_topic",
        ];
        assert_eq!(codes[..4], of_old);
        assert_eq!(
            codes[4..],
            ["invalid_session_timeout", "invalid_group_name"]
        );
        for node in &nodes[1..] {
            assert_eq!(refusals(node, &group, &name).await, expected);
        }

        let [first, second, third] = [0, 1, 2].map(|node: usize| nodes[node].broker.clone());
        second.group_unsubscribe(&group, "one").await.unwrap();
        let to_one = ReadStart::Offset(offset(1));
        let reset = third.reset_group(&group, &name, &to_one).await.unwrap();
        assert!(reset.commits.iter().all(|commit| commit.offset.get() == 1));
        let to_nine = ReadStart::Offset(offset(9));
        let beyond = third.reset_group(&group, &name, &to_nine).await;
        assert_code!(beyond, "offset_out_of_range");
        first.delete_group(&group).await.unwrap();
        let gone = second.group(&group).await.unwrap_err();
        assert_eq!(gone, GroupError::Unknown { group });
    }
}

/// If a leader is unreachable at the first poll, "latest" is resolved for its partition once it responds.
#[tokio::test(start_paused = true)]
async fn latest_is_resolved_once_the_leader_is_reachable() {
    let (hub, nodes, name) = Hub::with_coordinators(2, 2).await;
    let group = &one_group_per_node(&hub, &nodes)[0];
    let partition = led_by(&nodes[0].broker, &name, NodeId(1))[0];
    nodes[0].send_one(&name, partition, "old").await;
    hub.cut(NodeId(1), true);
    let latest = GroupPollRequest {
        start: ReadStart::Latest,
        ..poll_in(group, &name, "one")
    };
    let polled = nodes[0].poll_until(latest.clone(), 2).await;
    assert!(polled.polled.records.is_empty());
    hub.cut(NodeId(1), false);
    let polled = nodes[1].poll_until(latest.clone(), 2).await;
    assert!(polled.polled.records.is_empty());
    nodes[0].send_one(&name, partition, "new").await;
    let polled = nodes[1].poll_until(latest.clone(), 2).await;
    assert_eq!(texts(&polled.polled.records), ["new"]);
}

/// Commits made on a standalone node are visible through every node that joins it later.
#[tokio::test(start_paused = true)]
async fn standalone_groups_survive_joining_a_cluster() {
    let alone = Node::new(Engine::Log).await;
    let name = alone.add_topic("t", 1).await;
    alone.send(&name, &["a"]).await;
    for group in 0..8 {
        let group = format!("g{group}");
        let poll = GroupPollRequest {
            auto_commit: true,
            ..poll_in(&group, &name, "one")
        };
        let polled = alone.poll_group(poll).await;
        assert_eq!(texts(&polled.polled.records), ["a"]);
        alone.group_unsubscribe(&group, "one").await.unwrap();
    }
    let dir = alone.into_dir().await;
    let hub = Hub::new(2);
    (0..2).for_each(|id| hub.register(NodeId(id)));
    let first = hub.open_on_log(NodeId(0), &dir).await;
    let second = hub.start(NodeId(1), options()).await;
    assert_eq!(second.groups().await.groups.len(), 8);
    for group in 0..8 {
        let described = describe(&second, &format!("g{group}")).await;
        assert_eq!(described.commits[0].offset.get(), 1);
    }
    assert_eq!(first.monitor().status().groups, 8);
}
