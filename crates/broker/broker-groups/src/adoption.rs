//! Adopts the groups and queues that began at a fallback coordinator.
//!
//! A fallback coordinator stores nothing, so such a group exists only in the gossiped progress. Its regular coordinator
//! creates it from there. It can then be listed, reset and deleted, even if no member returns.

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::GroupError;
use groups::{GroupName, Request};
use sorted::SortedSet;
use tokio::time::sleep;

use super::coordinator::Coordinator;
use super::error::refused;
use super::{GROUPS, Groups};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Groups {
    pub async fn adopt_groups_regularly(self: Arc<Self>) {
        let mut earlier = SortedSet::new();
        loop {
            sleep(CHECK_INTERVAL).await;
            let orphans = self.orphans();

            // A deletion reaches the progress a moment after the coordinator, so wait for a second check.
            for group in orphans.intersection(&earlier) {
                if let Err(error) = Box::pin(self.adopt(group)).await {
                    tracing::debug!(%group, %error, "could not adopt a group of a fallback coordinator; retrying");
                }
            }
            earlier = orphans;
        }
    }

    /// Returns the groups in the gossiped progress that this node should coordinate, but does not have.
    fn orphans(&self) -> SortedSet<GroupName> {
        if !self.node.can_propose() || self.node.cluster.is_edge() {
            return SortedSet::new();
        }

        // An expired group keeps its progress, for members that are still cut off. It must not return.
        let oldest = self.node.time().before(self.node.options.commit_retention);
        let mut groups = self.progress.live_groups(oldest);

        // Without `__groups` no group has a coordinator, and any hub may create that topic.
        if GROUPS.exists_in(&self.node.catalog()) {
            groups.retain(|group| self.lacking_coordinator(group).is_some());
        }
        groups
    }

    /// Returns the regular coordinator of a group, if it runs on this node and does not have the group.
    fn lacking_coordinator(&self, group: &GroupName) -> Option<Arc<Coordinator>> {
        let index = GROUPS.partition_of(&self.node.catalog(), group.as_str().as_bytes())?;
        let coordinator = self.coordinators.get(index)?;
        let has_group = coordinator.with_machine(|it| it.has_group(group))
            || coordinator.queues.get(group).is_some();
        (!has_group).then_some(coordinator)
    }

    async fn adopt(&self, group: &GroupName) -> Result<(), GroupError> {
        // A node that has just returned may have the group's progress, but not yet its deletion.
        if !self.exchange.catch_up().await {
            return Ok(());
        }
        self.node.registration.check()?;
        self.prepare_coordinators(group.as_str()).await?;
        let Some(coordinator) = self.lacking_coordinator(group) else {
            return Ok(());
        };

        if self.progress.queue(group).is_some() {
            let adopted = self.queues.adopt_from_fallback(&coordinator, group);
            return adopted.await.map(drop);
        }

        let catalog = self.node.catalog();
        let mut positions = Vec::from_iter(coordinator.commits(group, None));
        positions.retain(|(log, _)| !catalog.is_deleted(log.topic));
        let committed = coordinator.commit(Request::Commit, group, None, positions);
        committed
            .await
            .map_err(|error| refused(&error, group.as_str(), ""))
    }
}
