//! Receipts name the nodes that have the record on disk.

use broker::{Acks, NodeChange, NodeState, Publish, Receipt};
use model::{Mode, NodeId, PartitionId, PartitionIndex, TopicName};
use test_broker::until;

use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub};
use crate::fixtures::{producer_batch, record, replicated_topic, topic};

async fn publish(node: &ClusterNode, name: &TopicName, acks: Acks) -> Receipt {
    let publish = Publish::new(name, vec![record("a"), record("b")]);
    let mut receipts = node.publish(publish, acks).await.unwrap();
    assert_eq!(receipts[0].nodes, receipts[1].nodes);
    receipts.remove(1)
}

/// Returns the ids in a receipt, after checking that those nodes have the record.
fn checked(receipt: &Receipt, name: &TopicName, nodes: &[ClusterNode]) -> Vec<u16> {
    assert_eq!(receipt.nodes.len(), usize::from(receipt.copies));
    let log = PartitionId {
        topic: nodes[0].topic(name).unwrap().id,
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
    let grant = first.new_producer().await.unwrap();
    let batch = producer_batch(grant, 0, &["once"]);
    let index = PartitionIndex(0);
    let original = first.append(name, None, index, batch.clone(), Acks::All);
    original.await.unwrap();
    let retry = second.append(name, None, index, batch, Acks::Usual);
    let receipt = retry.await.unwrap().unwrap();
    assert!(receipt.duplicate);
    receipt
}

#[tokio::test(start_paused = true)]
async fn receipts_list_the_replicas_through_every_node() {
    let (_hub, nodes) = Hub::of(3).await;
    let name = topic("t");
    let created = nodes[0].create(replicated_topic("t", 1, 3)).await;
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
    let (_hub, nodes, name) = Hub::with_gossip_topic(4, 4).await;
    for (acks, copies) in [(Acks::Usual, 1), (Acks::Copies(3), 3), (Acks::All, 4)] {
        let ids = checked(&publish(&nodes[2], &name, acks).await, &name, &nodes);
        assert!(ids.len() == copies && ids.contains(&2), "{acks:?}: {ids:?}");
    }
    let retry = retried(&nodes[3], &nodes[1], &name).await;
    assert_eq!(checked(&retry, &name, &nodes), [1, 3]);

    let drain = NodeChange::State(NodeState::Draining);
    nodes[0].change_node(NodeId(0), drain).await.unwrap();
    let forwarded = async || publish(&nodes[0], &name, Acks::Copies(2)).await;
    let receipt = until(forwarded, |it| it.partition != PartitionIndex(0)).await;
    assert_eq!(
        (receipt.mode, checked(&receipt, &name, &nodes).len()),
        (Mode::Gossip, 2)
    );
}
