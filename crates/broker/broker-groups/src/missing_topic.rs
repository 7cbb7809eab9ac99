//! Handles polls for a topic that does not exist yet: the consumer joins the group and waits for the topic.

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::GroupError;
use broker_api::{GroupPollRequest, GroupPollResponse, PollResponse};
use tokio::time::{Instant, sleep_until};

use super::Groups;
use super::coordinator::Coordinator;
use super::poll::heartbeat_interval;
use super::slot::ConsumerSlot;

impl Groups {
    /// Waits for a topic that a publish would create. Returns `None` once it exists, or an empty response on timeout.
    pub(super) async fn wait_for_topic(
        &self,
        coordinator: &Arc<Coordinator>,
        consumer_slot: &Arc<ConsumerSlot>,
        poll: &GroupPollRequest,
        session: Duration,
        until: Instant,
    ) -> Result<Option<GroupPollResponse>, GroupError> {
        let name = &poll.topic;
        if self.topics.find_expected(name).await?.is_some() {
            return Ok(None);
        }

        let slot = coordinator.stored_slot(consumer_slot)?;
        let expecting = self
            .topics
            .expected
            .expect(name, || self.topics.shared.waiters());
        let epoch = slot.subscription_epoch();

        let membership = loop {
            let nudge = slot.changed.notified();
            if slot.subscription_epoch() != epoch {
                break None;
            }
            if self.topics.by_name(name).is_some() {
                return Ok(None);
            }

            // Sends a heartbeat, and rejoins after a rebalance.
            let topics = || slot.topics_with([name.clone()].into_iter().collect());
            let membership = coordinator
                .join_before(&slot, &topics, session, until)
                .await?;
            slot.mark_subscribed_early(name);

            let now = Instant::now();
            if now >= until || self.node.is_closed() {
                break membership;
            }
            let next_beat = now + heartbeat_interval(session);
            tokio::select! {
                biased;
                () = expecting.waiter.notified() => {}
                () = nudge => {}
                () = sleep_until(until.min(next_beat)) => {}
            }
        };

        let assignment = membership.map(|membership| self.assignment(&membership));
        Ok(Some(GroupPollResponse {
            polled: PollResponse::before_topic(),
            assignment: assignment.unwrap_or_default(),
        }))
    }
}
