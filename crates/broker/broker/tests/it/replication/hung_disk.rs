//! A node whose disk hangs steps aside, unless most disks do.

use std::sync::Arc;
use std::time::Duration;

use broker::{Acks, StoreCondition};
use model::{Mode, NodeId, PartitionId, PartitionIndex};
use seglog::Health;
use test_broker::eventually;
use tokio::time::{sleep, timeout};

use crate::cluster::{ClusterNode, Hub, until_applied};
use crate::fixtures::{publish_of, topic, topic_in_mode};

const MOVED_WITHIN: Duration = Duration::from_secs(5);

/// Starts three nodes with the topic "t" on all of them. In leader mode, the first one leads its first partition.
async fn cluster(mode: Mode) -> (Arc<Hub>, Vec<ClusterNode>) {
    let (hub, mut nodes, _) = Hub::with_topic(3, topic_in_mode("t", mode, Some(3))).await;
    if mode == Mode::Leader {
        eventually("all are in sync", || state(&hub).isr.len() == 3).await;
        nodes.sort_by_key(|node| Some(node.id) != state(&hub).leader);
    }
    for node in &nodes {
        node.report_health();
        send(node).await.unwrap();
    }
    until_applied(&nodes).await;
    (hub, nodes)
}

fn state(hub: &Hub) -> Arc<catalog::PartitionState> {
    let catalog = hub.catalog();
    let topic = catalog.topic(&topic("t")).unwrap().id;
    let index = PartitionIndex(0);
    Arc::clone(catalog.partition(PartitionId { topic, index }).unwrap())
}

/// Publishes to the first partition. Returns the nodes of the receipt, or `None` without one in a second.
async fn send(node: &ClusterNode) -> Option<Vec<NodeId>> {
    let mut publish = publish_of(&topic("t"), &["x"]);
    publish.partition = Some(PartitionIndex(0));
    let receipts = timeout(Duration::from_secs(1), node.publish(publish, Acks::Usual));
    Some(
        receipts.await.ok()?.ok()?[0]
            .nodes
            .iter()
            .copied()
            .collect(),
    )
}

async fn until_sent(node: &ClusterNode) -> Vec<NodeId> {
    loop {
        match send(node).await {
            Some(nodes) => return nodes,
            None => sleep(Duration::from_millis(100)).await,
        }
    }
}

#[tokio::test(start_paused = true)]
async fn publishes_bypass_a_hung_disk_until_it_has_recovered() {
    for mode in [Mode::Leader, Mode::Gossip] {
        let (_hub, nodes) = cluster(mode).await;
        let sick = &nodes[0];
        let well = &nodes[1];
        let condition = || well.monitor().health_of(sick.id).unwrap().condition;
        sick.store.hold();
        let stored_on = timeout(MOVED_WITHIN, until_sent(sick)).await.unwrap();
        assert!(!stored_on.contains(&sick.id), "{mode:?}");
        sleep(Duration::from_secs(60)).await;
        assert!(send(sick).await.is_some() && send(well).await.is_some());
        assert_eq!(condition(), StoreCondition::DiskSlow);

        sick.store.release();
        sleep(Duration::from_secs(15)).await;
        assert_eq!(condition(), StoreCondition::Ok);
        assert!(until_sent(sick).await.contains(&sick.id), "{mode:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn gossip_publishes_avoid_a_second_hung_disk() {
    for second in 1..3 {
        let (_hub, nodes) = cluster(Mode::Gossip).await;
        nodes[0].store.hold();
        timeout(MOVED_WITHIN, until_sent(&nodes[0])).await.unwrap();
        nodes[second].store.hold();
        nodes[0].store.release();
        let stored_on = timeout(MOVED_WITHIN, until_sent(&nodes[0])).await.unwrap();
        assert!(!stored_on.contains(&nodes[second].id));
    }
}

#[tokio::test(start_paused = true)]
async fn a_gossip_publish_waits_for_healthy_disks_only() {
    for (acks, sick) in [(Acks::All, 1), (Acks::Copies(2), 1), (Acks::Copies(2), 2)] {
        for is_killed in [false, true] {
            let (hub, nodes) = cluster(Mode::Gossip).await;
            if is_killed {
                hub.cut(nodes[sick].id, true);
            } else {
                nodes[sick].store.hold();
            }
            let published = timeout(
                MOVED_WITHIN,
                nodes[0].publish(publish_of(&topic("t"), &["x"]), acks),
            );
            let detected = async {
                sleep(Duration::from_secs(3)).await;
                hub.set_down(nodes[sick].id, is_killed);
            };
            let (receipts, ()) = tokio::join!(published, detected);
            assert_eq!(receipts.unwrap().unwrap()[0].copies, 2);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_gossip_publish_does_not_wait_for_a_hung_node_on_its_way() {
    for sick in 1..4 {
        let (_hub, nodes, name) = Hub::with_gossip_topic(4, 4).await;
        nodes.iter().for_each(ClusterNode::report_health);
        nodes[sick].store.hold();
        for round in 0..20 {
            let published = nodes[0].publish(publish_of(&name, &["x"]), Acks::All);
            let limit = if round == 0 {
                MOVED_WITHIN
            } else {
                Duration::from_millis(500)
            };
            let receipts = timeout(limit, published).await.unwrap().unwrap();
            assert_eq!(receipts[0].copies, 3);
            sleep(Duration::from_millis(700)).await;
        }
    }
}

/// A node whose disk hangs can lose its part in Raft, and then cannot propose the transfer itself.
#[tokio::test(start_paused = true)]
async fn the_controller_replaces_a_hung_leader_that_cannot_step_aside() {
    let (hub, nodes) = cluster(Mode::Leader).await;
    let sick = &nodes[0];
    let well = &nodes[1];
    hub.set_controller(well.id);
    hub.move_to_minority(sick.id);
    sick.store.hold();
    let stored_on = timeout(MOVED_WITHIN, until_sent(well)).await.unwrap();
    assert!(!stored_on.contains(&sick.id));
}

#[tokio::test(start_paused = true)]
async fn a_node_keeps_its_work_if_the_others_cannot_take_it() {
    let (_hub, nodes) = cluster(Mode::Gossip).await;
    nodes[1..]
        .iter()
        .for_each(|node| node.store.set_health(Health::Full));
    nodes[0].store.hold();
    tokio::join!(send(&nodes[0]), sleep(MOVED_WITHIN));
    nodes[0].store.release();
    assert_eq!(
        nodes[0].monitor().health_of(nodes[0].id).unwrap().condition,
        StoreCondition::DiskSlow
    );
    assert_eq!(send(&nodes[0]).await, Some(vec![nodes[0].id]));
}

#[tokio::test(start_paused = true)]
async fn a_follower_with_a_full_disk_leaves_the_isr_before_it_lags() {
    let (hub, nodes) = cluster(Mode::Leader).await;
    nodes[1].store.set_health(Health::Full);
    sleep(Duration::from_secs(1)).await;
    assert!(!state(&hub).isr.contains(&nodes[1].id));
    nodes[1].store.set_health(Health::Ok);
    eventually("it is back", || state(&hub).isr.len() == 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_was_slow_rejoins_early_only_if_it_is_needed() {
    let (hub, nodes) = cluster(Mode::Leader).await;
    let is_in_sync = || state(&hub).isr.contains(&nodes[1].id);
    nodes[1].store.hold();
    tokio::join!(send(&nodes[0]), sleep(MOVED_WITHIN));
    nodes[1].store.release();
    sleep(Duration::from_secs(2)).await;
    assert!(!is_in_sync());
    hub.set_down(nodes[2].id, true);
    sleep(Duration::from_secs(2)).await;
    assert!(is_in_sync());
    assert_eq!(send(&nodes[0]).await.map(|it| it.len()), Some(2));
}

#[tokio::test(start_paused = true)]
async fn leadership_settles_when_all_disks_are_slow() {
    let (hub, nodes) = cluster(Mode::Leader).await;
    let mut epochs = Vec::new();
    nodes.iter().for_each(|node| node.store.hold());
    for _ in 0..30 {
        tokio::join!(send(&nodes[0]), sleep(Duration::from_millis(2700)));
        let queued = Vec::from_iter(nodes.iter().map(|node| node.store.queued()));
        for (node, queued) in nodes.iter().zip(queued) {
            node.store.let_through(queued);
        }
        sleep(Duration::from_millis(10)).await;
        epochs.push(state(&hub).leader_epoch);
    }
    nodes.iter().for_each(|node| node.store.release());
    // The first leader cannot know that the idle disks are slow too.
    epochs.dedup();
    assert!(epochs.len() <= 2, "{epochs:?}");
}
