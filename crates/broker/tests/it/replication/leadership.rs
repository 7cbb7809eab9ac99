//! Leadership transfers: on a clean shutdown, to the preferred leader, from a full disk and from a draining node.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use broker::BrokerOptions;
use catalog::{Command, NodeState};
use model::NodeId;
use seglog::{AppendError, Store};

use super::Replicas;
use crate::node::{eventually, options};

fn eager_balancing() -> BrokerOptions {
    BrokerOptions {
        preferred_leader_delay: Duration::ZERO,
        retention_interval: Duration::from_millis(20),
        ..options()
    }
}

/// Publishes before, during and after `what`. Asserts that no record is rejected, lost or duplicated.
async fn publish_during(copies: Arc<Replicas>, through: NodeId, what: impl Future<Output = ()>) {
    let (count, until) = (
        Arc::new(AtomicUsize::new(0)),
        Arc::new(AtomicUsize::new(usize::MAX)),
    );
    let publishing = {
        let (copies, count, until) = (Arc::clone(&copies), Arc::clone(&count), Arc::clone(&until));
        tokio::spawn(async move {
            while count.load(Ordering::SeqCst) < until.load(Ordering::SeqCst) {
                let text = count.load(Ordering::SeqCst).to_string();
                copies.send(through, &text).await.unwrap();
                count.fetch_add(1, Ordering::SeqCst);
            }
        })
    };
    eventually("publishing has begun", || count.load(Ordering::SeqCst) > 5).await;
    what.await;
    until.store(count.load(Ordering::SeqCst) + 5, Ordering::SeqCst);
    publishing.await.unwrap();
    let sent = (0..count.load(Ordering::SeqCst)).map(|number| number.to_string());
    let sent: Vec<String> = sent.collect();
    let mut read = Vec::new();
    for batch in copies.stored(copies.leader()) {
        for record in compress::records(&batch).unwrap() {
            let (_, record) = record.unwrap();
            read.push(String::from_utf8(record.value.unwrap().to_vec()).unwrap());
        }
    }
    assert_eq!(read, sent);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_node_transfers_leadership_without_errors() {
    for is_own_door in [true, false] {
        let copies = Arc::new(Replicas::new(3, Some(3), options()).await);
        let first = copies.leader();
        let through = match is_own_door {
            true => first,
            false => copies.other_than(first),
        };
        let leaves = async {
            copies.nodes[usize::from(first.0)].broker.leave().await;
            eventually("another node leads", || copies.leader() != first).await;
        };
        publish_during(Arc::clone(&copies), through, leaves).await;
        assert!(
            !copies.in_sync().contains(&first),
            "the old leader has left the ISR"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_preferred_leader_leads_again_after_catching_up() {
    let copies = Arc::new(Replicas::new(3, Some(3), eager_balancing()).await);
    let preferred = copies.leader();
    let other = copies.other_than(preferred);
    copies.send(other, "a").await.unwrap();
    copies.set_down(preferred, true);
    copies.send_retrying(other, "b").await;
    assert_ne!(copies.leader(), preferred);
    let returns = async {
        copies.set_down(preferred, false);
        eventually("the preferred leader leads", || {
            copies.leader() == preferred
        })
        .await;
    };
    returns.await;
    copies.until_converged().await;
    assert_eq!(copies.send_retrying(other, "c").await.offset.get(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_a_full_disk_transfers_leadership() {
    let copies = Replicas::new(3, Some(3), options()).await;
    let first = copies.leader();
    let other = copies.other_than(first);
    copies.send(other, "a").await.unwrap();
    let store = &copies.nodes[usize::from(first.0)].store;
    store.fill(true);
    store.fail_with(Some(AppendError::Full));
    eventually("another node leads", || copies.leader() != first).await;
    assert_eq!(copies.send_retrying(other, "b").await.offset.get(), 1);
    assert!(
        !copies.in_sync().contains(&first),
        "the old leader has left the ISR"
    );
    store.fail_with(None);
    store.fill(false);
    eventually("the replica is in sync", || {
        copies.in_sync().contains(&first)
    })
    .await;
    copies.until_converged().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_move_off_a_draining_node() {
    let copies = Arc::new(Replicas::new(4, Some(3), eager_balancing()).await);
    let first = copies.leader();
    let through = copies.other_than(first);
    let drains = async {
        let state = NodeState::Draining;
        let drain = Command::SetNodeState { id: first, state };
        copies.hub.agree(&drain).unwrap();
        let has_left = || {
            let state = copies.state();
            !state.is_held_by(first) && state.replicas.len() == 3 && state.isr.len() == 3
        };
        eventually("the replica has moved", has_left).await;
    };
    publish_during(Arc::clone(&copies), through, drains).await;
    let store = &copies.nodes[usize::from(first.0)].store;
    let is_dropped = || !store.partitions().contains(&copies.id);
    eventually("the old replica is dropped", is_dropped).await;
    copies
        .send(first, "through a node without a copy")
        .await
        .unwrap();
}
