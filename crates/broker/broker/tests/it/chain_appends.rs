//! Appends to the partitions of a chain: across nodes, modes and partition counts.

use std::sync::Arc;
use std::time::Duration;

use broker::{Acks, ChainAppend, Client, ProducerGrant, PublishError, Receipt};
use model::{ErrorCode, Mode, NodeId, PartitionIndex};
use tokio::sync::Notify;
use wire::Batch;

use crate::access::ann;
use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub};
use crate::fixtures::{producer_batch, texts, topic, topic_in_mode};
use crate::gossip::Reader;

async fn cluster(mode: Mode, copies: u16) -> (Arc<Hub>, Vec<ClusterNode>, ProducerGrant) {
    let mut new = topic_in_mode("news", mode, Some(copies));
    new.partitions = (mode == Mode::Leader).then_some(3);
    let (hub, nodes, _) = Hub::with_topic(3, new).await;
    let grant = nodes[0].new_producer_for_any_topic().await.unwrap();
    (hub, nodes, grant)
}

async fn append(client: &Client, partition: u32, batch: Batch) -> Result<Receipt, PublishError> {
    let name = topic("news");
    let writer = client.writers(vec![&name]).await.remove(0)?;
    let placed = Notify::new();
    let appended = writer.append(ChainAppend {
        partition: PartitionIndex(partition),
        batch,
        acks: Acks::Usual,
        replication_timeout: Duration::from_secs(30),
        placed: &placed,
    });
    Ok(appended.await?.unwrap())
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_cut_off_writes_every_gossip_partition_to_its_own_log() {
    let (hub, nodes, name) = Hub::with_gossip_topic(3, 3).await;
    let broker = &nodes[1].broker;
    hub.move_to_minority(NodeId(1));
    hub.cut(NodeId(1), true);
    let grant = broker.new_producer_for_any_topic().await.unwrap();
    for is_retry in [false, true] {
        for partition in 0..3 {
            // All three batches have the same producer and sequence number.
            let receipt = append(broker, partition, producer_batch(grant, 0, &["a"])).await;
            let receipt = receipt.unwrap();
            assert_eq!((receipt.partition.0, receipt.duplicate), (1, is_retry));
        }
    }
    let beyond = append(broker, 3, producer_batch(grant, 0, &["a"])).await;
    assert_eq!(beyond.unwrap_err().code(), ErrorCode::UnknownPartition);
    hub.return_to_majority(NodeId(1));
    hub.cut(NodeId(1), false);
    Reader::of(&nodes[0].broker, &name, 3).await;
}

/// Each partition gets a batch before and after every change, and all are retried through every node. With one replica,
/// most nodes have to ask another one.
async fn retries_are_stored_once(first: Mode, changes: &[(Mode, Option<u32>)]) {
    let (hub, nodes, grant) = cluster(first, 1).await;
    let name = topic("news");
    let mut sent = Vec::new();
    for sequence in 0..=changes.len() {
        for partition in 0..3 {
            let batch = producer_batch(grant, sequence as i32, &["a"]);
            let receipt = append(&nodes[partition as usize].broker, partition, batch.clone());
            let receipt = receipt.await.unwrap();
            assert!(!receipt.duplicate, "{sequence} in {partition}");
            sent.push((partition, batch, receipt));
        }
        let Some((mode, partitions)) = changes.get(sequence) else {
            break;
        };
        nodes[0].switch(&name, *mode, *partitions).await;
        hub.until_switched(&nodes).await;
        for node in &nodes {
            for (partition, batch, original) in &sent {
                let again = append(&node.broker, *partition, batch.clone()).await;
                let again = again.unwrap();
                assert!(again.duplicate, "{original:?} on node {}", node.id);
                assert_eq!(
                    (again.partition, again.offset),
                    (original.partition, original.offset)
                );
            }
        }
    }
    // The current topic knows the producer by now, and must not take the older batch for one that was delayed.
    let (partition, batch, original) = sent.remove(0);
    let again = append(&nodes[0].broker, partition, batch).await.unwrap();
    assert_eq!((again.offset, again.duplicate), (original.offset, true));
}

#[tokio::test(start_paused = true)]
async fn a_retry_across_a_change_of_partitions_is_stored_once() {
    let sizes = [2, 5].map(|partitions| (Mode::Leader, Some(partitions)));
    retries_are_stored_once(Mode::Leader, &sizes).await;
}

#[tokio::test(start_paused = true)]
async fn a_retry_across_a_change_of_mode_is_stored_once() {
    let modes = [(Mode::Gossip, None), (Mode::Leader, Some(1))];
    retries_are_stored_once(Mode::Leader, &modes).await;
}

#[tokio::test(start_paused = true)]
async fn only_the_leader_has_no_remote_route() {
    let (_hub, nodes, grant) = cluster(Mode::Leader, 1).await;
    let name = topic("news");
    let partition = PartitionIndex(0);
    for (node, sequence) in nodes.iter().zip(0..) {
        let receipt = append(&node.broker, 0, producer_batch(grant, sequence, &["a"])).await;
        assert_eq!(receipt.unwrap().offset.to_wire(), i64::from(sequence));
        let leader = node.route(&name).unwrap().partitions[0].leader;
        let writer = node.writers(vec![&name]).await.remove(0).unwrap();
        let remote = writer.remote_route(partition).and_then(|it| it.1.leader);
        assert_eq!(remote, leader.filter(|it| *it != node.id));
        assert_eq!(writer.log_start(partition).is_some(), remote.is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn an_appended_batch_does_not_pin_its_request_buffer() {
    let (_hub, nodes, grant) = cluster(Mode::Leader, 3).await;
    for (node, sequence) in nodes.iter().zip(0..) {
        let mut request = producer_batch(grant, sequence, &["a"]).bytes().to_vec();
        let size = request.len();
        request.resize(1 << 20, 0);
        let request = bytes::Bytes::from(request);
        let batch = Batch::parse(request.slice(..size)).unwrap();
        append(&node.broker, 0, batch).await.unwrap();
        assert!(request.is_unique());
    }
}

#[tokio::test(start_paused = true)]
async fn a_user_who_may_write_any_topic_gets_a_producer_id() {
    let denied = Some(ErrorCode::NotAuthorized);
    for (rule, of_id, of_append) in [
        ("allow ann write topic news", None, None),
        ("allow ann write topic other", None, denied),
        ("allow ann read topic news", denied, denied),
    ] {
        let (_hub, nodes, grant) = cluster(Mode::Leader, 1).await;
        let ann = ann(&nodes[0].broker, &nodes[0].broker, &[rule]).await;
        let granted = ann.new_producer_for_any_topic().await;
        assert_eq!(granted.err().map(|it| it.code()), of_id, "{rule}");
        let appended = append(&ann, 0, producer_batch(grant, 0, &["a"])).await;
        assert_eq!(appended.err().map(|it| it.code()), of_append, "{rule}");
    }
}

/// The producer gets the responses to its first two batches, and retries the next two at the majority.
#[tokio::test(start_paused = true)]
async fn batches_that_a_node_stored_after_missing_a_change_are_not_republished_if_they_were_retried()
 {
    let (hub, nodes, name) = Hub::with_topic(3, topic_in_mode("news", Mode::Gossip, None)).await;
    let first = &nodes[0].broker;
    let away = NodeId(2);
    let grant = first.new_producer_for_any_topic().await.unwrap();
    let other = first.new_producer_for_any_topic().await.unwrap();
    hub.set_down(away, true);
    first.switch(&name, Mode::Leader, Some(3)).await;
    for (node, sequences) in [(2, 0..4), (0, 2..20)] {
        for (sequence, broker) in sequences.map(|it| (it, &nodes[node].broker)) {
            for partition in 0..3 {
                let batch = producer_batch(grant, sequence, &[&format!("{partition}:{sequence}")]);
                append(broker, partition, batch).await.unwrap();
            }
        }
    }
    append(&nodes[2].broker, 0, producer_batch(other, 2, &["other"]))
        .await
        .unwrap();
    hub.fence(away, false);
    hub.cut(away, false);
    Reader::of(first, &name, 61).await;
    let all = texts(&first.read_all(&name).await);
    assert_eq!(
        (all.len(), sorted::SortedSet::from_iter(all).len()),
        (61, 61)
    );
}

#[tokio::test(start_paused = true)]
async fn a_producer_may_alternate_between_the_leader_and_a_node_that_has_missed_the_change() {
    let (hub, nodes, name) = Hub::with_topic(3, topic_in_mode("news", Mode::Gossip, None)).await;
    let first = &nodes[0].broker;
    let away = NodeId(2);
    let grant = first.new_producer_for_any_topic().await.unwrap();
    hub.set_down(away, true);
    let changed = first.switch(&name, Mode::Leader, Some(1)).await;
    let leader = usize::from(changed.partitions[0].leader.unwrap().0);
    for (sequence, node) in (0..).zip([leader, 2, leader, 2, 2, leader]) {
        let batch = producer_batch(grant, sequence, &[&sequence.to_string()]);
        append(&nodes[node].broker, 0, batch).await.unwrap();
    }
    hub.fence(away, false);
    hub.cut(away, false);
    Reader::of(first, &name, 6).await;
}
