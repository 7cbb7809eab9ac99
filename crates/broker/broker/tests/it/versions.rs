//! The first use of a feature while a node is down.

use std::sync::Arc;

use broker::{Broker, NewTopic, TopicKind, UserChanges};
use model::{Mode, NodeId};
use test_broker::options;

use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub};
use crate::fixtures::topic;

const DOWN: NodeId = NodeId(2);

#[derive(Debug, Clone, Copy)]
enum Feature {
    Copies,
    MinInSync,
    Gossip,
    ModeChange,
    Compaction,
    Signing,
    Repartitioning,
    Users,
}

const FEATURES: [Feature; 8] = [
    Feature::Copies,
    Feature::MinInSync,
    Feature::Gossip,
    Feature::ModeChange,
    Feature::Compaction,
    Feature::Signing,
    Feature::Repartitioning,
    Feature::Users,
];

async fn try_feature(broker: &Broker, feature: Feature) -> Result<(), String> {
    let old = topic("old");
    let mut new = NewTopic::named(topic("new"));
    let outcome = match feature {
        Feature::Copies => {
            new.replication_factor = Some(2);
            broker.create_topic(new).await
        }
        Feature::MinInSync => {
            new.in_sync_min = Some(1);
            broker.create_topic(new).await
        }
        Feature::Gossip => {
            new.mode = Mode::Gossip;
            broker.create_topic(new).await
        }
        Feature::Signing => {
            new.mode = Mode::Gossip;
            new.kind = TopicKind::Signed;
            broker.create_topic(new).await
        }
        Feature::ModeChange => broker.switch_mode(&old, Mode::Gossip, None).await,
        Feature::Compaction => broker.set_compaction(&old, true).await,
        Feature::Repartitioning => broker.repartition(&old, 7).await,
        Feature::Users => {
            let added = broker.add_user("alice", UserChanges::default()).await;
            return added.map(drop).map_err(|error| error.to_string());
        }
    };
    outcome.map(drop).map_err(|error| error.to_string())
}

/// Starts nodes 0 and 1, and creates the topic `old`. Node [`DOWN`] is registered but never responds.
async fn with_a_node_down(register: fn(&Hub, NodeId)) -> (Arc<Hub>, Vec<ClusterNode>) {
    let hub = Hub::registered(2);
    register(&hub, DOWN);
    hub.fence(DOWN, true);
    let mut nodes = Vec::new();
    for id in 0..2 {
        nodes.push(hub.start(NodeId(id), options()).await);
    }
    let old = NewTopic::named(topic("old"));
    nodes[0].create(old).await;
    (hub, nodes)
}

/// A node that last ran an old release counts as upgraded, because it cannot return otherwise.
#[tokio::test(start_paused = true)]
async fn every_feature_works_while_a_node_is_down() {
    for feature in FEATURES {
        for register in [Hub::register, Hub::register_older] {
            let (hub, nodes) = with_a_node_down(register).await;
            assert!(hub.catalog().version() <= 1, "an unused version was raised");
            let outcome = try_feature(&nodes[0].broker, feature).await;
            assert_eq!(outcome, Ok(()), "{feature:?}");
        }
    }
}
