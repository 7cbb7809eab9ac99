//! Partition counts per node. They are updated incrementally, because recounting would visit every partition of the
//! cluster for each new topic.

use model::{Mode, NodeId};
use sorted::SortedMap;

use crate::Topic;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ReplicaLoad {
    /// Partitions whose preferred leader is this node.
    pub preferred_leads: usize,
    pub leads: usize,
    /// Partitions with a replica on this node.
    pub holds: usize,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct ClusterLoad {
    nodes: SortedMap<NodeId, ReplicaLoad>,
    partitions: usize,
    gossip_topics: usize,
}

impl ClusterLoad {
    pub(crate) fn of(&self, node: NodeId) -> ReplicaLoad {
        self.nodes.get(&node).copied().unwrap_or_default()
    }

    pub(crate) const fn partitions(&self) -> usize {
        self.partitions
    }

    pub(crate) const fn gossip_topics(&self) -> usize {
        self.gossip_topics
    }

    pub(crate) fn add(&mut self, topic: &Topic) {
        self.partitions += topic.partitions.len();
        self.gossip_topics += usize::from(topic.mode == Mode::Gossip);
        self.count(topic, |count| *count += 1);
    }

    pub(crate) fn remove(&mut self, topic: &Topic) {
        self.partitions -= topic.partitions.len();
        self.gossip_topics -= usize::from(topic.mode == Mode::Gossip);
        self.count(topic, |count| *count -= 1);
        self.nodes.retain(|_, load| *load != ReplicaLoad::default());
    }

    fn count(&mut self, topic: &Topic, change: impl Fn(&mut usize)) {
        for state in &topic.partitions {
            for id in &state.replicas {
                change(&mut self.nodes.entry(*id).or_default().holds);
            }
            if let Some(preferred_leader) = state.preferred_leader() {
                change(
                    &mut self
                        .nodes
                        .entry(preferred_leader)
                        .or_default()
                        .preferred_leads,
                );
            }
            if let Some(leader) = state.leader {
                change(&mut self.nodes.entry(leader).or_default().leads);
            }
        }
    }
}
