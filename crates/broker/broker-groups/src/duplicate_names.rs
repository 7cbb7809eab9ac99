//! Detects two clients that use the same consumer name. The group treats them as one member, so both get the same
//! messages.
//!
//! A client has at most one poll per topic in flight, and when it abandons a poll, this node cancels the poll too. So
//! polls that overlap for long, or repeatedly, must come from different clients.

use std::convert::Infallible;
use std::future::pending;
use std::pin::Pin;
use std::time::Duration;

use broker_api::error::GroupError;
use groups::{GroupName, InstanceId};
use model::TopicName;
use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::time::{Instant, sleep};

use super::Groups;
use super::coordinator::Coordinator;
use crate::message::ActivityReport;

/// Two polls that overlap for this long come from different clients.
const OVERLAP_DURATION: Duration = Duration::from_millis(1500);
/// The number of polls that must complete while another poll is open before two clients are assumed. Each must follow
/// the previous one within [`FLAG_DURATION`].
const OVERLAP_COUNT: u32 = 10;
/// The time for which a name stays flagged after a detection. The warning is logged again only if the name has gone
/// undetected for longer than this.
const FLAG_DURATION: Duration = Duration::from_secs(60);

type PollKey = (GroupName, InstanceId, TopicName);

#[derive(Debug, Default)]
pub(super) struct DuplicateNameDetector(Mutex<SortedMap<PollKey, PollStats>>);

#[derive(Debug, Default)]
struct PollStats {
    open: usize,
    /// The number of polls that completed while another poll was open.
    overlaps: u32,
    last_overlap: Option<Instant>,
    flagged_at: Option<Instant>,
}

impl PollStats {
    fn flag(&mut self, now: Instant) -> bool {
        let before = self.flagged_at.replace(now);
        before.is_none_or(|before| now.duration_since(before) >= FLAG_DURATION)
    }

    fn is_shared(&self, now: Instant) -> bool {
        is_recent(self.flagged_at, now)
    }

    fn is_expired(&self, now: Instant) -> bool {
        self.open == 0 && !self.is_shared(now) && !is_recent(self.last_overlap, now)
    }
}

fn is_recent(flagged_at: Option<Instant>, now: Instant) -> bool {
    flagged_at.is_some_and(|flagged_at| now.duration_since(flagged_at) < FLAG_DURATION)
}

#[derive(Debug)]
pub(super) struct PollGuard<'a> {
    duplicate_names: &'a DuplicateNameDetector,
    reader: PollKey,
}

impl DuplicateNameDetector {
    async fn watch_poll<T>(
        &self,
        reader: PollKey,
        answer: Pin<&mut impl Future<Output = Result<T, GroupError>>>,
    ) -> Result<T, GroupError> {
        let polling = self.begin(reader);
        let watch = async {
            polling.until_long_overlap().await;
            if polling.check(PollStats::flag) {
                polling.warn();
            }
            pending::<Infallible>().await
        };
        tokio::select! {
            biased;
            answer = answer => {
                if answer.is_ok() && polling.record_completion() {
                    polling.warn();
                }
                answer
            }
            never = watch => match never {},
        }
    }

    fn begin(&self, reader: PollKey) -> PollGuard<'_> {
        self.0.lock().entry(reader.clone()).or_default().open += 1;
        PollGuard {
            duplicate_names: self,
            reader,
        }
    }

    pub(super) fn forget(&self) {
        let now = Instant::now();
        self.0.lock().retain(|_, polls| !polls.is_expired(now));
    }

    pub(super) fn of(&self, group: &GroupName) -> Vec<InstanceId> {
        let now = Instant::now();
        let polls = self.0.lock();
        let shared = polls.iter().filter(|(_, polls)| polls.is_shared(now));
        let of_group = shared.filter(|((of, ..), _)| of == group);
        of_group
            .map(|((_, consumer, _), _)| consumer.clone())
            .collect()
    }
}

impl PollGuard<'_> {
    fn check(&self, check: impl FnOnce(&mut PollStats, Instant) -> bool) -> bool {
        let mut polls = self.duplicate_names.0.lock();
        let known = polls.get_mut(&self.reader);
        known.is_some_and(|known| check(known, Instant::now()))
    }

    /// Completes if this poll overlaps an earlier one for [`OVERLAP_DURATION`]. Only the later poll runs the timer.
    async fn until_long_overlap(&self) {
        let is_overlapping = || self.check(|polls, _| polls.open > 1);
        if !is_overlapping() {
            pending::<()>().await;
        }
        sleep(OVERLAP_DURATION).await;
        if !is_overlapping() {
            pending::<()>().await;
        }
    }

    /// Records that the poll has completed. Returns true if that newly flags the name.
    fn record_completion(&self) -> bool {
        self.check(|polls, now| {
            if polls.open < 2 {
                return false;
            }
            let last = polls.last_overlap.replace(now);
            if !is_recent(last, now) {
                polls.overlaps = 0;
            }
            polls.overlaps += 1;
            polls.overlaps >= OVERLAP_COUNT && polls.flag(now)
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

impl Drop for PollGuard<'_> {
    fn drop(&mut self) {
        let mut polls = self.duplicate_names.0.lock();
        if let Some(known) = polls.get_mut(&self.reader) {
            known.open = known.open.saturating_sub(1);
            if known.is_expired(Instant::now()) {
                polls.remove(&self.reader);
            }
        }
    }
}

impl Coordinator {
    /// Runs a poll while watching for another client with the same consumer name. The poll's future is borrowed to save
    /// memory: each async function that took it by value would store another copy.
    pub(crate) async fn watch_poll<T>(
        &self,
        group: &str,
        consumer: &str,
        topic: &TopicName,
        answer: Pin<&mut impl Future<Output = Result<T, GroupError>>>,
    ) -> Result<T, GroupError> {
        match (group.parse(), consumer.parse()) {
            (Ok(group), Ok(consumer)) => {
                let reader = (group, consumer, topic.clone());
                self.duplicate_names.watch_poll(reader, answer).await
            }
            _ => answer.await,
        }
    }
}

impl Groups {
    /// Returns this node's activity records for a group's consumers. A consumer name that two clients share is reported
    /// by listing it more than once.
    pub(crate) fn activity_of(&self, group: &str) -> Vec<ActivityReport> {
        let mut visits = self.visits.of(group);
        let Ok(name) = group.parse() else {
            return visits;
        };
        let shared = self.coordinators.all().into_iter();
        for consumer in shared.flat_map(|groups| groups.duplicate_names.of(&name)) {
            let visit = || ActivityReport {
                consumer: consumer.as_str().to_owned(),
                ..ActivityReport::default()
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
    async fn poll(shared: &DuplicateNameDetector, topic: &str, time: u64, limit: u64) {
        let group = "g".parse().unwrap();
        let consumer = "one".parse().unwrap();
        let reader = (group, consumer, topic.parse().unwrap());
        let answer = async {
            sleep(Duration::from_millis(time)).await;
            Ok(())
        };
        let answer = std::pin::pin!(answer);
        let polled = shared.watch_poll(reader, answer);
        let _ = timeout(Duration::from_millis(limit), polled).await;
    }

    async fn program(
        shared: &DuplicateNameDetector,
        topic: &str,
        time: u64,
        limit: u64,
        pause: u64,
    ) {
        for _ in 0..40 {
            poll(shared, topic, time, limit).await;
            sleep(Duration::from_millis(pause)).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_overlapping_polls_of_one_topic_mark_a_consumer_name_as_shared() {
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
            let shared = DuplicateNameDetector::default();
            let first = program(&shared, "t", time, limit, pause);
            if second == "none" {
                first.await;
            } else {
                tokio::join!(first, program(&shared, second, time, limit, pause));
            }
            let found = shared.of(&"g".parse().unwrap());
            assert_eq!(!found.is_empty(), expected, "{second} {time} {pause}");
            sleep(FLAG_DURATION).await;
            assert_eq!(shared.of(&"g".parse().unwrap()), [], "the flag has expired");
            shared.forget();
            assert!(shared.0.lock().is_empty());
        }
    }
}
