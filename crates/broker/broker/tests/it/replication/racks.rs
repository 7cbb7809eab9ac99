//! Readers that name their rack are served by an in-sync replica there.

use broker::{ChainReadRequest, FetchError, TopicNameOrId};
use model::Mode;

use super::*;
use crate::chain_reads::request;
use crate::fixtures::{replicated_topic, topic_in_mode};

async fn three_racks() -> (Arc<Hub>, Vec<ClusterNode>) {
    let hub = Hub::new(1);
    let mut nodes = Vec::new();
    for (id, rack) in (0..).map(NodeId).zip(["a", "b", "c"]) {
        hub.register_in_rack(id, rack);
        nodes.push(hub.start(id, options()).await);
    }
    (hub, nodes)
}

#[tokio::test(start_paused = true)]
async fn a_follower_serves_its_rack_without_calling_the_leader() {
    let (hub, nodes) = three_racks().await;
    let created = nodes[0].create(replicated_topic("news", 1, 3)).await;
    until_applied(&nodes).await;
    let key = TopicNameOrId::Name(created.name.clone());
    let index = PartitionIndex(0);
    let near = |rack| {
        nodes[0]
            .replicas_in_rack(&key, &[index], rack)
            .unwrap()
            .1
            .get(&index)
            .copied()
    };
    assert_eq!(
        ["a", "b", "c", "d"].map(near),
        [Some(NodeId(0)), Some(NodeId(1)), Some(NodeId(2)), None]
    );

    let leader = created.partitions[0].leader.unwrap();
    let follower = nodes.iter().rfind(|it| it.id != leader).unwrap();
    nodes[0].send_texts(&created.name, &["a", "b"]).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    hub.part([leader]);
    let read = ChainReadRequest {
        reads_followers: true,
        ..request(&[(0, Offset::ZERO)], Duration::ZERO)
    };
    let part = follower.read_chains(&read).await.remove(0).unwrap();
    assert_eq!((part.next, part.end), (offset(2), offset(2)));

    hub.part([]);
    let beyond = ChainReadRequest {
        reads_followers: true,
        ..request(&[(0, offset(3))], Duration::ZERO)
    };
    for node in &nodes {
        let read = node.read_chains(&beyond).await.remove(0);
        assert!(
            matches!(read, Err(FetchError::OutOfRange { .. })),
            "{read:?}"
        );
    }

    hub.set_down(follower.id, true);
    let rack = ["a", "b", "c"][usize::from(follower.id.0)];
    eventually("the replica is no longer offered", || near(rack).is_none()).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_whose_disk_hangs_refers_its_readers_to_a_healthy_one() {
    for mode in [Mode::Leader, Mode::Gossip] {
        let (_hub, nodes) = three_racks().await;
        let created = nodes[0].create(topic_in_mode("news", mode, Some(3))).await;
        until_applied(&nodes).await;
        nodes.iter().for_each(ClusterNode::report_health);
        let key = TopicNameOrId::Name(created.name.clone());
        let index = PartitionIndex(0);
        let near = |asked: &ClusterNode| {
            let (_, near) = asked.replicas_in_rack(&key, &[index], "a").unwrap();
            near.get(&index).copied()
        };
        nodes[1].send_texts(&created.name, &["a"]).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!([&nodes[0], &nodes[1]].map(near), [Some(NodeId(0)); 2]);

        nodes[0].store.hold();
        let mut publish = publish_of(&created.name, &["b"]);
        publish.partition = (mode == Mode::Leader).then_some(index);
        let stuck = nodes[1].publish(publish, Acks::Leader);
        let _ = tokio::join!(
            timeout(Duration::from_secs(5), stuck),
            tokio::time::sleep(Duration::from_secs(5))
        );
        assert_eq!(near(&nodes[1]), None, "{mode:?}");
        assert!(
            near(&nodes[0]).is_some_and(|it| it != NodeId(0)),
            "{mode:?}"
        );
        assert_eq!(
            nodes[0].routes_elsewhere(&key, &[index]).len(),
            1,
            "{mode:?}"
        );
    }
}
