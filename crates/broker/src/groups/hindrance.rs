//! What keeps a group from being changed for longer than somebody waits.

use model::{NodeId, PartitionIndex};

use super::Groups;
use super::route::partition_of;
use crate::error::{FetchError, GroupError, Outage};
use crate::remote::GroupRequest;
use crate::topics::internal::GROUPS_ID;

impl Groups {
    /// Refuses a change of a group that cannot be made durable before nodes come back. Readers of the group
    /// wait instead: for them that may be soon enough.
    pub(crate) fn check_hindrance(&self, ask: &GroupRequest) -> Result<(), GroupError> {
        match ask {
            GroupRequest::Reset { group, .. } | GroupRequest::Delete { group } => {
                let why = self.hindrance(group);
                why.map_or(Ok(()), |why| Err(FetchError::Unavailable(why).into()))
            }
            _ => Ok(()),
        }
    }

    fn hindrance(&self, group: &str) -> Option<Outage> {
        let catalog = self.node.catalog();
        let topic = catalog.topic_by_id(GROUPS_ID)?;
        self.hindrance_of(partition_of(topic, group))
    }

    /// The same for all groups of a partition of `__groups`.
    pub(super) fn hindrance_of(&self, index: PartitionIndex) -> Option<Outage> {
        let catalog = self.node.catalog();
        let state = catalog.topic_by_id(GROUPS_ID)?.partition(index)?;
        let me = self.node.id();
        let is_down = |id: &NodeId| *id != me && self.node.cluster.is_down(*id);
        let down = state.isr.iter().find(|id| is_down(id))?;
        if state.isr.iter().all(is_down) {
            return Some(Outage::CoordinatorDown(*down));
        }
        let why = Outage::GroupReplicaDown(*down);
        (!self.node.cluster.has_majority()).then_some(why)
    }
}
