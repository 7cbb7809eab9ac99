//! Who leads next: when a node stops in good order, when the home is back, and when copies move.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use broker::BrokerOptions;
use catalog::{Command, NodeState};
use model::NodeId;
use seglog::{AppendError, Store};

use super::Copies;
use crate::node::{eventually, options};

fn restless() -> BrokerOptions {
    BrokerOptions {
        preferred_leader_delay: Duration::ZERO,
        retention_interval: Duration::from_millis(20),
        ..options()
    }
}

/// Publishes before, while and after something happens; nothing may be refused, lost or taken twice.
async fn publishing_meanwhile(
    copies: Arc<Copies>,
    through: NodeId,
    what: impl Future<Output = ()>,
) {
    let (count, until) = (
        Arc::new(AtomicUsize::new(0)),
        Arc::new(AtomicUsize::new(usize::MAX)),
    );
    let publishing = {
        let (copies, count, until) = (Arc::clone(&copies), Arc::clone(&count), Arc::clone(&until));
        tokio::spawn(async move {
            while count.load(Ordering::SeqCst) < until.load(Ordering::SeqCst) {
                let text = count.load(Ordering::SeqCst).to_string();
                copies.say(through, &text).await.unwrap();
                count.fetch_add(1, Ordering::SeqCst);
            }
        })
    };
    eventually("publishing has begun", || count.load(Ordering::SeqCst) > 5).await;
    what.await;
    until.store(count.load(Ordering::SeqCst) + 5, Ordering::SeqCst);
    publishing.await.unwrap();
    let said = (0..count.load(Ordering::SeqCst)).map(|number| number.to_string());
    let said: Vec<String> = said.collect();
    let mut read = Vec::new();
    for batch in copies.stored(copies.leader()) {
        for record in compress::records(&batch).unwrap() {
            let (_, record) = record.unwrap();
            read.push(String::from_utf8(record.value.unwrap().to_vec()).unwrap());
        }
    }
    assert_eq!(read, said);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_stops_hands_over_and_refuses_nothing() {
    for is_own_door in [true, false] {
        let copies = Arc::new(Copies::new(3, Some(3), options()).await);
        let first = copies.leader();
        let through = match is_own_door {
            true => first,
            false => copies.another_than(first),
        };
        let leaves = async {
            copies.nodes[usize::from(first.0)].broker.leave().await;
            eventually("another one leads", || copies.leader() != first).await;
        };
        publishing_meanwhile(Arc::clone(&copies), through, leaves).await;
        assert!(!copies.in_sync().contains(&first), "nobody waits for it");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_home_leads_again_once_it_has_everything() {
    let copies = Arc::new(Copies::new(3, Some(3), restless()).await);
    let home = copies.leader();
    let other = copies.another_than(home);
    copies.say(other, "a").await.unwrap();
    copies.lose(home, true);
    copies.say_surely(other, "b").await;
    assert_ne!(copies.leader(), home);
    let returns = async {
        copies.lose(home, false);
        eventually("the home leads", || copies.leader() == home).await;
    };
    returns.await;
    copies.all_have_the_same().await;
    assert_eq!(copies.say_surely(other, "c").await.offset.get(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_room_lets_others_lead() {
    let copies = Copies::new(3, Some(3), options()).await;
    let first = copies.leader();
    let other = copies.another_than(first);
    copies.say(other, "a").await.unwrap();
    let store = &copies.nodes[usize::from(first.0)].store;
    store.fill(true);
    store.fail_with(Some(AppendError::Full));
    eventually("another one leads", || copies.leader() != first).await;
    assert_eq!(copies.say_surely(other, "b").await.offset.get(), 1);
    assert!(!copies.in_sync().contains(&first), "nobody waits for it");
    store.fail_with(None);
    store.fill(false);
    eventually("its copy is in sync", || copies.in_sync().contains(&first)).await;
    copies.all_have_the_same().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copies_leave_a_node_that_drains() {
    let copies = Arc::new(Copies::new(4, Some(3), restless()).await);
    let first = copies.leader();
    let through = copies.another_than(first);
    let drains = async {
        let state = NodeState::Draining;
        let drain = Command::SetNodeState { id: first, state };
        copies.hub.agree(&drain).unwrap();
        let has_left = || {
            let state = copies.state();
            !state.is_held_by(first) && state.replicas.len() == 3 && state.isr.len() == 3
        };
        eventually("its copy lies elsewhere", has_left).await;
    };
    publishing_meanwhile(Arc::clone(&copies), through, drains).await;
    let store = &copies.nodes[usize::from(first.0)].store;
    let is_dropped = || !store.partitions().contains(&copies.id);
    eventually("what it had is dropped", is_dropped).await;
    copies
        .say(first, "through a node without a copy")
        .await
        .unwrap();
}
