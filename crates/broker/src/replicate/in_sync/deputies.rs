//! Who leads a partition while its home cannot: what a node has led is shared by those that have copies in sync.

use std::collections::BTreeMap;

use catalog::{Catalog, Node, NodeState, PartitionState};
use model::{NodeId, PartitionId, TopicId};

/// The places of the partitions of one topic among those with the same home. Made for one catalog, when they are needed.
#[derive(Debug, Default)]
pub(super) struct Deputies(BTreeMap<TopicId, Vec<usize>>);

impl Deputies {
    /// The node that is to lead a partition, of those that have a copy in sync and are not `except`: the home, or else one
    /// that depends on nothing but this partition's copies, so that the others stay where they are when they change.
    pub(super) fn leader(
        &mut self,
        catalog: &Catalog,
        partition: PartitionId,
        agreed: &PartitionState,
        except: Option<NodeId>,
    ) -> Option<NodeId> {
        let node = |id: &NodeId| catalog.node(*id).filter(|node| !node.fenced);
        let in_sync = agreed.isr.iter().filter(|id| Some(**id) != except);
        let mut in_sync: Vec<&Node> = in_sync
            .filter_map(|id| node(id).map(|node| &**node))
            .collect();
        if let Some(home) = in_sync.iter().find(|node| Some(node.id) == agreed.home()) {
            return Some(home.id);
        }
        // One that is to lose its copies leads only if there is no other.
        if in_sync.iter().any(|node| node.state == NodeState::Active) {
            in_sync.retain(|node| node.state == NodeState::Active);
        }
        in_sync.sort_unstable_by_key(|node| node.id);
        let place = self.place(catalog, partition);
        let chosen = place.checked_rem(in_sync.len())?;
        in_sync.get(chosen).map(|node| node.id)
    }

    fn place(&mut self, catalog: &Catalog, partition: PartitionId) -> usize {
        let places = self.0.entry(partition.topic).or_insert_with(|| {
            let topic = catalog.topic_by_id(partition.topic);
            let mut counts: BTreeMap<Option<NodeId>, usize> = BTreeMap::new();
            let states = topic.iter().flat_map(|topic| &topic.partitions);
            let places = states.map(|state| {
                let count = counts.entry(state.home()).or_default();
                *count += 1;
                *count - 1
            });
            places.collect()
        });
        let place = places.get(partition.index.0 as usize);
        place.copied().unwrap_or_default()
    }
}
