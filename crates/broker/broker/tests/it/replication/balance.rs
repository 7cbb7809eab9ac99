//! Leadership of a topic's partitions is balanced across its replicas.

use std::time::Duration;

use broker::BrokerOptions;
use model::{NodeId, PartitionIndex, TopicName};
use sorted::SortedMap;
use test_broker::{eventually, options, until};
use wire::cursor::Cursor;

use super::Replicas;
use crate::calls::Calls as _;
use crate::fixtures::{new_topic, offset, topic};

fn eager_balancing() -> BrokerOptions {
    BrokerOptions {
        default_copies: 3,
        preferred_leader_delay: Duration::ZERO,
        ..options()
    }
}

impl Replicas {
    fn leader_counts(&self, name: &TopicName) -> SortedMap<NodeId, usize> {
        let mut leader_counts = SortedMap::new();
        let catalog = self.hub.catalog();
        for partition in &catalog.topic(name).unwrap().partitions {
            *leader_counts.entry(partition.leader.unwrap()).or_default() += 1;
        }
        leader_counts
    }

    async fn until_balanced(&self, name: &TopicName, expected: &[(u16, usize)]) {
        let expected: SortedMap<_, _> = expected
            .iter()
            .map(|(id, led)| (NodeId(*id), *led))
            .collect();
        until(async || self.leader_counts(name), |it| *it == expected).await;
    }
}

#[tokio::test(start_paused = true)]
async fn leadership_is_balanced_per_topic() {
    let mut cluster = Replicas::new(1, None, eager_balancing()).await;
    let broker = &cluster.nodes[0].broker;
    let busy = broker.create(new_topic("busy", 12)).await;
    broker.create(new_topic("other", 6)).await;
    // Create the 32 partitions of `__groups`, which must not disturb the balance.
    let cursor = Cursor::new(busy.id, [(PartitionIndex(0), offset(0))]);
    broker.commit_for("g", cursor).await;

    for id in [1, 2].map(NodeId) {
        cluster.hub.register(id);
        cluster
            .nodes
            .push(cluster.hub.start(id, eager_balancing()).await);
    }
    let busy = topic("busy");
    let other = topic("other");
    let even = [(0, 4), (1, 4), (2, 4)];
    cluster.until_balanced(&busy, &even).await;
    cluster
        .until_balanced(&other, &[(0, 2), (1, 2), (2, 2)])
        .await;

    eventually("all replicas are in sync", || {
        let catalog = cluster.hub.catalog();
        let topics = [&busy, &other].map(|name| catalog.topic(name).unwrap());
        let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
        partitions.all(|partition| partition.isr.len() == 3)
    })
    .await;
    cluster.until_balanced(&busy, &even).await;

    // A failed node's leaderships are spread evenly over the other nodes.
    cluster.hub.set_down(NodeId(1), true);
    cluster.until_balanced(&busy, &[(0, 6), (2, 6)]).await;
    cluster.until_balanced(&other, &[(0, 3), (2, 3)]).await;
    cluster.hub.set_down(NodeId(1), false);
    cluster.until_balanced(&busy, &even).await;
}
