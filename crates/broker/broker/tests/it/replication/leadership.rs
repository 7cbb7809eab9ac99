//! Leadership transfers: on a clean shutdown, to the preferred leader, from a full disk and from a draining node.

use std::sync::Arc;
use std::time::Duration;

use broker::BrokerOptions;
use catalog::{Command, NodeState};
use model::NodeId;
use seglog::{AppendError, Health, Store};
use test_broker::{eventually, options};

use super::Replicas;
use crate::load::Load;

fn eager_balancing() -> BrokerOptions {
    BrokerOptions {
        preferred_leader_delay: Duration::ZERO,
        retention_interval: Duration::from_millis(20),
        ..options()
    }
}

/// Publishes before, during and after `what`. Asserts that no record is rejected, lost or duplicated.
async fn publish_during(cluster: Arc<Replicas>, through: NodeId, what: impl Future<Output = ()>) {
    let load = Load::default();
    let publisher = Arc::clone(&cluster);
    let publishing = tokio::spawn(load.clone().run(move |number| {
        let cluster = Arc::clone(&publisher);
        async move { cluster.send(through, &number.to_string()).await.map(drop) }
    }));
    load.until_more(5).await;
    what.await;
    load.until_more(5).await;
    load.stop();
    let (count, result) = publishing.await.unwrap();
    result.unwrap();
    let sent = Vec::from_iter((0..count).map(|number| number.to_string()));
    let mut read = Vec::new();
    for batch in cluster.stored(cluster.leader()) {
        for record in compress::records(&batch).unwrap() {
            let (_, record) = record.unwrap();
            read.push(String::from_utf8(record.value.unwrap().to_vec()).unwrap());
        }
    }
    assert_eq!(read, sent);
}

#[tokio::test(start_paused = true)]
async fn a_stopping_node_transfers_leadership_without_errors() {
    for is_own_door in [true, false] {
        let cluster = Arc::new(Replicas::new(3, Some(3), options()).await);
        let first = cluster.leader();
        let through = if is_own_door {
            first
        } else {
            cluster.other_than(first)
        };
        let leaves = async {
            cluster.node(first).leave().await;
            eventually("another node leads", || cluster.leader() != first).await;
        };
        publish_during(Arc::clone(&cluster), through, leaves).await;
        assert!(
            !cluster.in_sync().contains(&first),
            "the old leader has left the ISR"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_preferred_leader_leads_again_after_catching_up() {
    let cluster = Arc::new(Replicas::new(3, Some(3), eager_balancing()).await);
    let preferred = cluster.leader();
    let other = cluster.other_than(preferred);
    cluster.send(other, "a").await.unwrap();
    cluster.hub.set_down(preferred, true);
    cluster.send_retrying(other, "b").await;
    assert_ne!(cluster.leader(), preferred);
    cluster.hub.set_down(preferred, false);
    eventually("the preferred leader leads", || {
        cluster.leader() == preferred
    })
    .await;
    cluster.until_converged().await;
    assert_eq!(cluster.send_retrying(other, "c").await.offset.get(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_full_disk_transfers_leadership() {
    let cluster = Replicas::new(3, Some(3), options()).await;
    let first = cluster.leader();
    let other = cluster.other_than(first);
    cluster.send(other, "a").await.unwrap();
    let store = &cluster.node(first).store;
    store.set_health(Health::Full);
    store.fail_with(Some(AppendError::Full));
    eventually("another node leads", || cluster.leader() != first).await;
    assert_eq!(cluster.send_retrying(other, "b").await.offset.get(), 1);
    assert!(
        !cluster.in_sync().contains(&first),
        "the old leader has left the ISR"
    );
    store.fail_with(None);
    store.set_health(Health::Ok);
    eventually("the replica is in sync", || {
        cluster.in_sync().contains(&first)
    })
    .await;
    cluster.until_converged().await;
}

#[tokio::test(start_paused = true)]
async fn replicas_move_off_a_draining_node() {
    let cluster = Arc::new(Replicas::new(4, Some(3), eager_balancing()).await);
    let first = cluster.leader();
    let through = cluster.other_than(first);
    let drains = async {
        let state = NodeState::Draining;
        let drain = Command::SetNodeState { id: first, state };
        cluster.hub.agree(&drain).unwrap();
        let has_left = || {
            let state = cluster.state();
            !state.is_held_by(first) && state.replicas.len() == 3 && state.isr.len() == 3
        };
        eventually("the replica has moved", has_left).await;
    };
    publish_during(Arc::clone(&cluster), through, drains).await;
    let store = &cluster.node(first).store;
    let is_dropped = || !store.partitions().contains(&cluster.id);
    eventually("the old replica is dropped", is_dropped).await;
    cluster
        .send(first, "through a node without a copy")
        .await
        .unwrap();
}
