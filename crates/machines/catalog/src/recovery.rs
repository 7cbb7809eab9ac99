//! Disaster recovery: restarts a cluster from the catalog of one surviving node.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use model::{ClusterId, ClusterLineage, LeaderEpoch, NodeId};

use crate::{Catalog, PartitionState, Topic};

impl Catalog {
    /// Returns the catalog with which `survivor` restarts the cluster under the id `cluster`. All other nodes are
    /// fenced until they return, so that a lost node gets no new partitions. The survivor becomes the only replica of
    /// each partition whose ISR includes it, so that commits do not wait for lost replicas.
    #[must_use]
    pub fn recovered(mut self, survivor: NodeId, cluster: ClusterId) -> Self {
        self.cluster = Some(cluster);

        let others: Vec<NodeId> = self.nodes.keys().copied().collect();
        let nodes = Arc::make_mut(&mut self.nodes);
        for id in others.into_iter().filter(|id| *id != survivor) {
            if let Some(node) = nodes.get_mut(&id) {
                Arc::make_mut(node).fenced = true;
            }
        }

        let is_shared =
            |state: &PartitionState| state.isr.contains(&survivor) && state.replicas.len() > 1;
        let topics: Vec<Arc<Topic>> = self.topics().cloned().collect();
        for topic in topics
            .iter()
            .filter(|it| it.partitions.iter().any(|it| is_shared(it)))
        {
            self.alter_partitions(topic, |_, state| {
                if is_shared(state) {
                    state.replicas = vec![survivor];
                    state.isr = vec![survivor];
                    if state.leader != Some(survivor) {
                        state.leader = Some(survivor);
                        state.leader_epoch = LeaderEpoch(state.leader_epoch.0.saturating_add(1));
                    }
                }
            });
        }

        self.skip_producer_ids();
        self.revision = self.revision.saturating_add(1);
        self
    }
}

/// Explains why a node of cluster `theirs` cannot join `ours`. The text must make sense to the operators of both nodes.
pub(crate) fn other_cluster(theirs: ClusterId, ours: ClusterId) -> String {
    let (before, after) = match ours.lineage(theirs) {
        ClusterLineage::Later => (ours, theirs),
        ClusterLineage::Earlier => (theirs, ours),
        ClusterLineage::Split => {
            return format!(
                "one cluster was recovered from two of its nodes, as {ours} and as {theirs}; keep one of \
                 the two, and on each node of the other run `hark node recover --rejoin` with its id"
            );
        }
        ClusterLineage::Same | ClusterLineage::Unrelated => {
            return format!(
                "this node belongs to cluster {theirs}, not to {ours}; start it with the peers of its own \
                 cluster, or with an empty data directory"
            );
        }
    };
    format!(
        "cluster {before} was recovered from one of its nodes, and is {after} since; a node that still \
         belongs to {before} must rejoin: stop it, and run `hark node recover --rejoin {after}` with its --data"
    )
}
