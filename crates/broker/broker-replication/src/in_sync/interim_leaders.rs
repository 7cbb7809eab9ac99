//! Chooses interim leaders, spreading the partitions of an unavailable preferred leader over their in-sync replicas.

use std::collections::HashMap;

use catalog::{Catalog, Node, NodeState, PartitionState};
use model::{NodeId, PartitionId, TopicId};
use sorted::Order as _;

/// Each partition's rank among its topic's partitions with the same preferred leader. Computed lazily, and valid for
/// one revision of the catalog.
#[derive(Debug, Default)]
pub(super) struct InterimLeaderRanks(HashMap<TopicId, Vec<usize>>);

impl InterimLeaderRanks {
    /// Chooses a partition's leader among the in-sync replicas that are not excluded. Chooses the preferred leader if
    /// it is among them. Otherwise the choice depends only on this partition's rank and ISR, so changes to other
    /// partitions do not affect it.
    pub(super) fn leader(
        &mut self,
        catalog: &Catalog,
        partition: PartitionId,
        agreed: &PartitionState,
        is_excluded: &dyn Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let node = |id: &NodeId| catalog.node(*id).filter(|node| !node.fenced);
        let in_sync = agreed.isr.iter().filter(|id| !is_excluded(**id));
        let mut in_sync: Vec<&Node> = in_sync
            .filter_map(|id| node(id).map(|node| &**node))
            .collect();
        let preferred = agreed.preferred_leader();
        if in_sync.iter().any(|node| Some(node.id) == preferred) {
            return preferred;
        }
        // A draining node leads only if no active node can.
        if in_sync.iter().any(|node| node.state == NodeState::Active) {
            in_sync.retain(|node| node.state == NodeState::Active);
        }
        in_sync.order_by(|a, b| a.id.cmp(&b.id));
        let place = self.place(catalog, partition);
        let chosen = place.checked_rem(in_sync.len())?;
        in_sync.get(chosen).map(|node| node.id)
    }

    fn place(&mut self, catalog: &Catalog, partition: PartitionId) -> usize {
        let places = self.0.entry(partition.topic).or_insert_with(|| {
            let topic = catalog.topic_by_id(partition.topic);
            let mut counts: HashMap<Option<NodeId>, usize> = HashMap::new();
            let states = topic.iter().flat_map(|topic| &topic.partitions);
            let places = states.map(|state| {
                let count = counts.entry(state.preferred_leader()).or_default();
                *count += 1;
                *count - 1
            });
            places.collect()
        });
        let place = places.get(partition.index.0 as usize);
        place.copied().unwrap_or_default()
    }
}
