//! Partitions that can confirm nothing at the moment.
//!
//! A message counts once all copies in sync have it. When one of them is down, the controller agrees with a majority of the
//! voters that it is no longer in sync, and the others go on. Without a majority nobody can, and the leader must not
//! decide it alone: the copy that is down may lead elsewhere by then.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::Publishing;
use super::check::Asked;
use crate::api::Acks;
use crate::error::{Outage, PublishError};
use crate::replica::{Appended, Replica};

/// How often to check whether a batch can still be confirmed.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

impl Publishing {
    /// Refuses a batch that the leader could not commit.
    pub(super) fn check_replicas(&self, replica: &Replica, acks: Acks) -> Result<(), PublishError> {
        self.node.registration.check()?;
        if let Some((in_sync, needed)) = replica.lacks_copies() {
            let why = Outage::BelowMinIsr { in_sync, needed };
            return Err(PublishError::LeaderUnavailable(why));
        }
        self.check_can_confirm(replica, acks)
    }

    /// Refuses what could not be confirmed before the nodes that are down are back. So publishers hear it at once, and
    /// that nothing was written.
    fn check_can_confirm(&self, replica: &Replica, acks: Acks) -> Result<(), PublishError> {
        let is_confirmed = matches!(acks, Acks::All | Acks::Usual);
        if !is_confirmed || !replica.is_copied() {
            return Ok(());
        }
        let (me, catalog) = (self.node.id(), self.node.catalog());
        let in_sync = catalog.partition(replica.id).map(|state| &state.isr);
        let mut others = in_sync.into_iter().flatten().filter(|node| **node != me);
        let Some(down) = others.find(|node| self.node.cluster.is_down(**node)) else {
            return Ok(());
        };
        if self.node.cluster.has_majority() {
            return Ok(());
        }
        Err(PublishError::LeaderUnavailable(Outage::IsrCannotShrink(
            *down,
        )))
    }

    /// Waits for the outcome of a batch that is on this disk, for as long as the other copies may yet have it.
    pub(super) async fn confirmed(
        &self,
        replica: &Replica,
        Asked { acks, until }: Asked,
        outcome: impl Future<Output = Appended>,
    ) -> Appended {
        let mut outcome = std::pin::pin!(outcome);
        loop {
            let look = until.min(Instant::now() + LOOK_INTERVAL);
            if let Ok(outcome) = timeout_at(look, &mut outcome).await {
                return outcome;
            }
            if look == until || self.check_can_confirm(replica, acks).is_err() {
                return Err(PublishError::OutcomeUnknown(Outage::FollowersSilent));
            }
        }
    }

    /// The refusal of a batch by a partition that this node leads, or thinks it does.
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
            || !replica.is_copied()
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
