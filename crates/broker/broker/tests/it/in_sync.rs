//! A node is in sync only if another node may fail, and readers get a gap for gossip messages that are lost anyway.

use std::sync::Arc;
use std::time::Duration;

use broker::{
    Acks, GapReason, NodeChange, NodeState, Publish, ReadStart, ReplicationChanges, SyncObstacle,
    TopicHealth,
};
use catalog::{Command, Registration};
use model::{Mode, NodeId, PartitionIndex, Site, StorageId, Timestamp, TopicName};
use seglog::{Health, Store as _};
use test_broker::{options, until};
use tokio::time::{Instant, sleep};

use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub, until_applied};
use crate::fixtures::{
    after, assert_mentions, gap, peek, publish_of, replicated_topic, texts, three_replicas,
    topic_in_mode,
};
use crate::ids::{send, with_id};

const BYTES_PER_SECOND: usize = 100_000;
const MESSAGES: usize = 200;
/// All messages take twenty seconds on the slow link.
const MESSAGE_BYTES: usize = 10_000;
const BEHIND_IN_ONE: Result<(), SyncObstacle> = Err(SyncObstacle::Behind(1));

/// Hubs with the gossip topic `news`.
struct Hubs {
    hub: Arc<Hub>,
    nodes: Vec<ClusterNode>,
    name: TopicName,
}

impl Hubs {
    async fn new(count: u16, replicas: u16) -> Self {
        let (hub, nodes, name) = Hub::with_gossip_topic(count, replicas).await;
        Self { hub, nodes, name }
    }

    /// Returns the assigned replicas, and then the other nodes.
    fn by_role(&self) -> Vec<usize> {
        let mut ids = self.nodes[0].subscribers().remove(0).homes;
        let all = self.nodes.iter().map(|it| it.id);
        ids.extend(Vec::from_iter(all.filter(|id| !ids.contains(id))));
        ids.iter().map(|id| usize::from(id.0)).collect()
    }

    async fn fill(&self, node: usize) {
        for _ in 0..MESSAGES {
            let publish = publish_of(&self.name, &["x".repeat(MESSAGE_BYTES)]);
            self.nodes[node].publish(publish, Acks::All).await.unwrap();
        }
    }

    fn set_down(&self, node: usize, is_down: bool) {
        self.hub.set_down(self.nodes[node].id, is_down);
    }

    fn throttle(&self, node: usize) {
        self.hub.throttle(self.nodes[node].id, BYTES_PER_SECOND);
    }

    async fn replace_disk(&mut self, node: usize) {
        let id = self.nodes[node].id;
        drop(self.hub.crash(self.nodes.remove(node)));
        self.hub.fence(id, true);
        let before = Arc::clone(self.hub.catalog().node(id).unwrap());
        let forget = Command::ForgetDisk {
            id,
            incarnation: before.incarnation,
            lose_partitions: false,
        };
        self.hub.agree(&forget).unwrap();

        let identity = [node as u8 + 100; 16];
        let registration = Registration {
            id: Some(id),
            site: Site::EVERYWHERE,
            storage: StorageId::from_bytes(identity),
            boot: catalog::new_boot_id(identity, catalog::Encryption::Off),
            known_boots: Vec::new(),
            addresses: before.addresses.clone(),
            rack: None,
            holder_is_alive: false,
            at: Timestamp::default(),
        };
        self.hub.agree(&Command::Register(registration)).unwrap();
        self.nodes.insert(node, self.hub.start(id, options()).await);
    }

    /// Counts the messages on a node's disk, in all topics.
    fn stored(&self, node: usize) -> usize {
        let store = &self.nodes[node].store;
        let logs = store.partitions().into_iter();
        let sizes = logs.map(|log| store.size(log).unwrap() as usize);
        sizes.map(|bytes| bytes / MESSAGE_BYTES).sum()
    }

    async fn until_in_sync(&self, node: usize) {
        let began = Instant::now();
        while let Err(obstacle) = self.nodes[node].check_in_sync().await {
            assert!(began.elapsed() < Duration::from_secs(120), "{obstacle}");
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Checks that a node lacks messages now, and that neither it nor `observer` calls it in sync until it has them.
    async fn check_catches_up(&self, node: usize, observer: usize) {
        let lacking = || self.nodes[observer].monitor().status().partitions.lacking;
        assert!(self.stored(node) < MESSAGES);
        let in_sync = async {
            self.until_in_sync(node).await;
            assert!(self.stored(node) >= MESSAGES, "{}", self.stored(node));
        };
        let health = async {
            while self.stored(node) < MESSAGES {
                assert_eq!(lacking(), 1, "{}", self.stored(node));
                sleep(Duration::from_millis(100)).await;
            }
        };
        tokio::join!(in_sync, health);

        until(async || lacking(), |count| *count == 0).await;
        let described = self.nodes[observer].topic_detailed(&self.name).await;
        assert_eq!(described.unwrap().health, Some(TopicHealth::Ok));
    }
}

#[tokio::test(start_paused = true)]
async fn disks_that_are_replaced_in_turn_lose_nothing() {
    let mut it = Hubs::new(3, 3).await;
    it.fill(1).await;
    for node in [2, 0, 1] {
        it.throttle(node);
        it.replace_disk(node).await;
        it.check_catches_up(node, (node + 1) % 3).await;
    }
    let polled = it.nodes[0].peek(&it.name, ReadStart::Earliest).await;
    assert_eq!(polled.unwrap().gaps, []);
    assert_eq!(it.nodes[0].read_all(&it.name).await.len(), MESSAGES);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_returns_is_behind_from_the_first_moment() {
    let it = Hubs::new(4, 3).await;
    let [writer, returning, _, outsider] = it.by_role()[..] else {
        panic!()
    };
    it.until_in_sync(returning).await;
    it.set_down(returning, true);
    it.fill(writer).await;
    sleep(Duration::from_secs(1)).await;
    it.throttle(returning);
    it.set_down(returning, false);

    let described = it.nodes[writer].topic_detailed(&it.name).await.unwrap();
    let isr = &described.partitions[0].isr;
    assert!(!isr.contains(&it.nodes[returning].id), "{isr:?}");
    it.check_catches_up(returning, outsider).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_assignment_is_behind_from_the_first_moment() {
    for is_drain in [false, true] {
        let it = Hubs::new(3, 2).await;
        let [kept, other, new] = it.by_role()[..] else {
            panic!()
        };
        it.fill(kept).await;
        it.until_in_sync(new).await;
        it.throttle(new);
        if is_drain {
            let drain = NodeChange::State(NodeState::Draining);
            let drained = it.nodes[kept].change_node(it.nodes[other].id, drain);
            drained.await.unwrap();
        } else {
            let three = ReplicationChanges {
                copies: Some(Some(3)),
                in_sync_min: None,
            };
            let changed = it.nodes[kept].configure_copies(&it.name, three);
            changed.await.unwrap();
        }
        it.check_catches_up(new, kept).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_predecessor_must_be_in_sync_too() {
    let mut it = Hubs::new(3, 3).await;
    it.fill(0).await;
    it.nodes[0].switch(&it.name, Mode::Leader, Some(1)).await;
    it.hub.until_switched(&it.nodes).await;
    it.throttle(2);
    it.replace_disk(2).await;
    it.check_catches_up(2, 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_topic_is_healthy_at_once() {
    let it = Hubs::new(3, 3).await;
    let other = topic_in_mode("other", Mode::Gossip, Some(3));
    let other = it.nodes[0].create(other).await.name;
    for name in [&it.name, &other] {
        let described = it.nodes[0].topic_detailed(name).await.unwrap();
        assert_eq!(described.health, Some(TopicHealth::Ok));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_gets_in_sync_under_steady_publishing() {
    let mut it = Hubs::new(3, 3).await;
    it.fill(2).await;
    it.throttle(2);
    it.replace_disk(2).await;
    let publish = async |node: usize| {
        loop {
            it.nodes[node]
                .send_texts(&it.name, &["x".repeat(200)])
                .await;
            sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::select! {
        () = it.until_in_sync(2) => {}
        _ = async { tokio::join!(publish(0), publish(2)) } => {}
    }
    // The publishes on the new disk have not cut off its earlier messages.
    assert!(it.stored(2) >= MESSAGES);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_cannot_know_what_it_lacks_is_not_in_sync() {
    let mut it = Hubs::new(3, 2).await;
    let [first, second, outsider] = it.by_role()[..] else {
        panic!()
    };
    it.nodes[first].send_texts(&it.name, &["a"]).await;
    it.set_down(first, true);
    it.replace_disk(second).await;
    let down = SyncObstacle::ReplicasDown(it.nodes[first].id);
    assert_eq!(it.nodes[second].check_in_sync().await, Err(down));

    it.set_down(first, false);
    it.until_in_sync(second).await;
    // Even a node that does not store the topic may have written to it.
    it.hub.mute(it.nodes[outsider].id);
    let silent = SyncObstacle::Silent(it.nodes[outsider].id);
    assert_eq!(it.nodes[second].check_in_sync().await, Err(silent));
}

#[tokio::test(start_paused = true)]
async fn one_live_replica_suffices_unless_it_knows_of_more() {
    for is_complete in [true, false] {
        let mut it = Hubs::new(3, 3).await;
        if !is_complete {
            it.nodes[1].store.set_health(Health::Full);
        }
        let publish = publish_of(&it.name, &["a"]);
        it.nodes[0].publish(publish, Acks::Leader).await.unwrap();
        sleep(Duration::from_secs(1)).await;
        it.set_down(0, true);
        it.replace_disk(2).await;
        sleep(Duration::from_secs(5)).await;
        let checked = it.nodes[2].check_in_sync().await;
        assert_eq!(checked.is_ok(), is_complete, "{checked:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_falls_behind_without_any_probe() {
    let it = Hubs::new(3, 3).await;
    it.nodes[0].send_texts(&it.name, &["a"]).await;
    it.until_in_sync(2).await;
    it.nodes[2].store.set_health(Health::Full);
    let publish = publish_of(&it.name, &["b"]);
    it.nodes[0].publish(publish, Acks::Leader).await.unwrap();
    let lacking = async || it.nodes[0].monitor().status().partitions.lacking;
    until(lacking, |count| *count == 1).await;
    assert_eq!(it.nodes[2].check_in_sync().await, BEHIND_IN_ONE);

    it.nodes[2].store.set_health(Health::Ok);
    until(lacking, |count| *count == 0).await;
}

#[tokio::test(start_paused = true)]
async fn records_that_are_deleted_during_the_copy_are_not_awaited() {
    let mut it = Hubs::new(3, 3).await;
    it.fill(0).await;
    it.throttle(2);
    it.replace_disk(2).await;
    assert!(it.nodes[2].check_in_sync().await.is_err());
    it.nodes[0].empty_topic(&it.name).await.unwrap();
    it.until_in_sync(2).await;
    assert!(it.stored(2) < MESSAGES);
}

#[tokio::test(start_paused = true)]
async fn a_replaced_writer_takes_its_log_back_although_it_is_not_assigned() {
    let mut it = Hubs::new(3, 1).await;
    let writer = it.by_role()[1];
    it.fill(writer).await;
    it.throttle(writer);
    it.replace_disk(writer).await;
    it.until_in_sync(writer).await;
    assert!(it.stored(writer) >= MESSAGES);
}

#[tokio::test(start_paused = true)]
async fn the_log_of_an_absent_edge_node_counts() {
    let mut it = Hubs::new(3, 3).await;
    it.hub.register_edge(NodeId(3));
    it.nodes.push(it.hub.start(NodeId(3), options()).await);
    it.fill(3).await;
    until(async || it.stored(0), |count| *count >= MESSAGES).await;
    it.hub.cut(NodeId(3), true);
    it.throttle(2);
    it.replace_disk(2).await;
    it.check_catches_up(2, 0).await;
    assert_eq!(it.nodes[3].check_in_sync().await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_hub_of_an_earlier_release_is_compared_topic_by_topic() {
    let (hub, mut nodes) = Hub::with_options(2, three_replicas()).await;
    let new = topic_in_mode("news", Mode::Gossip, None);
    let name = nodes[0].create(new).await.name;
    hub.register_older(NodeId(2));
    nodes.push(hub.start(NodeId(2), three_replicas()).await);
    let it = Hubs { hub, nodes, name };

    it.set_down(0, true);
    it.set_down(1, true);
    it.fill(2).await;
    sleep(Duration::from_secs(1)).await;
    it.throttle(0);
    it.set_down(0, false);
    it.until_in_sync(0).await;
    assert!(it.stored(0) >= MESSAGES);
}

#[tokio::test(start_paused = true)]
async fn a_cluster_of_one_is_in_sync() {
    let it = Hubs::new(1, 1).await;
    it.nodes[0].send_texts(&it.name, &["a"]).await;
    assert_eq!(it.nodes[0].check_in_sync().await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_follower_outside_the_isr_is_behind_whatever_its_catalog_and_its_leader() {
    let (hub, nodes) = Hub::of(3).await;
    let topic = nodes[0].create(replicated_topic("t", 1, 2)).await;
    until_applied(&nodes).await;
    let [leader, follower] = topic.partitions[0].replicas[..] else {
        panic!()
    };
    let node = &nodes[usize::from(follower.0)];
    assert_eq!(node.check_in_sync().await, Ok(()));

    hub.set_stale(follower, true);
    hub.fence(follower, true);
    hub.set_down(leader, true);
    hub.fence(follower, false);
    assert_eq!(node.check_in_sync().await, BEHIND_IN_ONE);
}

#[tokio::test(start_paused = true)]
async fn a_check_of_many_idle_topics_takes_few_calls() {
    const TOPICS: usize = 300;
    let it = Hubs::new(3, 3).await;
    for number in 0..TOPICS {
        let new = topic_in_mode(&format!("idle-{number}"), Mode::Gossip, Some(3));
        it.nodes[0].create(new).await;
    }
    until_applied(&it.nodes).await;
    // Gossip announces idle topics in bursts, which are ten seconds apart by then.
    sleep(Duration::from_secs(35)).await;
    let mut fewest = usize::MAX;
    for _ in 0..5 {
        let before = it.hub.calls();
        assert_eq!(it.nodes[0].check_in_sync().await, Ok(()));
        fewest = fewest.min(it.hub.calls() - before);
        sleep(Duration::from_secs(1)).await;
    }
    assert!((1..TOPICS / 20).contains(&fewest), "{fewest}");
}

#[tokio::test(start_paused = true)]
async fn readers_get_a_gap_for_messages_that_no_disk_has_any_more() {
    let mut it = Hubs::new(2, 2).await;
    it.nodes[0].send_texts(&it.name, &["kept"]).await;
    it.until_in_sync(1).await;
    it.nodes[1].store.set_health(Health::Full);
    let publish = publish_of(&it.name, &["lost", "lost too"]);
    it.nodes[0].publish(publish, Acks::Leader).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    let has_read_all = after(&it.nodes[0].poll_from(&it.name, ReadStart::Earliest).await);

    it.replace_disk(0).await;
    it.nodes[1].store.set_health(Health::Ok);
    it.until_in_sync(0).await;
    it.until_in_sync(1).await;
    let expected = [gap(PartitionIndex(0), 1..3, GapReason::Damaged)];
    for node in &it.nodes {
        let polled = node.peek(&it.name, ReadStart::Earliest).await.unwrap();
        assert_eq!(texts(&polled.records), ["kept"]);
        assert_eq!(polled.gaps, expected);

        // Stored batches end before a gap, which the next read reports.
        let first = node.batches(peek(&it.name, ReadStart::Earliest)).await;
        let next = ReadStart::Cursor(first.unwrap().cursor);
        let second = node.batches(peek(&it.name, next)).await.unwrap();
        assert_eq!(second.gaps, expected);
    }

    it.nodes[0].send_texts(&it.name, &["new"]).await;
    let polled = it.nodes[0].peek(&it.name, has_read_all).await.unwrap();
    assert_eq!(texts(&polled.records), ["new"]);
    assert_eq!(polled.gaps, []);
}

#[tokio::test(start_paused = true)]
async fn readers_get_a_gap_for_the_log_of_the_only_replica() {
    let mut it = Hubs::new(2, 1).await;
    let only = it.by_role()[0];
    it.nodes[only].send_texts(&it.name, &["lost"]).await;
    it.replace_disk(only).await;
    it.until_in_sync(only).await;
    let new = it.nodes[only].send_texts(&it.name, &["new"]).await;

    let polled = it.nodes[only].peek(&it.name, ReadStart::Earliest).await;
    let polled = polled.unwrap();
    let missing = 0..new[0].offset.get() - 1;
    assert_eq!(
        polled.gaps,
        [gap(new[0].partition, missing, GapReason::Damaged)]
    );
    assert_eq!(texts(&polled.records), ["new"]);
}

#[tokio::test(start_paused = true)]
async fn disks_that_are_replaced_in_turn_keep_the_ids_of_deleted_messages() {
    let mut it = Hubs::new(3, 3).await;
    let publish = Publish::new(&it.name, vec![with_id("a", "1")]);
    it.nodes[0].publish(publish, Acks::All).await.unwrap();
    it.nodes[0].empty_topic(&it.name).await.unwrap();
    sleep(Duration::from_secs(5)).await;

    for node in 0..3 {
        it.replace_disk(node).await;
        it.until_in_sync(node).await;
        let repeat = send(&it.nodes[node], &it.name, with_id("a", "1")).await;
        assert!(repeat.unwrap().duplicate, "node {node}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_only_replica_of_a_gossip_topic_is_given_up_only_on_request() {
    let mut it = Hubs::new(3, 1).await;
    let lost = it.nodes.remove(it.by_role()[0]);
    let id = lost.id;
    drop(it.hub.crash(lost));
    it.hub.fence(id, true);
    until_applied(&it.nodes).await;

    let forget = |lose_partitions| NodeChange::ForgetDisk { lose_partitions };
    let refused = it.nodes[0].change_node(id, forget(false)).await;
    assert_mentions(
        refused.unwrap_err(),
        "only replica of the gossip topic 'news'",
    );
    it.nodes[0].change_node(id, forget(true)).await.unwrap();
}
