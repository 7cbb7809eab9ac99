//! Partitions with several copies: what is acknowledged is on all disks in sync, and outlives its leader.

mod damaged;
mod disks;
mod failover;
mod forwarding;
mod groups;
mod leading;
mod minority;
mod near;
mod number;
mod producers;
mod replaced;
mod shares;
mod unwritten;

use std::sync::Arc;
use std::time::Duration;

use broker::{Acks, BrokerOptions, NewTopic, Publish, PublishError, Receipt, Start};
use catalog::{Command, PartitionState};
use futures_util::future::{join, join_all};
use model::{Incarnation, Mode, NodeId, Offset, PartitionId, PartitionIndex, TopicName};
use seglog::{Bounds, Reader as _, Store};
use tokio::time::timeout;
use wire::Batch;

use crate::cluster::{ClusterNode, Hub};
use crate::node::{eventually, options, poll, record, texts, topic};

const PATIENCE: Duration = Duration::from_secs(10);

/// A cluster with one topic of one partition.
struct Copies {
    hub: Arc<Hub>,
    nodes: Vec<ClusterNode>,
    name: TopicName,
    id: PartitionId,
}

impl Copies {
    async fn new(nodes: u16, copies: Option<u16>, options: BrokerOptions) -> Self {
        let hub = Hub::new(1);
        (0..nodes).for_each(|id| hub.register(NodeId(id)));
        let mut started = Vec::new();
        for id in 0..nodes {
            started.push(hub.start(NodeId(id), options.clone()).await);
        }
        let name = topic("t");
        let new = NewTopic {
            partitions: Some(1),
            replication_factor: copies,
            ..NewTopic::named(name.clone())
        };
        let made = started[0].broker.create_topic(new).await.unwrap();
        let id = PartitionId {
            topic: made.id,
            index: PartitionIndex(0),
        };
        Self {
            hub,
            nodes: started,
            name,
            id,
        }
    }

    fn leader(&self) -> NodeId {
        let catalog = self.hub.catalog();
        catalog.partition(self.id).unwrap().leader.unwrap()
    }

    fn another_than(&self, node: NodeId) -> NodeId {
        let mut others = self.nodes.iter().filter(|other| other.id != node);
        others.next().unwrap().id
    }

    fn state(&self) -> Arc<PartitionState> {
        Arc::clone(self.hub.catalog().partition(self.id).unwrap())
    }

    fn in_sync(&self) -> Vec<NodeId> {
        self.state().isr.clone()
    }

    async fn say(&self, through: NodeId, text: &str) -> Result<Receipt, PublishError> {
        let publish = Publish::new(&self.name, vec![record(text)]);
        let node = &self.nodes[usize::from(through.0)];
        Ok(node.broker.publish(publish, Acks::Usual).await?[0])
    }

    /// The same until it is taken.
    async fn say_surely(&self, through: NodeId, text: &str) -> Receipt {
        let taken = timeout(PATIENCE, async {
            loop {
                match self.say(through, text).await {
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
        let poll = poll(&self.name, Start::Earliest);
        let node = &self.nodes[usize::from(through.0)];
        texts(&node.broker.poll(poll).await.unwrap().records)
    }

    /// The first offset that a node keeps.
    fn start(&self, on: NodeId) -> Offset {
        let store = &self.nodes[usize::from(on.0)].store;
        store
            .bounds(self.id)
            .map_or(Offset::ZERO, |bounds| bounds.start)
    }

    fn stored(&self, on: NodeId) -> Vec<Batch> {
        let store = &self.nodes[usize::from(on.0)].store;
        let read = |bounds: Bounds| store.read(self.id, bounds.start, usize::MAX);
        store.bounds(self.id).and_then(read).unwrap_or_default()
    }

    async fn all_have_the_same(&self) {
        let are_same = || {
            let whole = |node: NodeId| (self.start(node), self.stored(node));
            let leader = whole(self.leader());
            let mut nodes = self.nodes.iter();
            self.in_sync().len() == self.nodes.len() && nodes.all(|node| whole(node.id) == leader)
        };
        eventually("all copies are the same, and in sync", are_same).await;
    }

    /// The only node starts again and gives every topic three copies, and two more nodes come.
    async fn get_company(self) -> Self {
        let Self {
            hub,
            mut nodes,
            name,
            id,
        } = self;
        let node = nodes.pop().unwrap();
        hub.forget(NodeId(0));
        let (dir, store) = node.crash();
        let three = BrokerOptions {
            default_copies: 3,
            default_mode: Mode::Leader,
            ..options()
        };
        let again = hub.start_on(NodeId(0), dir, store, three.clone()).await;
        nodes.push(again.unwrap());
        for id in [1, 2].map(NodeId) {
            hub.register(id);
            nodes.push(hub.start(id, three.clone()).await);
        }
        Self {
            hub,
            nodes,
            name,
            id,
        }
    }

    async fn delete_before(&self, through: NodeId, before: u64) {
        let node = &self.nodes[usize::from(through.0)];
        let before = Offset::new(before).unwrap();
        let deleted = node
            .broker
            .delete_records(&self.name, self.id.index, before);
        deleted.await.unwrap();
    }

    /// A node is cut off, and the controller believes it to be down; or it is back.
    fn lose(&self, id: NodeId, is_lost: bool) {
        self.hub.cut(id, is_lost);
        self.fence(id, is_lost);
    }

    fn fence(&self, id: NodeId, fenced: bool) {
        let incarnation = Incarnation(1);
        let fence = Command::Fence {
            id,
            incarnation,
            fenced,
        };
        self.hub.agree(&fence).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_acknowledged_record_is_on_every_disk() {
    let copies = Copies::new(3, Some(3), options()).await;
    for (node, text) in [(0, "a"), (1, "b"), (2, "c")] {
        let receipt = copies.say(NodeId(node), text).await.unwrap();
        assert_eq!(receipt.copies, 3);
        for node in &copies.nodes {
            let last = copies.stored(node.id).pop().unwrap().header().last_offset;
            assert_eq!(last, receipt.offset);
        }
    }
    assert_eq!(copies.read(NodeId(2)).await, ["a", "b", "c"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_node_leads_when_the_leader_is_down() {
    let copies = Copies::new(3, Some(3), options()).await;
    let first = copies.leader();
    let other = copies.another_than(first);
    copies.say(other, "a").await.unwrap();
    copies.lose(first, true);
    let receipt = copies.say_surely(other, "b").await;
    assert_eq!((receipt.offset.get(), receipt.copies), (1, 2));
    assert!(receipt.leader_epoch.0 > 0);
    assert_eq!(copies.read(other).await, ["a", "b"]);
    copies.lose(first, false);
    copies.all_have_the_same().await;
    assert_eq!(copies.say_surely(first, "c").await.copies, 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_stops_answers_for_what_it_took() {
    let copies = Copies::new(3, Some(3), options()).await;
    let first = copies.leader();
    let others = [0, 1, 2].map(NodeId).into_iter().filter(|id| *id != first);
    let others: Vec<NodeId> = others.collect();
    copies.say(first, "a").await.unwrap();
    let writing = async {
        let all = (0..20).map(|_| copies.say(others[0], "b"));
        join_all(all).await
    };
    let stopping = async {
        copies.nodes[usize::from(first.0)].broker.close().await;
        copies.fence(first, true);
    };
    let (written, ()) = timeout(PATIENCE, join(writing, stopping)).await.unwrap();
    // Each is taken: by this leader, or by the next.
    assert!(written.iter().all(Result::is_ok), "{written:?}");

    // No copy is left to wait for.
    let second = copies.leader();
    others.iter().for_each(|id| copies.hub.cut(*id, true));
    let before = copies.stored(second).len();
    let alone = copies.say(second, "c");
    let stopping = async {
        eventually("it is on one disk", || copies.stored(second).len() > before).await;
        copies.nodes[usize::from(second.0)].broker.close().await;
    };
    let (alone, ()) = timeout(PATIENCE, join(alone, stopping)).await.unwrap();
    assert!(
        matches!(alone, Err(PublishError::OutcomeUnknown(_))),
        "{alone:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_lost_leader_took_alone_goes() {
    let copies = Copies::new(3, Some(3), options()).await;
    let first = copies.leader();
    let other = copies.another_than(first);
    copies.say(first, "a").await.unwrap();
    copies.hub.cut(first, true);
    // It does not know yet that it is alone: the record waits for the other copies.
    let alone = timeout(Duration::from_millis(300), copies.say(first, "lost"));
    assert!(alone.await.is_err(), "it is not acknowledged");
    assert_eq!(copies.stored(first).len(), 2);
    copies.fence(first, true);
    copies.say_surely(other, "b").await;
    copies.lose(first, false);
    copies.all_have_the_same().await;
    assert_eq!(copies.read(first).await, ["a", "b"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_gets_the_copies_that_it_lacks() {
    let copies = Copies::new(1, None, options()).await;
    for text in ["a", "b", "c"] {
        copies.say(NodeId(0), text).await.unwrap();
    }
    let copies = copies.get_company().await;
    copies.all_have_the_same().await;
    assert_eq!(copies.say_surely(NodeId(1), "d").await.copies, 3);
    assert_eq!(copies.read(NodeId(2)).await, ["a", "b", "c", "d"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_begins_where_records_are_left() {
    let copies = Copies::new(1, None, options()).await;
    let together = Publish::new(&copies.name, ["a", "b", "c"].map(record).to_vec());
    copies.nodes[0]
        .broker
        .publish(together, Acks::Usual)
        .await
        .unwrap();
    copies.say(NodeId(0), "d").await.unwrap();
    // Inside a batch.
    copies.delete_before(NodeId(0), 1).await;
    let copies = copies.get_company().await;
    copies.all_have_the_same().await;
    assert_eq!(copies.read(NodeId(2)).await, ["b", "c", "d"]);

    // The next leader has no record to compare logs by.
    copies.delete_before(NodeId(1), 4).await;
    copies.all_have_the_same().await;
    copies.lose(NodeId(0), true);
    copies.lose(NodeId(0), false);
    copies.all_have_the_same().await;
    assert_eq!(copies.say_surely(NodeId(0), "e").await.copies, 3);
    assert_eq!(copies.read(NodeId(1)).await, ["e"]);
}

#[tokio::test]
async fn more_copies_than_nodes_are_refused() {
    let copies = Copies::new(2, None, options()).await;
    let new = NewTopic {
        replication_factor: Some(3),
        ..NewTopic::named(topic("u"))
    };
    let refused = copies.nodes[0].broker.create_topic(new).await.unwrap_err();
    assert_eq!(refused.code().as_str(), "invalid_replication_factor");
}
