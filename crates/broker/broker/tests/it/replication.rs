//! Replicated partitions: an acknowledged record is on all in-sync replicas, and survives the leader's failure.

mod balance;
mod bulk;
mod classic_groups;
mod damaged;
mod deletion;
mod deposed;
mod disks;
mod factor;
mod failover;
mod follower_reads;
mod forwarding;
mod groups;
mod hung_disk;
mod idle;
mod ids;
mod leadership;
mod minority;
mod pending_write;
mod producers;
mod racks;
mod rebuild;
mod unsynced;

use std::sync::Arc;
use std::time::Duration;

use broker::{Acks, BrokerOptions, NewTopic, Publish, PublishError, ReadStart, Receipt};
use catalog::PartitionState;
use futures_util::future::{join, join_all};
use model::{NodeId, Offset, PartitionId, PartitionIndex, TopicName};
use seglog::{Bounds, Reader as _, Store};
use test_broker::{eventually, options};
use tokio::time::timeout;
use wire::Batch;

use crate::any_node::groups::partition_of;
use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub, until_applied};
use crate::fixtures::{
    assert_code, offset, producer_batch, publish_of, record, texts, three_replicas, topic,
};

const TIMEOUT: Duration = Duration::from_secs(10);

struct Replicas {
    hub: Arc<Hub>,
    nodes: Vec<ClusterNode>,
    name: TopicName,
    id: PartitionId,
}

impl Replicas {
    async fn new(nodes: u16, replication_factor: Option<u16>, options: BrokerOptions) -> Self {
        let (hub, started) = Hub::with_options(nodes, options).await;
        let name = topic("t");
        let new = NewTopic {
            partitions: Some(1),
            replication_factor,
            ..NewTopic::named(name.clone())
        };
        let created = started[0].create(new).await;
        until_applied(&started).await;
        let id = PartitionId {
            topic: created.id,
            index: PartitionIndex(0),
        };
        Self {
            hub,
            nodes: started,
            name,
            id,
        }
    }

    fn node(&self, id: NodeId) -> &ClusterNode {
        &self.nodes[usize::from(id.0)]
    }

    fn group_partition(&self) -> PartitionId {
        PartitionId {
            topic: self.hub.catalog().topic(&topic("__groups")).unwrap().id,
            index: partition_of("g"),
        }
    }

    /// Returns the state of the partition that stores the group "g".
    fn group_state(&self) -> Arc<PartitionState> {
        Arc::clone(
            self.hub
                .catalog()
                .partition(self.group_partition())
                .unwrap(),
        )
    }

    /// Waits until the group "g" has three replicas, and returns its coordinator.
    async fn replicated_coordinator(&self) -> NodeId {
        let is_replicated = || self.group_state().isr.len() == 3;
        eventually("the group has three replicas", is_replicated).await;
        self.group_state().leader.unwrap()
    }

    fn leader(&self) -> NodeId {
        self.state().leader.unwrap()
    }

    fn other_than(&self, node: NodeId) -> NodeId {
        let mut others = self.nodes.iter().filter(|other| other.id != node);
        others.next().unwrap().id
    }

    fn state(&self) -> Arc<PartitionState> {
        Arc::clone(self.hub.catalog().partition(self.id).unwrap())
    }

    fn in_sync(&self) -> Vec<NodeId> {
        self.state().isr.clone()
    }

    async fn send(&self, through: NodeId, text: &str) -> Result<Receipt, PublishError> {
        let publish = publish_of(&self.name, &[text]);
        let node = self.node(through);
        Ok(node.publish(publish, Acks::Usual).await?.remove(0))
    }

    async fn send_retrying(&self, through: NodeId, text: &str) -> Receipt {
        let taken = timeout(TIMEOUT, async {
            loop {
                match self.send(through, text).await {
                    Ok(receipt) => return receipt,
                    Err(PublishError::LeaderUnavailable(_)) => {
                        tokio::time::sleep(Duration::from_millis(5)).await;
                    }
                    Err(other) => panic!("{other}"),
                }
            }
        });
        taken.await.unwrap()
    }

    async fn read(&self, through: NodeId) -> Vec<String> {
        let polled = self
            .node(through)
            .poll_from(&self.name, ReadStart::Earliest);
        texts(&polled.await.records)
    }

    fn start(&self, on: NodeId) -> Offset {
        let store = &self.node(on).store;
        store
            .bounds(self.id)
            .map_or(Offset::ZERO, |bounds| bounds.start)
    }

    fn stored(&self, on: NodeId) -> Vec<Batch> {
        let store = &self.node(on).store;
        let read = |bounds: Bounds| store.read(self.id, bounds.start, usize::MAX);
        store.bounds(self.id).and_then(read).unwrap_or_default()
    }

    async fn until_converged(&self) {
        let are_same = || {
            let whole = |node: NodeId| (self.start(node), self.stored(node));
            let leader = whole(self.leader());
            let mut nodes = self.nodes.iter();
            self.in_sync().len() == self.nodes.len() && nodes.all(|node| whole(node.id) == leader)
        };
        eventually("all replicas are equal and in sync", are_same).await;
    }

    async fn restart(&mut self, id: NodeId) {
        let place = usize::from(id.0);
        let crashed = self.hub.crash(self.nodes.remove(place));
        let restarted = self.hub.restart(crashed, options()).await;
        self.nodes.insert(place, restarted);
    }

    /// Restarts the only node with a default of three replicas, and adds two nodes.
    async fn add_two_nodes(mut self) -> Self {
        let crashed = self.hub.crash(self.nodes.remove(0));
        let restarted = self.hub.restart(crashed, three_replicas()).await;
        self.nodes.push(restarted);
        for id in [1, 2].map(NodeId) {
            self.hub.register(id);
            self.nodes.push(self.hub.start(id, three_replicas()).await);
        }
        self
    }

    async fn delete_before(&self, through: NodeId, before: u64) {
        let node = self.node(through);
        let before = offset(before);
        node.delete_before(&self.name, self.id.index, before).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_acknowledged_record_is_on_every_disk() {
    let cluster = Replicas::new(3, Some(3), options()).await;
    for (node, text) in [(0, "a"), (1, "b"), (2, "c")] {
        let receipt = cluster.send(NodeId(node), text).await.unwrap();
        assert_eq!(receipt.copies, 3);
        for node in &cluster.nodes {
            let last = cluster.stored(node.id).pop().unwrap().header().last_offset;
            assert_eq!(last, receipt.offset);
        }
    }
    assert_eq!(cluster.read(NodeId(2)).await, ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn another_node_leads_when_the_leader_is_down() {
    let cluster = Replicas::new(3, Some(3), options()).await;
    let first = cluster.leader();
    let other = cluster.other_than(first);
    cluster.send(other, "a").await.unwrap();
    cluster.hub.set_down(first, true);
    let receipt = cluster.send_retrying(other, "b").await;
    assert_eq!((receipt.offset.get(), receipt.copies), (1, 2));
    assert!(receipt.leader_epoch.0 > 0);
    assert_eq!(cluster.read(other).await, ["a", "b"]);
    cluster.hub.set_down(first, false);
    cluster.until_converged().await;
    assert_eq!(cluster.send_retrying(first, "c").await.copies, 3);
}

#[tokio::test(start_paused = true)]
async fn a_stopping_leader_resolves_its_accepted_publishes() {
    let cluster = Replicas::new(3, Some(3), options()).await;
    let first = cluster.leader();
    let others = [0, 1, 2].map(NodeId).into_iter().filter(|id| *id != first);
    let others: Vec<NodeId> = others.collect();
    cluster.send(first, "a").await.unwrap();
    let writing = async {
        let all = (0..20).map(|_| cluster.send(others[0], "b"));
        join_all(all).await
    };
    let stopping = async {
        cluster.node(first).close().await;
        cluster.hub.fence(first, true);
    };
    let (written, ()) = timeout(TIMEOUT, join(writing, stopping)).await.unwrap();
    // Either the old or the new leader accepts each publish.
    assert!(written.iter().all(Result::is_ok), "{written:?}");

    // Isolate the followers, so that the next record cannot be replicated.
    let second = cluster.leader();
    others.iter().for_each(|id| cluster.hub.cut(*id, true));
    let before = cluster.stored(second).len();
    let alone = cluster.send(second, "c");
    let stopping = async {
        eventually("it is on one disk", || {
            cluster.stored(second).len() > before
        })
        .await;
        cluster.node(second).close().await;
    };
    let (alone, ()) = timeout(TIMEOUT, join(alone, stopping)).await.unwrap();
    assert!(
        matches!(alone, Err(PublishError::OutcomeUnknown(_))),
        "{alone:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn an_isolated_leaders_uncommitted_records_are_truncated() {
    let cluster = Replicas::new(3, Some(3), options()).await;
    let first = cluster.leader();
    let other = cluster.other_than(first);
    cluster.send(first, "a").await.unwrap();
    cluster.hub.cut(first, true);
    // The leader does not know that it is isolated, so the record waits for the followers.
    let alone = timeout(Duration::from_millis(300), cluster.send(first, "lost"));
    assert!(alone.await.is_err(), "it is not acknowledged");
    assert_eq!(cluster.stored(first).len(), 2);
    cluster.hub.fence(first, true);
    cluster.send_retrying(other, "b").await;
    cluster.hub.set_down(first, false);
    cluster.until_converged().await;
    assert_eq!(cluster.read(first).await, ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn missing_replicas_are_added() {
    let cluster = Replicas::new(1, None, options()).await;
    for text in ["a", "b", "c"] {
        cluster.send(NodeId(0), text).await.unwrap();
    }
    let cluster = cluster.add_two_nodes().await;
    cluster.until_converged().await;
    assert_eq!(cluster.send_retrying(NodeId(1), "d").await.copies, 3);
    assert_eq!(cluster.read(NodeId(2)).await, ["a", "b", "c", "d"]);
}

#[tokio::test(start_paused = true)]
async fn a_new_replica_starts_at_the_log_start() {
    let cluster = Replicas::new(1, None, options()).await;
    let together = Publish::new(&cluster.name, ["a", "b", "c"].map(record).to_vec());
    cluster.nodes[0].submit(together).await;
    cluster.send(NodeId(0), "d").await.unwrap();
    // The new start offset is inside a batch.
    cluster.delete_before(NodeId(0), 1).await;
    let cluster = cluster.add_two_nodes().await;
    cluster.until_converged().await;
    assert_eq!(cluster.read(NodeId(2)).await, ["b", "c", "d"]);

    // Delete everything, so that the next leader has no record by which to compare logs.
    cluster.delete_before(NodeId(1), 4).await;
    cluster.until_converged().await;
    cluster.hub.set_down(NodeId(0), true);
    cluster.hub.set_down(NodeId(0), false);
    cluster.until_converged().await;
    assert_eq!(cluster.send_retrying(NodeId(0), "e").await.copies, 3);
    assert_eq!(cluster.read(NodeId(1)).await, ["e"]);
}

#[tokio::test(start_paused = true)]
async fn more_replicas_than_nodes_are_refused() {
    let cluster = Replicas::new(2, None, options()).await;
    let new = NewTopic {
        replication_factor: Some(3),
        ..NewTopic::named(topic("u"))
    };
    let refused = cluster.nodes[0].create_topic(new).await;
    assert_code!(refused, "invalid_replication_factor");
}
