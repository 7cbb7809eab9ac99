//! Two programs that use one consumer name: the group takes them for one member, so both get the same messages.
//!
//! A program waits for one answer of a topic at a time, and a poll that it gives up ends here too. So two polls that go on
//! side by side are of two programs.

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

/// Two polls that wait side by side for so long are of two programs.
const TOGETHER: Duration = Duration::from_millis(1500);
/// So are polls of which one was answered beside another one so often, within [`REMEMBERED`].
const ANSWERS: u32 = 10;
/// How long a name counts as shared after that was last seen. The log says it again after a longer pause.
const REMEMBERED: Duration = Duration::from_secs(60);

/// Who reads what.
type Reader = (GroupName, InstanceId, TopicName);

/// The consumers that read now, or that were found to be two.
#[derive(Debug, Default)]
pub(super) struct Shared(Mutex<BTreeMap<Reader, Polls>>);

#[derive(Debug, Default)]
struct Polls {
    open: usize,
    /// How many were answered while another one was open, and when the last was.
    beside: u32,
    last_beside: Option<Instant>,
    /// When it was last certain that there are two programs.
    seen: Option<Instant>,
}

impl Polls {
    /// It is certain. Whether that is news.
    fn see(&mut self, now: Instant) -> bool {
        let before = self.seen.replace(now);
        before.is_none_or(|before| now.duration_since(before) >= REMEMBERED)
    }

    fn is_shared(&self, now: Instant) -> bool {
        is_recent(self.seen, now)
    }

    /// Whether there is nothing left to remember.
    fn is_over(&self, now: Instant) -> bool {
        self.open == 0 && !self.is_shared(now) && !is_recent(self.last_beside, now)
    }
}

fn is_recent(seen: Option<Instant>, now: Instant) -> bool {
    seen.is_some_and(|seen| now.duration_since(seen) < REMEMBERED)
}

/// One poll, for as long as it goes on.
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

    /// Forgets what was long ago.
    pub(super) fn forget(&self) {
        let now = Instant::now();
        self.0.lock().retain(|_, polls| !polls.is_over(now));
    }

    /// The names of a group that two programs use.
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
    /// Looks at the polls of the same reader; whether two programs have now been found.
    fn look(&self, look: impl FnOnce(&mut Polls, Instant) -> bool) -> bool {
        let mut polls = self.shared.0.lock();
        let known = polls.get_mut(&self.reader);
        known.is_some_and(|known| look(known, Instant::now()))
    }

    /// Returns when the poll has gone on for long beside one that was there before. That one does not look, too.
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

    /// It was answered.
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
    /// Answers a poll, and looks meanwhile whether another program uses the same name. The poll is borrowed, because
    /// each future that owned it would hold a copy.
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
    /// What this node has heard of the consumers of a group. A name that two programs use stands there twice.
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

    /// A poll that takes `time` milliseconds. `limit` is how long its program waits.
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
        // The topic of the second program; how long a poll takes, and its program waits for it; the pause after it.
        let cases = [
            ("t", 9000, 9999, 0, true),
            ("t", 50, 9999, 10, true),
            ("u", 9000, 9999, 0, false),
            // Polls that are given up are no polls of others.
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
