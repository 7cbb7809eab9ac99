//! The fallback coordinator, which keeps groups reading gossip topics while their regular coordinator is unreachable or
//! has too few replicas to commit.
//!
//! The fallback coordinator is the reachable hub with the lowest id. An edge node that reaches no hub takes the role
//! itself. The fallback coordinator resumes from the offsets in [`super::progress`], and keeps members in memory only.
//! Once the regular coordinator works again, the fallback coordinator rejects requests, so that members return to the
//! regular one.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use broker_api::environment::Cluster;
use broker_api::error::{GroupError, Outage};
use broker_coordinator::{Coordinator as _, LOCAL_PARTITION};
use catalog::PartitionState;
use model::{NodeId, PartitionIndex, TopicName};
use tokio::time::sleep;

use super::coordinator::Coordinator;
use super::error::stopping;
use super::log::{Log, StateLoaders};
use super::member::name;
use super::queues::is_fallback_lease;
use super::{GROUPS, Groups};
use crate::message::GroupRequest;
use crate::message::queues::QueueRequest;

/// The pseudo partition of `__groups` that addresses the fallback coordinator.
pub(crate) const FALLBACK_PARTITION: PartitionIndex = LOCAL_PARTITION;
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

impl Groups {
    /// Returns the fallback coordinator's node if the request is about gossip topics and its group needs one.
    pub(crate) fn fallback_for(&self, request: &GroupRequest) -> Option<NodeId> {
        if self.is_about_gossip(request) {
            self.fallback_node(request.group())
        } else {
            None
        }
    }

    pub(crate) fn queue_uses_fallback(&self, group: &str) -> bool {
        let shared = name(group).ok().and_then(|it| self.progress.queue(&it));
        shared.is_some_and(|(topic, _)| self.topics.gossip_by_name(&topic).is_some())
            && self.fallback_node(group).is_some()
            && !self.node.is_closed()
    }

    fn is_about_gossip(&self, request: &GroupRequest) -> bool {
        let is_found = |name: &TopicName| self.topics.gossip_by_name(name).is_some();
        match request {
            GroupRequest::Poll(poll)
            | GroupRequest::PollAfter(poll, _)
            | GroupRequest::PollWith(poll, _) => is_found(&poll.topic),
            GroupRequest::Commit(commit) => self.topics.is_or_became_gossip(commit.cursor.topic()),
            GroupRequest::PollTopics(poll) | GroupRequest::PollPatterns(poll, _) => {
                !poll.names.is_empty() && poll.names.iter().all(is_found)
            }
            GroupRequest::CommitTopics(commit) => {
                let mut ids = commit.cursors.iter().map(|it| it.topic());
                !commit.cursors.is_empty() && ids.all(|id| self.topics.is_or_became_gossip(id))
            }
            GroupRequest::Subscribe(asked) | GroupRequest::SubscribeToPatterns(asked, _) => {
                asked.topics.iter().all(is_found)
            }
            GroupRequest::Unsubscribe { .. } => self.topics.has_listed_gossip_topic(),
            GroupRequest::Queue(request) => match &**request {
                QueueRequest::Take(take, _) => is_found(&take.topic),
                QueueRequest::Answer(answer) => {
                    answer.leases.iter().any(|it| is_fallback_lease(it))
                }
                _ => false,
            },
            GroupRequest::Describe { .. }
            | GroupRequest::Reset { .. }
            | GroupRequest::ResetWith(_)
            | GroupRequest::Delete { .. }
            | GroupRequest::Share(_)
            | GroupRequest::Transaction(_)
            | GroupRequest::Classic(_) => false,
        }
    }

    /// Returns the fallback coordinator's node if the group needs one, regardless of the group's topics.
    pub(crate) fn fallback_node(&self, group: &str) -> Option<NodeId> {
        if !is_needed(&*self.node.cluster, Some(group)) {
            return None;
        }
        let me = self.node.id();
        let catalog = self.node.catalog();
        let mut hubs = catalog.hubs().map(|node| node.id);
        hubs.find(|id| self.node.is_up(*id)).or(Some(me))
    }

    /// Waits until the request must switch to the fallback coordinator. Never completes if the request already uses the
    /// fallback coordinator.
    pub(crate) async fn until_fallback_needed(&self, request: &GroupRequest) {
        if !self.is_about_gossip(request) || self.fallback_for(request).is_some() {
            pending::<()>().await;
        }
        while self.fallback_for(request).is_none() {
            sleep(WATCH_INTERVAL).await;
        }
    }

    pub(crate) async fn local_fallback(&self, group: &str) -> Result<Arc<Coordinator>, GroupError> {
        if self.node.is_closed() {
            return Err(stopping());
        }
        if !is_needed(&*self.node.cluster, Some(group)) {
            return Err(GroupError::CoordinatorUnavailable(
                Outage::CoordinatorRestored,
            ));
        }

        if self.coordinators.get(FALLBACK_PARTITION).is_none() {
            // A node that has just started may not have read the gossiped progress yet.
            Box::pin(self.exchange.read_progress()).await;
        }

        let inventory = self.topics.applied.inventory.lock().await;
        if let Some(running) = self.coordinators.get(FALLBACK_PARTITION) {
            return Ok(running);
        }

        let log = Log::new(None, 0, self.new_clock());
        let groups = self.restored(StateLoaders::default(), &inventory, log);
        self.coordinators.insert(FALLBACK_PARTITION, &groups);
        tracing::info!(
            "group coordinators are unreachable; this node is the fallback coordinator for gossip topics"
        );

        let cluster = Arc::clone(&self.node.cluster);
        let fallback = Arc::clone(&groups);
        let host = Arc::clone(&self.coordinators);
        tasks::spawn(async move {
            tokio::select! {
                () = Arc::clone(&fallback).drive() => {}
                () = until_not_needed(&*cluster) => fallback.stop(),
            }
            host.remove(&fallback);
        });

        Ok(groups)
    }
}

async fn until_not_needed(cluster: &dyn Cluster) {
    while is_needed(cluster, None) {
        sleep(CHECK_INTERVAL).await;
    }
}

/// Returns whether the regular coordinator of `group` (of any group, if `None`) is unavailable.
fn is_needed(cluster: &dyn Cluster, group: Option<&str>) -> bool {
    if !cluster.has_majority() {
        return true;
    }
    let catalog = cluster.catalog();
    let is_lacking = |state: &PartitionState| {
        // A fenced leader is replaced within moments if another replica is in sync. A fallback coordinator for that short
        // time would only deliver messages twice.
        let is_up = |id: &NodeId| catalog.node(*id).is_some_and(|node| !node.fenced);
        let can_lead = state.leader.is_some() && state.isr.iter().any(is_up);
        !can_lead || state.isr.len() < state.replicas.len().div_ceil(2)
    };
    match group {
        Some(group) => GROUPS
            .state_of(&catalog, group.as_bytes())
            .is_some_and(is_lacking),
        None => GROUPS.states(&catalog).iter().any(|it| is_lacking(it)),
    }
}
