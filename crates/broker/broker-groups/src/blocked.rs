//! Detects that a group cannot be changed until failed nodes return, so that requests can fail fast.

use broker_api::error::{FetchError, GroupError, Outage};
use model::{NodeId, PartitionIndex};

use super::{GROUPS, Groups};
use crate::message::GroupRequest;

impl Groups {
    /// Rejects a reset or deletion that cannot be persisted while nodes are down. Polls and commits wait instead.
    pub(crate) fn check_not_blocked(&self, request: &GroupRequest) -> Result<(), GroupError> {
        match request {
            GroupRequest::Reset { .. }
            | GroupRequest::ResetWith(_)
            | GroupRequest::Delete { .. } => {
                let why = self.blocked_reason(request.group());
                why.map_or(Ok(()), |why| Err(FetchError::Unavailable(why).into()))
            }
            _ => Ok(()),
        }
    }

    /// Returns true if this node is cut off from the majority, so that the group may have a coordinator that it cannot
    /// learn of.
    pub fn is_cut_off_from(&self, group: &str) -> bool {
        GROUPS.is_cut_off(&self.node, group.as_bytes())
    }

    fn blocked_reason(&self, group: &str) -> Option<Outage> {
        let index = GROUPS.partition_of(&self.node.catalog(), group.as_bytes())?;
        self.partition_blocked_reason(index)
    }

    pub(super) fn partition_blocked_reason(&self, index: PartitionIndex) -> Option<Outage> {
        let catalog = self.node.catalog();
        let state = GROUPS.state(&catalog, index)?;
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
