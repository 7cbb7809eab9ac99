//! The timeout for a worker whose activity cannot be observed.
//!
//! The worker is the program that reads the output. Other members wait while it processes a message of a revoked
//! partition, or one of the last messages from before a change of the topic's mode or partition count. They wait
//! without limit while a probe of `/proc` shows that the worker is busy. Otherwise this timeout applies.

use std::time::Duration;

use hark_client::Request;
use http_api::TopicAnswer;
use model::TopicId;
use terminal::output::note;
use tokio::time::Instant;

use super::leave::WORKER_GRACE_PERIOD;
use super::member::Member;
use super::reader_probe::ReaderActivity;

/// The minimum time for which probes of the worker must stay inconclusive before the member stops waiting. A single
/// probe can be inconclusive by chance.
const INCONCLUSIVE_MIN: Duration = Duration::from_secs(1);

/// The time at which the member stops waiting for a worker that it cannot observe.
#[derive(Debug, Clone, Copy)]
pub(super) struct HandoverDeadline {
    /// The time at which the worker read the messages that this deadline applies to.
    taken: Instant,
    at: Instant,
}

impl Member {
    /// Stops waiting for the worker one session timeout after it read its last message or was last seen busy, so that
    /// the group can continue. The wait lasts at least [`WORKER_GRACE_PERIOD`].
    pub(super) async fn end_overdue_handover(&mut self) {
        // Probing is costly, so probe the worker only if it has held its messages for `INCONCLUSIVE_MIN`.
        let taken = self.progress().processing_since();
        let Some(taken) = taken.filter(|taken| taken.elapsed() >= INCONCLUSIVE_MIN) else {
            return;
        };

        let reader_activity = self.reader.stdout.reader_activity().await;
        let now = Instant::now();
        let limit = self
            .driver
            .member
            .membership
            .session()
            .max(WORKER_GRACE_PERIOD);
        let at = match (reader_activity, self.handover) {
            (ReaderActivity::Waiting, _) => return self.progress_mut().finish(),
            (ReaderActivity::Busy, _) => now + limit,
            (_, Some(deadline)) if deadline.taken == taken => deadline.at,
            _ => (taken + limit).max(now + INCONCLUSIVE_MIN),
        };
        self.handover = Some(HandoverDeadline { taken, at });
        if now < at {
            return;
        }

        let at = now + INCONCLUSIVE_MIN;
        self.handover = Some(HandoverDeadline { taken, at });
        if self.has_successor().await {
            // The group reads the topic's new id only after the old id is fully committed, so assume that the worker is
            // done.
            self.progress_mut().finish();
        } else if self.progress().has_revoked() {
            note(
                "hark: the last message of a partition is redelivered to another member: cannot detect whether the worker finished it",
            );
            self.progress_mut().abandon_revoked();
        }
    }

    /// Returns whether the worker has uncommitted messages of a topic that has since changed its mode or its number of
    /// partitions, and so has a new id.
    async fn has_successor(&self) -> bool {
        let group = &self.driver.member;
        let client = &self.reader.context.client;
        let unassigned = group.topics.unassigned();
        for (topic, read) in unassigned.filter(|(_, id)| group.progress.is_held_back(*id)) {
            let request = Request::get(&["admin", "topics", topic]);
            let request = request.with_timeout(group.membership.session() / 2);
            let described = client.ask::<TopicAnswer>(&request).await;
            let current = described.ok().and_then(|it| it.id.parse::<TopicId>().ok());
            if current.is_some_and(|current| current != read) {
                return true;
            }
        }
        false
    }
}
