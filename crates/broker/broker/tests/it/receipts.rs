//! Receipts name the nodes that have the record on disk.

use broker::{Acks, NewTopic, NodeChange, NodeState, Publish, Receipt};
use model::{Mode, NodeId, PartitionId, PartitionIndex, Sequence, TopicName};
use test_broker::{options, until};
use wire::BatchBuilder;
use wire::batch::Producer;

use crate::cluster::{ClusterNode, Hub};
use crate::gossip::cluster_with;
use crate::node::{record, time, topic};

async fn publish(node: &ClusterNode, name: &TopicName, acks: Acks) -> Receipt {
    let publish = Publish::new(name, vec![record("a"), record("b")]);
    let mut receipts = node.broker.publish(publish, acks).await.unwrap();
    assert_eq!(receipts[0].nodes, receipts[1].nodes);
    receipts.remove(1)
}

/// Returns the ids in a receipt, after checking that those nodes have the record.
fn checked(receipt: &Receipt, name: &TopicName, nodes: &[ClusterNode]) -> Vec<u16> {
    assert_eq!(receipt.nodes.len(), usize::from(receipt.copies));
    let log = PartitionId {
        topic: nodes[0].broker.topic(name).unwrap().id,
        index: receipt.partition,
    };
    for id in receipt.nodes.iter() {
        let bounds = seglog::Store::bounds(&*nodes[usize::from(id.0)].store, log).unwrap();
        assert!(bounds.end > receipt.offset, "node {id} lacks {receipt:?}");
    }
    receipt.nodes.iter().map(|id| id.0).collect()
}

/// Appends one batch through `first`, and again through `second`. Returns the receipt of the retry.
async fn retried(first: &ClusterNode, second: &ClusterNode, name: &TopicName) -> Receipt {
    let grant = first.broker.new_producer().await.unwrap();
    let mut builder = BatchBuilder::new(time(1)).producer(Producer {
        id: grant.id,
        epoch: grant.epoch,
        base_sequence: Sequence::from_wire(0).unwrap(),
    });
    builder.push(&record("once")).unwrap();
    let (batch, index) = (builder.build().unwrap(), PartitionIndex(0));
    first
        .broker
        .append(name, None, index, batch.clone(), Acks::All)
        .await
        .unwrap();
    let retry = second.broker.append(name, None, index, batch, Acks::Usual);
    let receipt = retry.await.unwrap().unwrap();
    assert!(receipt.duplicate);
    receipt
}

#[tokio::test(start_paused = true)]
async fn receipts_list_the_replicas_through_every_node() {
    let (_hub, nodes) = Hub::of(3).await;
    let name = topic("t");
    let new = NewTopic {
        replication_factor: Some(3),
        partitions: Some(1),
        ..NewTopic::named(name.clone())
    };
    let created = nodes[0].broker.create_topic(new).await.unwrap();
    let leader = created.partitions[0].leader.unwrap();
    for node in &nodes {
        for (acks, expected) in [(Acks::All, vec![0, 1, 2]), (Acks::Leader, vec![leader.0])] {
            let receipt = publish(node, &name, acks).await;
            assert_eq!(checked(&receipt, &name, &nodes), expected);
        }
        let retry = retried(&nodes[0], node, &name).await;
        assert_eq!(checked(&retry, &name, &nodes), [0, 1, 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_gossip_receipt_names_the_nodes_that_confirmed() {
    let (_hub, nodes, name) = cluster_with(4, 4).await;
    for (acks, copies) in [(Acks::Usual, 1), (Acks::Copies(3), 3), (Acks::All, 4)] {
        let ids = checked(&publish(&nodes[2], &name, acks).await, &name, &nodes);
        assert!(ids.len() == copies && ids.contains(&2), "{acks:?}: {ids:?}");
    }
    let retry = retried(&nodes[3], &nodes[1], &name).await;
    assert_eq!(checked(&retry, &name, &nodes), [1, 3]);

    let drain = NodeChange::State(NodeState::Draining);
    nodes[0].broker.change_node(NodeId(0), drain).await.unwrap();
    let forwarded = async || publish(&nodes[0], &name, Acks::Copies(2)).await;
    let receipt = until(forwarded, |it| it.partition != PartitionIndex(0)).await;
    assert_eq!(
        (receipt.mode, checked(&receipt, &name, &nodes).len()),
        (Mode::Gossip, 2)
    );
}

#[tokio::test(start_paused = true)]
async fn a_leader_of_an_earlier_release_is_not_asked_for_nodes() {
    let hub = Hub::new(1);
    hub.register(NodeId(0));
    hub.register_older(NodeId(1));
    let nodes = [
        hub.start(NodeId(0), options()).await,
        hub.start(NodeId(1), options()).await,
    ];
    let name = topic("t");
    let new = NewTopic {
        replication_factor: Some(1),
        partitions: Some(2),
        ..NewTopic::named(name.clone())
    };
    let created = nodes[0].broker.create_topic(new).await.unwrap();
    let theirs = created
        .partitions
        .iter()
        .find(|it| it.leader == Some(NodeId(1)));
    let publish = Publish::new(&name, vec![record("a")]).to(theirs.unwrap().index);
    let receipts = nodes[0].broker.publish(publish, Acks::All).await.unwrap();
    assert_eq!((receipts[0].copies, receipts[0].nodes.len()), (1, 0));
    let stats = nodes[0].broker.monitor().cluster_stats().await;
    assert_eq!((stats.nodes.len(), stats.unavailable[0].0), (1, NodeId(1)));
}
