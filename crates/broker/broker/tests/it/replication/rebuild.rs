//! The replicas of a node that stays down are rebuilt elsewhere, and the node reclaims them when it returns.

use broker::TopicHealth;
use model::Mode;
use seglog::DiskSpace;
use test_broker::until;
use tokio::time::{Instant, sleep};

use super::*;
use crate::fixtures::{replicated_topic, topic_in_mode};

const DELAY: Duration = Duration::from_secs(60);
const RATE: usize = 100_000;
const MESSAGES: usize = 100;
/// Takes ten seconds at the rate.
const MESSAGE_BYTES: usize = 10 * RATE / MESSAGES;

fn rebuilding() -> BrokerOptions {
    BrokerOptions {
        rebuild_after: DELAY,
        rebuild_rate: RATE as u64,
        ..options()
    }
}

async fn fill(node: &ClusterNode, name: &TopicName) {
    for _ in 0..MESSAGES {
        node.send_texts(name, &["x".repeat(MESSAGE_BYTES)]).await;
    }
}

fn stored_bytes(node: &ClusterNode, topic: model::TopicId) -> usize {
    let logs = node
        .store
        .partitions()
        .into_iter()
        .filter(|it| it.topic == topic);
    logs.map(|log| node.store.size(log).unwrap() as usize).sum()
}

/// Waits until `is_done`, and checks that the delay and the rate have been kept since now.
async fn until_rebuilt(mut is_done: impl FnMut() -> bool) {
    let began = Instant::now();
    while !is_done() {
        assert!(began.elapsed() < DELAY * 2, "nothing was rebuilt");
        sleep(Duration::from_millis(100)).await;
    }
    let copying = began.elapsed().saturating_sub(DELAY).as_secs();
    assert!((9..15).contains(&copying), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_substitute_holds_the_replica_until_the_lost_node_returns() {
    let cluster = Replicas::new(4, Some(3), rebuilding()).await;
    fill(&cluster.nodes[0], &cluster.name).await;
    sleep(Duration::from_secs(5)).await;
    let replicas = cluster.state().replicas.clone();
    let lost = *replicas.iter().find(|it| it.0 != 0).unwrap();
    cluster.hub.set_down(lost, true);
    until_rebuilt(|| cluster.in_sync().len() == 3 && !cluster.in_sync().contains(&lost)).await;
    assert_eq!(cluster.send_retrying(NodeId(0), "after").await.copies, 3);
    let described = cluster.nodes[0]
        .topic_detailed(&cluster.name)
        .await
        .unwrap();
    assert_eq!(described.health, Some(TopicHealth::Ok));

    cluster.hub.set_down(lost, false);
    eventually("the node has reclaimed its place", || {
        cluster.state().replicas == replicas
    })
    .await;
    assert_eq!(cluster.stored(lost).len(), MESSAGES + 1);
}

#[tokio::test(start_paused = true)]
async fn appends_go_on_while_the_second_of_two_replicas_is_rebuilt() {
    let cluster = Replicas::new(3, Some(2), rebuilding()).await;
    fill(&cluster.nodes[0], &cluster.name).await;
    let lost = *cluster
        .state()
        .replicas
        .iter()
        .find(|it| it.0 != 0)
        .unwrap();
    cluster.hub.set_down(lost, true);
    sleep(DELAY + Duration::from_secs(3)).await;
    assert_eq!(
        cluster.send(NodeId(0), "meanwhile").await.unwrap().copies,
        1
    );
    eventually("there are two replicas again", || {
        cluster.in_sync().len() == 2
    })
    .await;
    assert!(!cluster.in_sync().contains(&lost));
}

#[tokio::test(start_paused = true)]
async fn a_substitute_keeps_the_replicas_spread_over_the_racks() {
    let hub = Hub::new(1);
    let mut nodes = Vec::new();
    let racks = ["a", "a", "b", "b", "c", "c"];
    for (id, rack) in (0..).map(NodeId).zip(racks) {
        hub.register_in_rack(id, rack);
        nodes.push(hub.start(id, rebuilding()).await);
    }
    let id = nodes[0].create(replicated_topic("t", 12, 3)).await.id;
    hub.set_down(NodeId(5), true);
    sleep(DELAY + Duration::from_secs(10)).await;
    for state in &hub.catalog().topic_by_id(id).unwrap().partitions {
        let mut used = Vec::from_iter(state.isr.iter().map(|it| racks[usize::from(it.0)]));
        used.sort_unstable();
        assert_eq!(used, ["a", "b", "c"], "{state:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_gossip_topic_is_stored_on_a_substitute_until_the_lost_node_returns() {
    let (hub, nodes) = Hub::with_options(3, rebuilding()).await;
    let created = nodes[0]
        .create(topic_in_mode("news", Mode::Gossip, Some(2)))
        .await;
    until_applied(&nodes).await;
    let homes = nodes[0].subscribers().remove(0).homes;
    let kept = &nodes[usize::from(homes[0].0)];
    let lost = homes[1];
    let substitute = nodes.iter().find(|it| !homes.contains(&it.id)).unwrap();
    fill(kept, &created.name).await;
    sleep(Duration::from_secs(5)).await;
    hub.set_down(lost, true);
    let lacking = || kept.monitor().status().partitions.lacking;
    let rebuilt = until_rebuilt(|| {
        let bytes = stored_bytes(substitute, created.id);
        let is_done = bytes >= MESSAGES * MESSAGE_BYTES;
        assert!(is_done || lacking() == 1, "{bytes}");
        is_done
    });
    let probed = async {
        while stored_bytes(substitute, created.id) == 0 {
            sleep(Duration::from_millis(100)).await;
        }
        until(async || substitute.check_in_sync().await, Result::is_ok)
            .await
            .unwrap();
        assert!(stored_bytes(substitute, created.id) >= MESSAGES * MESSAGE_BYTES);
    };
    tokio::join!(rebuilt, probed);
    eventually("the rebuild is reported", || lacking() == 0).await;
    let receipts = kept
        .publish(publish_of(&created.name, &["a"]), Acks::All)
        .await;
    assert_eq!(receipts.unwrap()[0].copies, 1);
    let described = kept.topic_detailed(&created.name).await.unwrap();
    assert_eq!(described.health, Some(TopicHealth::Ok));

    hub.set_down(lost, false);
    eventually("the substitute drops its copy", || {
        stored_bytes(substitute, created.id) == 0
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_substitute_gets_the_idle_logs_of_a_busy_topic() {
    let (hub, nodes) = Hub::with_options(4, rebuilding()).await;
    let created = nodes[0]
        .create(topic_in_mode("news", Mode::Gossip, Some(3)))
        .await;
    until_applied(&nodes).await;
    let homes = nodes[0].subscribers().remove(0).homes;
    let [busy, idle, lost] = [0, 1, 2].map(|it| &nodes[usize::from(homes[it].0)]);
    let substitute = nodes.iter().find(|it| !homes.contains(&it.id)).unwrap();
    fill(idle, &created.name).await;
    sleep(Duration::from_secs(5)).await;
    hub.set_down(lost.id, true);
    // The substitute cannot take the records when they are first announced.
    substitute.store.set_space(DiskSpace {
        used_bytes: 1 << 40,
        free_bytes: 1 << 20,
    });
    for second in 0..DELAY.as_secs() + 45 {
        if second == DELAY.as_secs() + 10 {
            substitute.report_health();
        }
        for _ in 0..20 {
            busy.send_texts(&created.name, &["x"]).await;
            sleep(Duration::from_millis(50)).await;
        }
    }
    assert!(stored_bytes(substitute, created.id) >= MESSAGES * MESSAGE_BYTES + 60_000);
}
