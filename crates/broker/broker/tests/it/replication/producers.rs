//! Producer state reaches replicas that never stored the producer's records.

use model::NodeId;
use test_broker::{eventually, options};

use super::*;
use crate::idempotence::batch;
use crate::node::AppendAcked;

/// Deletes a producer's two batches from the only replica, adds two replicas, and fails over to one of them.
async fn lead_without_records(is_restarted: bool) {
    let cluster = Replicas::new(1, None, options()).await;
    let first = &cluster.nodes[0].broker;
    let grant = first.new_producer().await.unwrap();
    for base in 0..2 {
        let batch = batch(grant, 0, base, &["a"]);
        first
            .append_acked(&cluster.name, cluster.id.index, batch)
            .await
            .unwrap();
    }
    cluster.delete_before(NodeId(0), 2).await;
    let mut cluster = cluster.add_two_nodes().await;
    cluster.until_converged().await;
    if is_restarted {
        for place in [1, 2] {
            let node = cluster.nodes.remove(place);
            let id = node.id;
            let (dir, store) = node.crash();
            let node = cluster.hub.start_on(id, dir, store, options());
            cluster.nodes.insert(place, node.await.unwrap());
        }
        eventually("all are in sync", || cluster.in_sync().len() == 3).await;
    }
    cluster.set_down(NodeId(0), true);

    let again = batch(grant, 0, 1, &["a"]);
    let next = batch(grant, 0, 2, &["b"]);
    let broker = &cluster.nodes[1].broker;
    let again = broker
        .append_acked(&cluster.name, cluster.id.index, again)
        .await
        .unwrap();
    assert_eq!((again.offset.get(), again.duplicate), (1, true));
    let next = broker
        .append_acked(&cluster.name, cluster.id.index, next)
        .await
        .unwrap();
    assert_eq!((next.offset.get(), next.duplicate), (2, false));
}

#[tokio::test(start_paused = true)]
async fn a_retry_is_recognised_by_a_leader_that_never_had_the_original() {
    lead_without_records(false).await;
}

#[tokio::test(start_paused = true)]
async fn replicated_producer_state_survives_a_crash() {
    lead_without_records(true).await;
}
