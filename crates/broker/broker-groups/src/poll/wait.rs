//! Waits for records while sending the member's heartbeats.

use std::pin::pin;
use std::time::Duration;

use broker_api::error::GroupError;
use broker_partitions::node::budget::ResponseMemory;
use broker_read::{ActiveRead, Decoder, ScanOutput as _};
use futures_util::FutureExt as _;
use futures_util::future::ready;
use model::limits::HEARTBEAT_INTERVAL_MAX;
use tokio::time::{Instant, timeout_at};

use super::PollAttempt;
use crate::Groups;

type GroupRead = Box<ActiveRead<Decoder>>;

impl Groups {
    /// Waits for records. Returns `None` if the member's readable partitions have changed or it must rejoin.
    pub(super) async fn wait_as_member(
        &self,
        attempt: &PollAttempt<'_>,
        mut read: GroupRead,
        memory: &mut ResponseMemory,
    ) -> Result<Option<GroupRead>, GroupError> {
        if let Some(node) = attempt.options.prefer {
            let preferred = Box::pin(self.read.read_at(node, &mut read));
            let is_answered = tokio::select! {
                biased;
                is_answered = preferred => is_answered?,
                changed = Box::pin(attempt.until_changed()) => return changed.map(|()| None),
            };
            if is_answered {
                return Ok(Some(read));
            }
        }
        let interval = heartbeat_interval(attempt.membership.session_timeout);
        read.first_response_wait = read.first_response_wait.min(interval);
        // The first heartbeat is due at once: another member may have joined already.
        let mut next_beat = Instant::now();
        let interrupt = pin!(ready(()));
        read = self.read.wait_for_records(read, memory, interrupt).await?;
        let Some(deadline) = attempt
            .deadline
            .or_else(|| read.is_skipping().then(Instant::now))
        else {
            return Ok(Some(read));
        };
        while read.scan.output.is_empty() {
            // Created before the heartbeat, so that no rebalance is missed.
            let changed = attempt.slot.changed.notified();
            let now = Instant::now();
            let is_over = self.node.is_closed() || now >= deadline && !read.is_skipping();
            if !is_over || now >= next_beat || attempt.is_stale() {
                next_beat = now + interval;
                if attempt.has_changed().await? {
                    return Ok(None);
                }
            }
            if is_over {
                break;
            }
            let interrupt = timeout_at(next_beat.min(deadline), changed).map(drop);
            let interrupt = pin!(interrupt);
            read = self.read.wait_for_records(read, memory, interrupt).await?;
        }
        Ok(Some(read))
    }
}

impl PollAttempt<'_> {
    async fn until_changed(&self) -> Result<(), GroupError> {
        let interval = heartbeat_interval(self.membership.session_timeout);
        loop {
            let changed = self.slot.changed.notified();
            if self.has_changed().await? {
                return Ok(());
            }
            let _ = timeout_at(Instant::now() + interval, changed).await;
        }
    }

    /// Sends a heartbeat. Returns whether the member's assignment or its readable partitions have changed.
    async fn has_changed(&self) -> Result<bool, GroupError> {
        let membership = self.coordinator.heartbeat(self.slot, self.membership);
        if membership.await?.as_ref() != Some(self.membership) {
            return Ok(true);
        }
        Ok(self.is_withheld() && self.coordinator.claim(self.slot, &self.claim) != self.grant)
    }

    /// Returns whether another request of the same consumer has learned of a newer assignment.
    fn is_stale(&self) -> bool {
        let known = self.slot.membership();
        known.is_none_or(|known| known != *self.membership)
    }
}

pub(crate) fn heartbeat_interval(session_timeout: Duration) -> Duration {
    (session_timeout / 3).min(HEARTBEAT_INTERVAL_MAX)
}
