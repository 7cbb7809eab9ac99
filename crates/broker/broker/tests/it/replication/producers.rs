//! Producer state reaches replicas that never stored the producer's records.

use model::NodeId;
use test_broker::{eventually, options};

use super::*;

/// Deletes a producer's two batches from the only replica, adds two replicas, and fails over to one of them.
async fn lead_without_records(is_restarted: bool) {
    let cluster = Replicas::new(1, None, options()).await;
    let first = &cluster.nodes[0].broker;
    let grant = first.new_producer().await.unwrap();
    for base in 0..2 {
        let batch = producer_batch(grant, base, &["a"]);
        first.send_batch(&cluster.name, batch).await;
    }
    cluster.delete_before(NodeId(0), 2).await;
    let mut cluster = cluster.add_two_nodes().await;
    cluster.until_converged().await;
    if is_restarted {
        for place in [1, 2] {
            let node = cluster.nodes.remove(place);
            let node = cluster
                .hub
                .restart(cluster.hub.crash(node), options())
                .await;
            cluster.nodes.insert(place, node);
        }
        eventually("all are in sync", || cluster.in_sync().len() == 3).await;
    }
    cluster.hub.set_down(NodeId(0), true);

    let again = producer_batch(grant, 1, &["a"]);
    let next = producer_batch(grant, 2, &["b"]);
    let broker = &cluster.nodes[1].broker;
    let again = broker.send_batch(&cluster.name, again).await;
    assert_eq!((again.offset.get(), again.duplicate), (1, true));
    let next = broker.send_batch(&cluster.name, next).await;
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
