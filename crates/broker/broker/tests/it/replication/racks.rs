//! Readers that name their rack are served by an in-sync replica there.

use broker::{ChainRead, FetchError, TopicKey};

use super::*;
use crate::chain_reads::request;
use crate::fixtures::replicated_topic;

#[tokio::test(start_paused = true)]
async fn a_follower_serves_its_rack_without_calling_the_leader() {
    let (hub, mut nodes) = (Hub::new(1), Vec::new());
    for (id, rack) in (0..).map(NodeId).zip(["a", "b", "c"]) {
        hub.register_in_rack(id, rack);
        nodes.push(hub.start(id, options()).await);
    }
    let created = nodes[0].create(replicated_topic("news", 1, 3)).await;
    until_applied(&nodes).await;
    let (key, index) = (TopicKey::Name(created.name.clone()), PartitionIndex(0));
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
    let read = ChainRead {
        reads_followers: true,
        ..request(&[(0, Offset::ZERO)], Duration::ZERO)
    };
    let part = follower.read_chains(&read).await.remove(0).unwrap();
    assert_eq!((part.next, part.end), (offset(2), offset(2)));

    hub.part([]);
    let beyond = ChainRead {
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
