//! A member whose worker holds a message that others wait for: in a revoked partition, or at the end of a topic that has a
//! successor. The member waits for as long as the worker is seen working. This file has the case that nothing can be seen.

use std::time::Duration;

use hark_client::Request;
use http_api::TopicAnswer;
use terminal::output::note;
use tokio::time::Instant;
use wire::cursor::Cursor;

use super::leave::READER_PATIENCE;
use super::member::Member;
use super::pipe_reader::Doing;

/// A single look can be inconclusive by chance, so looks must be inconclusive for at least this long.
const DOUBT_MIN: Duration = Duration::from_secs(1);

/// The time at which the member stops waiting for a worker that it cannot observe.
#[derive(Debug, Clone, Copy)]
pub(super) struct HandoverDeadline {
    /// When the worker took the messages that this deadline is for.
    taken: Instant,
    at: Instant,
}

impl Member {
    /// Lets the group continue, one session timeout after the worker took its last message or was last seen working.
    pub(super) async fn end_overdue_handover(&mut self) {
        // A worker that keeps up needs no look.
        let taken = self.group.progress.in_hand_since();
        let Some(taken) = taken.filter(|taken| taken.elapsed() >= DOUBT_MIN) else {
            return;
        };
        let doing = self.reading.outlet.doing().await;
        let (now, limit) = (
            Instant::now(),
            self.group.membership.session().max(READER_PATIENCE),
        );
        let at = match (doing, self.handover) {
            (Doing::Asks, _) => return self.group.progress.finish(),
            (Doing::Works, _) => now + limit,
            (_, Some(deadline)) if deadline.taken == taken => deadline.at,
            _ => (taken + limit).max(now + DOUBT_MIN),
        };
        self.handover = Some(HandoverDeadline { taken, at });
        if now < at {
            return;
        }
        let at = now + DOUBT_MIN;
        self.handover = Some(HandoverDeadline { taken, at });
        if self.has_successor().await {
            // Without this commit no member would ever get another message.
            self.group.progress.finish();
        } else if self.group.progress.has_revoked() {
            note(
                "hark: the last message of a partition goes to another member: nobody can tell whether it was finished",
            );
            self.group.progress.abandon_revoked();
        }
    }

    /// Returns whether the topic being read has changed its mode or its number of partitions.
    async fn has_successor(&self) -> bool {
        let request = Request::get(&["admin", "topics", self.reading.topic.as_str()]);
        let request = request.answers_within(self.group.membership.session() / 2);
        let described = self.reading.context.client.ask::<TopicAnswer>(&request);
        let current = described.await.ok().and_then(|it| it.id.parse().ok());
        let read = self.group.progress.fetched.as_ref().map(Cursor::topic);
        current.is_some() && current != read
    }
}
