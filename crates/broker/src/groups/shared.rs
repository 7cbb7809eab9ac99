//! Detects two clients that use the same consumer name. The group treats them as one member, so both get the same
//! messages.
//!
//! A client has at most one poll per topic in flight, and a poll that it abandons is cancelled here too. So polls that
//! overlap for long, or repeatedly, come from different clients.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;
use std::pin::Pin;
use std::time::Duration;

use ::groups::{GroupName, InstanceId};
use model::TopicName;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::Groups;
use super::coordinator::Coordinator;
use crate::error::GroupError;
use crate::remote::message::groups::Visit;

/// Two polls that overlap for this long come from different clients.
const TOGETHER: Duration = Duration::from_millis(1500);
/// This many responses during an overlap, each within [`REMEMBERED`] of the last, also indicate two clients.
const ANSWERS: u32 = 10;
/// The time for which a name stays flagged after a detection. The warning repeats only after a longer gap.
const REMEMBERED: Duration = Duration::from_secs(60);

type Reader = (GroupName, InstanceId, TopicName);

/// The consumers that have a poll in flight or were recently flagged as duplicates.
#[derive(Debug, Default)]
pub(super) struct Shared(Mutex<BTreeMap<Reader, Polls>>);

#[derive(Debug, Default)]
struct Polls {
    open: usize,
    /// The number of polls that completed while another poll was open.
    beside: u32,
    last_beside: Option<Instant>,
    /// The time of the last detection.
    seen: Option<Instant>,
}

impl Polls {
    /// Records a detection. Returns true if the name was not flagged already.
    fn see(&mut self, now: Instant) -> bool {
        let before = self.seen.replace(now);
        before.is_none_or(|before| now.duration_since(before) >= REMEMBERED)
    }

    fn is_shared(&self, now: Instant) -> bool {
        is_recent(self.seen, now)
    }

    /// Returns whether the entry can be dropped.
    fn is_over(&self, now: Instant) -> bool {
        self.open == 0 && !self.is_shared(now) && !is_recent(self.last_beside, now)
    }
}

fn is_recent(seen: Option<Instant>, now: Instant) -> bool {
    seen.is_some_and(|seen| now.duration_since(seen) < REMEMBERED)
}

/// A guard that counts one poll as open until it is dropped.
#[derive(Debug)]
pub(super) struct Polling<'a> {
    shared: &'a Shared,
    reader: Reader,
}

impl Shared {
    async fn watching<T>(
        &self,
        reader: Reader,
        answer: Pin<&mut impl Future<Output = Result<T, GroupError>>>,
    ) -> Result<T, GroupError> {
        let polling = self.begin(reader);
        let watch = async {
            polling.until_together().await;
            if polling.look(Polls::see) {
                polling.warn();
            }
            pending::<Infallible>().await
        };
        tokio::select! {
            biased;
            answer = answer => {
                if answer.is_ok() && polling.answered() {
                    polling.warn();
                }
                answer
            }
            never = watch => match never {},
        }
    }

    fn begin(&self, reader: Reader) -> Polling<'_> {
        self.0.lock().entry(reader.clone()).or_default().open += 1;
        Polling {
            shared: self,
            reader,
        }
    }

    /// Drops expired entries.
    pub(super) fn forget(&self) {
        let now = Instant::now();
        self.0.lock().retain(|_, polls| !polls.is_over(now));
    }

    /// Returns the group's consumer names that are flagged as duplicates.
    pub(super) fn of(&self, group: &GroupName) -> Vec<InstanceId> {
        let (now, polls) = (Instant::now(), self.0.lock());
        let shared = polls.iter().filter(|(_, polls)| polls.is_shared(now));
        let of_group = shared.filter(|((of, ..), _)| of == group);
        of_group
            .map(|((_, consumer, _), _)| consumer.clone())
            .collect()
    }
}

impl Polling<'_> {
    /// Runs `check` on the state of this poll's consumer and topic, and returns its result.
    fn look(&self, look: impl FnOnce(&mut Polls, Instant) -> bool) -> bool {
        let mut polls = self.shared.0.lock();
        let known = polls.get_mut(&self.reader);
        known.is_some_and(|known| look(known, Instant::now()))
    }

    /// Completes if this poll overlaps an earlier one for [`TOGETHER`]. Only the later poll runs the timer.
    async fn until_together(&self) {
        let is_beside = || self.look(|polls, _| polls.open > 1);
        if !is_beside() {
            pending::<()>().await;
        }
        sleep(TOGETHER).await;
        if !is_beside() {
            pending::<()>().await;
        }
    }

    /// Records that the poll has completed. Returns true if that newly flags the name.
    fn answered(&self) -> bool {
        self.look(|polls, now| {
            if polls.open < 2 {
                return false;
            }
            let last = polls.last_beside.replace(now);
            if !is_recent(last, now) {
                polls.beside = 0;
            }
            polls.beside += 1;
            polls.beside >= ANSWERS && polls.see(now)
        })
    }

    fn warn(&self) {
        let (group, consumer, topic) = &self.reader;
        tracing::warn!(
            group = group.as_str(),
            consumer = consumer.as_str(),
            %topic,
            "two programs use the same consumer name, so both get the same messages: give each its own name"
        );
    }
}

impl Drop for Polling<'_> {
    fn drop(&mut self) {
        let mut polls = self.shared.0.lock();
        if let Some(known) = polls.get_mut(&self.reader) {
            known.open = known.open.saturating_sub(1);
            if known.is_over(Instant::now()) {
                polls.remove(&self.reader);
            }
        }
    }
}

impl Coordinator {
    /// Runs a poll while watching for another client with the same consumer name. The future is borrowed, because each
    /// async function that owned it would store another copy.
    pub(crate) async fn watching<T>(
        &self,
        (group, consumer, topic): (&str, &str, &TopicName),
        answer: Pin<&mut impl Future<Output = Result<T, GroupError>>>,
    ) -> Result<T, GroupError> {
        match (group.parse(), consumer.parse()) {
            (Ok(group), Ok(consumer)) => {
                let reader = (group, consumer, topic.clone());
                self.shared.watching(reader, answer).await
            }
            _ => answer.await,
        }
    }
}

impl Groups {
    /// Returns this node's activity records for a group's consumers. A duplicate name is encoded by listing it twice.
    pub(crate) fn visits_of(&self, group: &str) -> Vec<Visit> {
        let mut visits = self.visits.of(group);
        let Ok(name) = group.parse() else {
            return visits;
        };
        let shared = self.coordinators.all().into_iter();
        for consumer in shared.flat_map(|groups| groups.shared.of(&name)) {
            let visit = || Visit {
                consumer: consumer.as_str().to_owned(),
                ..Visit::default()
            };
            visits.extend([visit(), visit()]);
        }
        visits
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    /// Runs a poll that takes `time` milliseconds, and that its client abandons after `limit`.
    async fn poll(shared: &Shared, topic: &str, time: u64, limit: u64) {
        let reader = (
            "g".parse().unwrap(),
            "one".parse().unwrap(),
            topic.parse().unwrap(),
        );
        let answer = async {
            sleep(Duration::from_millis(time)).await;
            Ok(())
        };
        let answer = std::pin::pin!(answer);
        let polled = shared.watching(reader, answer);
        let _ = timeout(Duration::from_millis(limit), polled).await;
    }

    async fn program(shared: &Shared, topic: &str, time: u64, limit: u64, pause: u64) {
        for _ in 0..40 {
            poll(shared, topic, time, limit).await;
            sleep(Duration::from_millis(pause)).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_two_programs_that_read_the_same_share_a_name() {
        // Columns: second client's topic, poll duration, client timeout, pause between polls, expected detection.
        let cases = [
            ("t", 9000, 9999, 0, true),
            ("t", 50, 9999, 10, true),
            ("u", 9000, 9999, 0, false),
            // Abandoned polls do not count as a second client.
            ("none", 9000, 3000, 0, false),
            ("none", 50, 9999, 10, false),
        ];
        for (second, time, limit, pause, expected) in cases {
            let shared = Shared::default();
            let first = program(&shared, "t", time, limit, pause);
            if second == "none" {
                first.await;
            } else {
                tokio::join!(first, program(&shared, second, time, limit, pause));
            }
            let found = shared.of(&"g".parse().unwrap());
            assert_eq!(!found.is_empty(), expected, "{second} {time} {pause}");
            sleep(REMEMBERED).await;
            assert_eq!(shared.of(&"g".parse().unwrap()), [], "it is long ago");
            shared.forget();
            assert!(shared.0.lock().is_empty());
        }
    }
}
