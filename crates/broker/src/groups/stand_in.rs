//! Groups whose coordinator is out of reach, or has lost too many copies to make anything durable.
//!
//! They read gossiped topics all the same: one of the nodes that reach each other stands in for the coordinators. It goes
//! on where the groups were, as far as [`super::progress`] tells, and keeps its members in memory only. Once their own
//! coordinator can work again, it sends them back.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use ::groups::Restoring;
use catalog::PartitionState;
use model::{LeaderEpoch, NodeId, PartitionIndex, TopicName};
use tokio::time::sleep;

use super::Groups;
use super::coordinator::Coordinator;
use super::error::stopping;
use super::log::Log;
use super::route::partition_of;
use crate::environment::Cluster;
use crate::error::{GroupError, Outage};
use crate::remote::GroupRequest;
use crate::topics::internal::GROUPS_ID;

/// In the place of a partition of `__groups`: the one that stands in.
pub(crate) const STAND_IN: PartitionIndex = PartitionIndex(u32::MAX);
/// How often those who wait for a coordinator look whether it can still work.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// How often it looks whether it is still needed.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);

impl Groups {
    /// The node that stands in for the coordinator of a group, if one does: the first that answers.
    pub(crate) fn stand_in(&self, ask: &GroupRequest) -> Option<NodeId> {
        match self.is_about_gossip(ask) {
            true => self.stand_in_of(ask.group()),
            false => None,
        }
    }

    fn is_about_gossip(&self, ask: &GroupRequest) -> bool {
        let is_found = |name: &TopicName| self.topics.gossiped_by_name(name).is_some();
        match ask {
            GroupRequest::Poll(poll)
            | GroupRequest::PollAfter(poll, _)
            | GroupRequest::PollWith(poll, _) => is_found(&poll.topic),
            GroupRequest::Commit(commit) => {
                self.topics.gossiped_by_id(commit.cursor.topic()).is_some()
            }
            GroupRequest::Subscribe(asked) => asked.topics.iter().all(is_found),
            GroupRequest::Unsubscribe { .. } => {
                self.topics.gossiped().iter().any(|it| it.is_listed())
            }
            GroupRequest::Describe { .. }
            | GroupRequest::Reset { .. }
            | GroupRequest::Delete { .. } => false,
        }
    }

    /// The same, whatever the group reads.
    pub(crate) fn stand_in_of(&self, group: &str) -> Option<NodeId> {
        if !is_needed(&*self.node.cluster, Some(group)) {
            return None;
        }
        let (me, catalog) = (self.node.id(), self.node.catalog());
        let mut nodes = catalog.nodes().map(|node| node.id);
        nodes.find(|id| *id == me || !self.node.cluster.is_down(*id))
    }

    /// Waits until a node has to stand in for the coordinator that is asked now; indefinitely if one does already.
    pub(crate) async fn until_stand_in(&self, ask: &GroupRequest) {
        if !self.is_about_gossip(ask) || self.stand_in(ask).is_some() {
            pending::<()>().await;
        }
        while self.stand_in(ask).is_none() {
            sleep(WATCH_INTERVAL).await;
        }
    }

    /// This node as the one that stands in.
    pub(crate) async fn local_stand_in(&self, group: &str) -> Result<Arc<Coordinator>, GroupError> {
        if self.node.is_closed() {
            return Err(stopping());
        }
        if !is_needed(&*self.node.cluster, Some(group)) {
            return Err(GroupError::CoordinatorUnavailable(
                Outage::CoordinatorRestored,
            ));
        }
        let inventory = self.topics.applied.inventory.lock().await;
        if let Some(known) = self.coordinators.at(STAND_IN) {
            return Ok(known);
        }
        let epoch = LeaderEpoch(0);
        let groups = self.restored(Restoring::new(), &inventory, epoch, Log::of_nothing());
        self.coordinators.begin(STAND_IN, &groups);
        tracing::info!("coordinators are out of reach: this node stands in for gossiped topics");
        let (cluster, groups_too) = (Arc::clone(&self.node.cluster), Arc::clone(&groups));
        tokio::spawn(async move {
            tokio::select! {
                () = Arc::clone(&groups_too).drive() => {}
                () = until_needless(&*cluster) => groups_too.stop(),
            }
        });
        Ok(groups)
    }
}

async fn until_needless(cluster: &dyn Cluster) {
    while is_needed(cluster, None) {
        sleep(LOOK_INTERVAL).await;
    }
}

/// Whether the coordinator of a group, or of any, cannot work.
fn is_needed(cluster: &dyn Cluster, group: Option<&str>) -> bool {
    if !cluster.has_majority() {
        return true;
    }
    let catalog = cluster.catalog();
    let Some(topic) = catalog.topic_by_id(GROUPS_ID) else {
        return false;
    };
    let is_lacking = |state: &Arc<PartitionState>| {
        let is_down = |leader| catalog.node(leader).is_none_or(|node| node.fenced);
        state.leader.is_none_or(is_down) || state.isr.len() < state.replicas.len().div_ceil(2)
    };
    match group {
        Some(group) => topic
            .partition(partition_of(topic, group))
            .is_some_and(is_lacking),
        None => topic.partitions.iter().any(is_lacking),
    }
}
