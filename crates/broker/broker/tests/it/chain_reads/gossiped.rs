//! Origin logs as partitions.

use futures_util::future::join;
use test_broker::until;

use super::*;

#[tokio::test(start_paused = true)]
async fn reading_its_own_log_does_not_subscribe_a_node() {
    let (_hub, nodes, name) = Hub::with_gossip_topic(3, 1).await;
    let home = nodes[0].subscribers().remove(0).homes[0];
    let node = nodes.iter().find(|node| node.id != home).unwrap();
    let broker = &node.broker;
    let own = u32::from(node.id.0);
    let at = append(broker, own, "own", 1).await;
    append(&nodes[usize::from(home.0)].broker, 0, "other", 1).await;
    assert_eq!(find(broker, own, OffsetQuery::Earliest).await, Some(at));
    assert_eq!(drain(broker, own, Offset::ZERO, 1).await.0, ["own"]);
    assert!(!broker.can_read_passively(&name).unwrap());
    let (texts, _) = drain(broker, home.0.into(), Offset::ZERO, 1).await;
    assert_eq!(texts, ["other"]);
}

#[tokio::test(start_paused = true)]
async fn a_partitioned_node_serves_what_it_has_and_waits_for_the_rest() {
    let (hub, nodes, _) = Hub::with_gossip_topic(3, 3).await;
    let origin = &nodes[0].broker;
    let cut = &nodes[2].broker;
    append(origin, 0, "a", 1).await;
    drain(cut, 0, Offset::ZERO, 1).await;
    hub.cut(NodeId(2), true);
    let ahead = append(origin, 0, "b", 1).await.saturating_add(1);
    assert_eq!(drain(cut, 0, Offset::ZERO, 1).await.0, ["a"]);
    let behind = read(cut, 0, ahead).await.unwrap();
    assert_eq!((behind.batches.len(), behind.next), (0, ahead));
    hub.cut(NodeId(2), false);
    append(origin, 0, "c", 1).await;
    assert_eq!(drain(cut, 0, ahead, 1).await.0, ["c"]);
    let unresolved = read(cut, 0, Offset::MAX).await.unwrap_err();
    assert_eq!(unresolved.code(), ErrorCode::OffsetOutOfRange);
}

#[tokio::test(start_paused = true)]
async fn a_batch_in_two_origin_logs_is_read_once_and_blocks_neither() {
    let (hub, nodes, name) = Hub::with_gossip_topic(4, 4).await;
    let grant = nodes[0].new_producer_for(&name).await.unwrap().grant;
    for node in &nodes {
        drain(&node.broker, 0, Offset::ZERO, 0).await;
    }
    hub.part([NodeId(0), NodeId(1)]);
    let give = |node: usize| {
        let broker = &nodes[node].broker;
        let batch = producer_batch(grant, 0, &["a"]);
        broker.append(&name, None, PartitionIndex(0), batch, Acks::Leader)
    };
    let (first, second) = join(give(0), give(2)).await;
    first.unwrap();
    let end = second.unwrap().unwrap().offset.saturating_add(1);
    hub.part([]);
    let broker = &nodes[2].broker;
    assert_eq!(drain(broker, 0, Offset::ZERO, 1).await.0, ["a"]);
    // The node pairs the two batches just after it has stored the second one.
    let second = async || drain(broker, 2, Offset::ZERO, 0).await;
    until(second, |it| *it == (Vec::new(), end)).await;
}
