//! A group that reads a gossip topic, with members on both sides of a network partition.

use std::sync::Arc;

use broker::BrokerOptions;
use catalog::Command;
use model::{Mode, NodeId, Offset, PartitionId, PartitionIndex, TopicId};
use seglog::{Reader as _, Store as _};
use sorted::SortedMap;
use test_broker::{Retry, eventually, until};

use super::*;
use crate::any_node::groups::{coordinator, partition_of};
use crate::cluster::{ClusterNode, until_applied};
use crate::fixtures::{numbered_texts, topic_in_mode};

/// A consumer that commits each response with its next poll.
struct Member<'a> {
    node: &'a ClusterNode,
    polling: GroupPollRequest,
}

impl<'a> Member<'a> {
    fn new(node: &'a ClusterNode, name: &TopicName, consumer: &str) -> Self {
        let polling = GroupPollRequest {
            wait: Duration::from_millis(100),
            session_timeout: Duration::from_secs(1),
            ..group_poll(name, consumer)
        };
        Self { node, polling }
    }

    /// Polls once, tolerating rebalances and an unavailable coordinator.
    async fn read(&mut self, seen: &mut SortedMap<String, u32>) {
        match self.node.group_poll(self.polling.clone(), None).await {
            Ok(polled) => {
                for text in texts(&polled.polled.records) {
                    *seen.entry(text).or_default() += 1;
                }
                self.polling.done = Some(polled.polled.cursor);
            }
            Err(GroupError::NotMember { .. } | GroupError::Rebalanced) => self.polling.done = None,
            Err(GroupError::CoordinatorUnavailable(_)) => {}
            Err(error) => panic!("{error}"),
        }
    }
}

/// Polls with all members until they have seen `count` distinct messages.
async fn read_until(members: &mut [Member<'_>], seen: &mut SortedMap<String, u32>, count: usize) {
    let retry = Retry::start();
    while seen.len() < count {
        retry.pause(seen).await;
        for member in &mut *members {
            member.read(seen).await;
        }
    }
    // One more poll commits the last response.
    for member in members {
        member.read(seen).await;
    }
}

/// Returns the group's offsets from the newest `__progress` record on a node.
fn known_progress(node: &ClusterNode) -> Option<SortedMap<PartitionIndex, Offset>> {
    let logs = (0..5).map(|index| PartitionId {
        topic: TopicId::from_bytes(*b"hark-__progress-"),
        index: PartitionIndex(index),
    });
    let batches = logs.flat_map(|log| {
        let bounds = node.store.bounds(log).ok();
        let read = bounds.and_then(|bounds| node.store.read(log, bounds.start, 1 << 20).ok());
        read.unwrap_or_default()
    });
    let batches = batches.filter(|batch| !batch.header().is_control);
    let last = batches.max_by_key(|batch| batch.header().max_timestamp)?;
    let (_, record) = compress::records(&last).ok()?.next()?.ok()?;
    let value = record.value?;
    let (entries, _) = value.get(1..)?.as_chunks::<32>();
    let entry = |entry: &[u8; 32]| {
        let log = u32::from_be_bytes(*entry[16..].first_chunk()?);
        let offset = u64::from_be_bytes(*entry.last_chunk()?);
        Some((PartitionIndex(log), Offset::new(offset)?))
    };
    entries.iter().map(entry).collect()
}

#[tokio::test(start_paused = true)]
async fn both_sides_of_a_partition_keep_consuming() {
    let (hub, nodes, name) = Hub::with_gossip_topic(5, 5).await;
    let mut members = [(0, "one"), (4, "two")].map(|(at, consumer)| {
        let node: &ClusterNode = &nodes[at];
        Member::new(node, &name, consumer)
    });
    let mut seen = SortedMap::new();
    let send_everywhere = async |round: usize| {
        for (id, node) in nodes.iter().enumerate() {
            node.send_texts(&name, &numbered_texts(id, 10 * round..10 * round + 10))
                .await;
        }
    };
    send_everywhere(0).await;
    read_until(&mut members, &mut seen, 50).await;
    assert!(seen.values().all(|times| *times == 1), "{seen:?}");
    let done = members.iter().flat_map(|member| &member.polling.done);
    let done = done.flat_map(|cursor| cursor.positions().iter().copied());
    let done: SortedMap<_, _> = done.collect();
    eventually("the other side has the group's offsets", || {
        known_progress(&nodes[4]).is_some_and(|known| known == done)
    })
    .await;

    let minority = [3, 4].map(NodeId);
    hub.part(minority);
    minority.iter().for_each(|id| hub.move_to_minority(*id));
    minority.iter().for_each(|id| hub.fence(*id, true));
    send_everywhere(1).await;
    let mut there = SortedMap::new();
    read_until(&mut members[1..], &mut there, 20).await;
    assert!(there.values().all(|times| *times == 1), "{there:?}");
    let mut local = SortedMap::new();
    read_until(&mut members[..1], &mut local, 30).await;
    assert!(local.values().all(|times| *times == 1), "{local:?}");

    hub.part([]);
    minority.iter().for_each(|id| hub.fence(*id, false));
    minority.iter().for_each(|id| hub.return_to_majority(*id));
    send_everywhere(2).await;
    let mut after = SortedMap::new();
    read_until(&mut members, &mut after, 50).await;
    let again: Vec<_> = after
        .keys()
        .filter(|text| there.contains_key(*text))
        .collect();
    assert_eq!(again, Vec::<&String>::new());
    // Records that were uncommitted when a member switched coordinators may be delivered twice.
    assert!(after.values().all(|times| *times <= 2), "{after:?}");

    send_everywhere(3).await;
    let mut last = SortedMap::new();
    read_until(&mut members, &mut last, 50).await;
    assert!(last.values().all(|times| *times == 1), "{last:?}");
}

#[tokio::test(start_paused = true)]
async fn the_first_commits_of_a_cluster_survive_a_restart_without_a_majority() {
    let (hub, mut nodes, name) = Hub::with_gossip_topic(3, 3).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let node = nodes.pop().unwrap();
    hub.part([node.id]);
    hub.move_to_minority(node.id);
    node.send_texts(&name, &["a"]).await;
    let mut members = [Member::new(&node, &name, "one")];
    read_until(&mut members, &mut SortedMap::new(), 1).await;
    // A stop writes the latest progress.
    node.leave().await;

    let node = hub.restart(hub.crash(node), test_broker::options()).await;
    node.send_texts(&name, &["b"]).await;
    let mut seen = SortedMap::new();
    read_until(&mut [Member::new(&node, &name, "one")], &mut seen, 1).await;
    assert_eq!(Vec::from_iter(seen.keys()), ["b"]);
}

/// Lets the group read and commit the message "a", and leave.
async fn finish_one_message(node: &ClusterNode, name: &TopicName) {
    node.send_texts(name, &["a"]).await;
    let mut members = [Member::new(node, name, "one")];
    read_until(&mut members, &mut SortedMap::new(), 1).await;
    until(
        async || node.group("g").await.unwrap(),
        |group| group.members.is_empty(),
    )
    .await;
}

/// Cuts a node off, publishes "b" there, and returns what the group reads up to that message.
async fn read_alone(hub: &Hub, node: &ClusterNode, name: &TopicName) -> Vec<String> {
    // The coordinator shares its progress.
    tokio::time::sleep(Duration::from_secs(10)).await;
    hub.part([node.id]);
    hub.move_to_minority(node.id);

    node.send_texts(name, &["b"]).await;
    let mut members = [Member::new(node, name, "one")];
    let mut seen = SortedMap::new();
    while !seen.contains_key("b") {
        let count = seen.len() + 1;
        read_until(&mut members, &mut seen, count).await;
    }
    seen.into_keys().collect()
}

/// Returns a cluster whose group finished the topic before its change to gossip mode.
async fn finished_before_change() -> (Arc<Hub>, Vec<ClusterNode>, TopicName) {
    let (hub, nodes, name) = Hub::with_topic(3, topic_in_mode("t", Mode::Leader, Some(3))).await;
    finish_one_message(&nodes[0], &name).await;
    nodes[0].switch(&name, Mode::Gossip, None).await;
    hub.until_switched(&nodes).await;
    (hub, nodes, name)
}

#[tokio::test(start_paused = true)]
async fn an_isolated_node_knows_the_commits_from_before_a_change_of_mode() {
    for index in 0..3 {
        let (hub, nodes, name) = finished_before_change().await;
        assert_eq!(read_alone(&hub, &nodes[index], &name).await, ["b"]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_isolated_node_knows_the_commits_from_before_it_joined_a_single_node() {
    let (hub, nodes, name) = Hub::with_gossip_topic(1, 1).await;
    finish_one_message(&nodes[0], &name).await;

    hub.register(NodeId(1));
    let second = hub.start(NodeId(1), test_broker::options()).await;
    // Reading gives the node a replica.
    second.read_all(&name).await;
    assert_eq!(read_alone(&hub, &second, &name).await, ["b"]);
}

#[tokio::test(start_paused = true)]
async fn shared_commits_follow_a_reset_after_the_topic_has_left_gossip_mode() {
    let (hub, nodes, name) = finished_before_change().await;
    // The coordinator shares its progress.
    tokio::time::sleep(Duration::from_secs(10)).await;
    nodes[0].switch(&name, Mode::Leader, None).await;
    hub.until_switched(&nodes).await;

    let reset = nodes[0].reset_group("g", &name, &ReadStart::Earliest);
    reset.await.unwrap();
    let mut seen = SortedMap::new();
    read_until(&mut [Member::new(&nodes[0], &name, "one")], &mut seen, 1).await;
    assert_eq!(Vec::from_iter(seen.keys()), ["a"]);

    nodes[0].switch(&name, Mode::Gossip, None).await;
    hub.until_switched(&nodes).await;
    assert_eq!(read_alone(&hub, &nodes[2], &name).await, ["b"]);
}

#[tokio::test(start_paused = true)]
async fn a_reset_on_the_last_node_of_a_cluster_survives_a_restart() {
    let (hub, mut nodes, name) = Hub::with_gossip_topic(2, 2).await;
    finish_one_message(&nodes[0], &name).await;
    hub.set_down(NodeId(1), true);
    let remove = Command::RemoveNode {
        id: NodeId(1),
        lose_partitions: true,
    };
    hub.agree(&remove).unwrap();

    let node = nodes.swap_remove(0);
    let reset = async || node.reset_group("g", &name, &ReadStart::Earliest).await;
    until(reset, Result::is_ok).await.unwrap();
    let node = hub.restart(hub.crash(node), test_broker::options()).await;
    let mut seen = SortedMap::new();
    read_until(&mut [Member::new(&node, &name, "one")], &mut seen, 1).await;
    assert_eq!(Vec::from_iter(seen.keys()), ["a"]);
}

#[tokio::test(start_paused = true)]
async fn a_rewind_that_waits_for_a_paused_node_delays_no_other_group() {
    let (hub, nodes, name) = Hub::with_gossip_topic(4, 4).await;
    finish_one_message(&nodes[0], &name).await;
    let node = &nodes[usize::from(coordinator(&hub, "g").0)];
    let end = node.poll_from(&name, ReadStart::Earliest).await.cursor;

    // Both groups are in one partition of `__groups`. The paused node has no replica of it, so it delays no commit.
    let mut names = (0..).map(|number| format!("other-{number}"));
    let other = names.find(|it| partition_of(it) == partition_of("g"));
    let other = other.unwrap();
    let catalog = hub.catalog();
    let groups = catalog.topic(&topic("__groups")).unwrap();
    let replicas = &groups.partition(partition_of("g")).unwrap().replicas;
    let outsider = nodes.iter().find(|it| !replicas.contains(&it.id));
    hub.pause(outsider.unwrap().id);

    let started = Instant::now();
    let rewind = async {
        let reset = node.reset_group("g", &name, &ReadStart::Earliest);
        reset.await.unwrap();
        started.elapsed()
    };
    // Commits all the time during which the rewind may be waiting.
    let slowest_commit = async {
        let mut slowest = Duration::ZERO;
        for _ in 0..50 {
            let started = Instant::now();
            node.commit_for(&other, end.clone()).await;
            slowest = slowest.max(started.elapsed());
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        slowest
    };

    let (rewind, commit) = tokio::join!(biased; rewind, slowest_commit);
    assert!(rewind >= Duration::from_secs(2), "{rewind:?}");
    assert!(commit < Duration::from_millis(500), "{commit:?}");
}

/// Lets the last node read one message as the group `g` while it is cut off, and then heals the network.
async fn begin_while_cut_off(hub: &Hub, nodes: &[ClusterNode], name: &TopicName) {
    tokio::time::sleep(Duration::from_secs(1)).await;
    let alone = nodes.last().unwrap();
    hub.part([alone.id]);
    hub.move_to_minority(alone.id);
    alone.send_texts(name, &["a"]).await;
    let mut members = [Member::new(alone, name, "one")];
    read_until(&mut members, &mut SortedMap::new(), 1).await;

    hub.part([]);
    hub.return_to_majority(alone.id);
}

#[tokio::test(start_paused = true)]
async fn a_group_that_began_while_cut_off_can_be_listed_and_deleted() {
    let (hub, nodes, name) = Hub::with_gossip_topic(3, 3).await;
    begin_while_cut_off(&hub, &nodes, &name).await;

    let described = until(async || nodes[0].group("g").await, Result::is_ok).await;
    assert_eq!(described.unwrap().commits.len(), 1);
    assert_eq!(nodes[0].groups().await.groups.len(), 1);

    nodes[0].delete_group("g").await.unwrap();
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(nodes[0].groups().await.groups.len(), 0);
}

#[tokio::test(start_paused = true)]
async fn an_adopted_group_stays_expired() {
    let retention = Duration::from_secs(60);
    let options = BrokerOptions {
        commit_retention: retention,
        ..test_broker::options()
    };
    let (hub, nodes) = Hub::with_options(3, options).await;
    let new = topic_in_mode("news", Mode::Gossip, Some(3));
    let name = nodes[0].create(new).await.name;
    until_applied(&nodes).await;
    begin_while_cut_off(&hub, &nodes, &name).await;
    until(async || nodes[0].group("g").await, Result::is_ok)
        .await
        .unwrap();

    tokio::time::sleep(retention + Duration::from_secs(10)).await;
    assert_eq!(nodes[0].groups().await.groups.len(), 0);
}
