//! Fails publishes early when a partition cannot commit them.
//!
//! A record is committed once all in-sync replicas have it. Removing a failed replica from the ISR takes a majority of
//! the voters. Without a majority the leader must not shrink the ISR on its own, because the unreachable replica may
//! have become the leader on the other side of a network partition.

use std::time::Duration;

use broker_api::Acks;
use broker_api::error::{Outage, PublishError};
use broker_partitions::replica::{AppendOutcome, Replica};
use tokio::time::{Instant, timeout_at};

use super::PublishService;
use super::check::AppendOptions;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl PublishService {
    pub fn check_replicas(&self, replica: &Replica, acks: Acks) -> Result<(), PublishError> {
        self.node.registration.check()?;
        if let Some((in_sync, needed)) = replica.isr_shortfall() {
            // Followers may have left the ISR because their disks are full. If this node's disk is full too, report
            // that as the cause.
            if self.node.headroom.is_reached() && !replica.is_internal() {
                return Err(PublishError::Full);
            }
            let why = Outage::BelowMinIsr { in_sync, needed };
            return Err(PublishError::LeaderUnavailable(why));
        }
        self.check_can_confirm(replica, acks)
    }

    /// Rejects a batch that cannot be committed until failed nodes return. The publisher learns immediately that
    /// nothing was written.
    fn check_can_confirm(&self, replica: &Replica, acks: Acks) -> Result<(), PublishError> {
        let is_confirmed = matches!(acks, Acks::All | Acks::Usual);
        if !is_confirmed || !replica.is_replicated() {
            return Ok(());
        }
        match self.node.blocking_replica(replica.id) {
            Some(down) => Err(PublishError::LeaderUnavailable(Outage::IsrCannotShrink(
                down,
            ))),
            None => Ok(()),
        }
    }

    /// Waits for the outcome of a locally written batch, until the deadline or until it can no longer be committed.
    pub(super) async fn confirmed(
        &self,
        replica: &Replica,
        AppendOptions { acks, until }: AppendOptions,
        outcome: impl Future<Output = AppendOutcome>,
    ) -> AppendOutcome {
        let mut outcome = std::pin::pin!(outcome);
        loop {
            let look = until.min(Instant::now() + CHECK_INTERVAL);
            if let Ok(outcome) = timeout_at(look, &mut outcome).await {
                return outcome;
            }
            if look == until || self.check_can_confirm(replica, acks).is_err() {
                return Err(PublishError::OutcomeUnknown(Outage::FollowersSilent));
            }
        }
    }

    /// Returns `refusal`, or a retriable error if the refusal depends on producer state and this node cannot confirm
    /// that it is still the leader.
    ///
    /// Producer state is stale on a deposed leader. An origin log needs no confirmation, because its leader never
    /// changes.
    pub(crate) async fn confirm_refusal(
        &self,
        replica: &Replica,
        refusal: PublishError,
    ) -> PublishError {
        let is_by_content = matches!(
            refusal,
            PublishError::Fenced | PublishError::OutOfOrder { .. }
        );
        if !is_by_content
            || replica.is_origin_log()
            || !replica.is_replicated()
            || self
                .node
                .is_epoch_now(replica.id, replica.leader_epoch())
                .await
        {
            return refusal;
        }
        PublishError::LeaderUnavailable(Outage::EpochUnconfirmed)
    }
}
