//! The time that a node has lived: how long it has run, and how long it was away in between.
//!
//! It needs no clock that anybody can set. While the node runs, the monotonic clock counts, and between two of its processes
//! the uptime of the machine. Only if that was started again, the time away is the difference of two civil times, and then of
//! those that [the clocks of the cluster](crate::clocks) agree on.

use std::time::Duration;

use bytes::{Buf, BufMut};
use model::{Instant, Timestamp};

use crate::environment::Uptime;

/// Most pauses that are kept apart.
const PAUSES_MAX: usize = 64;
const HEAD_BYTES: usize = 8 + 8 + 16 + 8;
const PAUSE_BYTES: usize = 16;

/// Milliseconds that a node had run in all. Before 0 is what was there before anybody counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct Moment(pub(crate) i64);

/// How long a node has run, and when it did not.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Lifetime {
    /// When this run began.
    begun: Moment,
    /// When the run before it was last seen.
    last_seen: Seen,
    /// In order. The one at `begun`, if any, is how long the node was away before this run.
    pauses: Vec<Pause>,
}

/// What time it was, in all ways in which that was known.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Seen {
    /// The civil time.
    pub(crate) time: Option<Timestamp>,
    pub(crate) uptime: Option<Uptime>,
}

impl Seen {
    /// How many milliseconds later this is, if that is known.
    fn since(&self, earlier: &Self) -> Option<i64> {
        if let (Some(uptime), Some(earlier)) = (self.uptime, earlier.uptime)
            && uptime.boot == earlier.boot
            && let Some(passed) = uptime.since.checked_sub(earlier.since)
        {
            return i64::try_from(passed.as_millis()).ok();
        }
        let (time, earlier) = (self.time?, earlier.time?);
        Some(time.as_millis().saturating_sub(earlier.as_millis()))
    }
}

/// The node did not run for a while.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Pause {
    /// All moments before this one are so much longer ago.
    before: Moment,
    millis: i64,
}

impl Lifetime {
    /// Of a node that runs for the first time, as far as this is known.
    pub(crate) const fn new() -> Self {
        Self {
            begun: Moment(1),
            last_seen: Seen {
                time: None,
                uptime: None,
            },
            pauses: Vec::new(),
        }
    }

    /// The moment at this time of the monotonic clock, which began with the run.
    pub(crate) fn at(&self, now: Instant) -> Moment {
        Moment(self.begun.0.saturating_add(millis_of(now)))
    }

    /// When this run began.
    pub(crate) const fn begun(&self) -> Moment {
        self.begun
    }

    /// Records what time it was when this run began, as far as the cluster is sure of it: how long the node was away
    /// follows from that. It may be told again, and otherwise.
    pub(crate) fn began_at(&mut self, began: &Seen) {
        let Some(millis) = began.since(&self.last_seen) else {
            return;
        };
        self.pauses.retain(|pause| pause.before != self.begun);
        if millis > 0 {
            let before = self.begun;
            self.pauses.push(Pause { before, millis });
        }
    }

    /// How long ago a moment is.
    pub(crate) fn age(&self, of: Moment, now: Moment) -> i64 {
        let away = self.pauses.iter().filter(|pause| of < pause.before);
        let away: i64 = away.map(|pause| pause.millis).sum();
        now.0.saturating_sub(of.0).saturating_add(away)
    }

    /// The last moment that is at least so long ago.
    pub(crate) fn before(&self, age: i64, now: Moment) -> Moment {
        let mut found = now.0.saturating_sub(age);
        for pause in self.pauses.iter().rev() {
            if found >= pause.before.0 {
                break;
            }
            let last = pause.before.0.saturating_sub(1);
            found = found.saturating_add(pause.millis).min(last);
            if found == last {
                break;
            }
        }
        Moment(found)
    }

    /// The first moment that is at most so long ago.
    pub(crate) fn since(&self, age: i64, now: Moment) -> Moment {
        let found = self.before(age, now);
        if self.age(found, now) > age {
            Moment(found.0.saturating_add(1))
        } else {
            found
        }
    }

    /// What the next run has to know, if this one is last seen now.
    pub(crate) fn encode(&self, now: Moment, seen: &Seen) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEAD_BYTES + self.pauses.len() * PAUSE_BYTES);
        out.put_i64(now.0);
        out.put_i64(seen.time.map_or(-1, Timestamp::as_millis));
        let uptime = seen.uptime.unwrap_or(Uptime {
            boot: [0; 16],
            since: Duration::ZERO,
        });
        out.put_slice(&uptime.boot);
        out.put_u64(u64::try_from(uptime.since.as_millis()).unwrap_or(u64::MAX));
        for pause in &self.pauses {
            out.put_i64(pause.before.0);
            out.put_i64(pause.millis);
        }
        out
    }

    /// Begins another run behind the one that has left this; `None` when it makes no sense.
    pub(crate) fn resume(mut saved: &[u8]) -> Option<Self> {
        let pauses = saved.len().checked_sub(HEAD_BYTES)?;
        if !pauses.is_multiple_of(PAUSE_BYTES) {
            return None;
        }
        let begun = Moment(saved.get_i64().saturating_add(1));
        let time = Timestamp::from_millis(saved.get_i64());
        let mut boot = [0; 16];
        saved.copy_to_slice(&mut boot);
        let since = Duration::from_millis(saved.get_u64());
        let uptime = (boot != [0; 16]).then_some(Uptime { boot, since });
        let last_seen = Seen { time, uptime };
        let mut pauses = Vec::new();
        while saved.has_remaining() {
            let before = Moment(saved.get_i64());
            let millis = saved.get_i64();
            pauses.push(Pause { before, millis });
        }
        let is_sound = pauses.is_sorted_by_key(|pause| pause.before)
            && pauses.iter().all(|it| it.millis >= 0 && it.before <= begun);
        let mut resumed = Self {
            begun,
            last_seen,
            pauses,
        };
        resumed.join_pauses();
        is_sound.then_some(resumed)
    }

    /// Of the two oldest pauses that are too many one is made, where the first was: what came between them counts as younger
    /// than it is.
    fn join_pauses(&mut self) {
        while self.pauses.len() >= PAUSES_MAX {
            let second = self.pauses.remove(1);
            if let Some(first) = self.pauses.first_mut() {
                first.millis = first.millis.saturating_add(second.millis);
            }
        }
    }
}

fn millis_of(now: Instant) -> i64 {
    i64::try_from(now.as_nanos() / 1_000_000).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

    fn time(millis: i64) -> Seen {
        Seen {
            time: Timestamp::from_millis(millis),
            uptime: None,
        }
    }

    /// Each run lasts an hour, and begins at one of these times.
    fn after(runs: &[i64]) -> Lifetime {
        let mut lifetime = Lifetime::new();
        for begins in runs {
            lifetime.began_at(&time(*begins));
            let end = lifetime.at(Instant::ZERO.after(Duration::from_secs(3600)));
            lifetime = Lifetime::resume(&lifetime.encode(end, &time(begins + HOUR))).unwrap();
        }
        lifetime
    }

    #[test]
    fn what_was_there_before_a_pause_has_aged_meanwhile() {
        // Away for two hours, and then for ten.
        let mut lifetime = after(&[0, 3 * HOUR]);
        lifetime.began_at(&time(14 * HOUR));
        let now = lifetime.at(Instant::ZERO);
        for (moment, age) in [
            (now, 0),
            (Moment(now.0 - 1), 10 * HOUR + 1),
            (Moment(now.0 - HOUR), 11 * HOUR),
            (Moment(now.0 - HOUR - 2), 13 * HOUR + 2),
            (Moment(1), 14 * HOUR + 2),
        ] {
            assert_eq!(lifetime.age(moment, now), age, "{moment:?}");
            assert_eq!(lifetime.before(age, now), moment, "{age}");
            assert_eq!(lifetime.since(age, now), moment, "{age}");
        }
        // While it was away there were no moments.
        assert_eq!(lifetime.before(5 * HOUR, now), Moment(now.0 - 1));
        assert_eq!(lifetime.since(5 * HOUR, now), now);
    }

    #[test]
    fn a_pause_counts_once_its_length_is_known() {
        let mut lifetime = after(&[0]);
        let (now, old) = (lifetime.at(Instant::ZERO), Moment(5));
        for (known, away) in [
            (Seen::default(), 0),
            (time(5 * HOUR), 4 * HOUR),
            // More clocks were heard.
            (time(2 * HOUR), HOUR),
            // A clock that went back.
            (time(0), 0),
        ] {
            lifetime.began_at(&known);
            assert_eq!(lifetime.age(old, now), HOUR - 3 + away, "{known:?}");
        }
    }

    #[test]
    fn the_uptime_of_the_machine_is_believed_first() {
        let seen = |boot, hours: u64, time: i64| Seen {
            time: Timestamp::from_millis(time * HOUR),
            uptime: Some(Uptime {
                boot: [boot; 16],
                since: Duration::from_secs(hours * 3600),
            }),
        };
        for (began, away) in [
            // The clock was set meanwhile.
            (seen(1, 12, 999), 2),
            (seen(1, 12, 0), 2),
            // The machine was started again, or the uptime is that of a container.
            (seen(2, 1, 105), 5),
            (seen(1, 1, 105), 5),
            (time(107 * HOUR), 7),
        ] {
            let end = Moment(HOUR);
            let saved = Lifetime::new().encode(end, &seen(1, 10, 100));
            let mut lifetime = Lifetime::resume(&saved).unwrap();
            lifetime.began_at(&began);
            let now = lifetime.at(Instant::ZERO);
            assert_eq!(lifetime.age(end, now), away * HOUR + 1, "{began:?}");
        }
    }

    #[test]
    fn however_many_pauses_nothing_is_told_to_be_older_than_it_is() {
        let runs: Vec<i64> = (0..200).map(|run| run * 2 * HOUR).collect();
        let mut lifetime = after(&runs);
        lifetime.began_at(&time(400 * HOUR));
        assert!(lifetime.pauses.len() <= PAUSES_MAX);
        let now = lifetime.at(Instant::ZERO);
        for run in 0..200 {
            let age = lifetime.age(Moment(run * HOUR + run + 1), now);
            let real = (400 - run * 2) * HOUR + 1000;
            assert!(age <= real, "{run}: {age} {real}");
        }
        assert!(lifetime.age(Moment(1), now) > 399 * HOUR);
    }

    #[test]
    fn damaged_bytes_are_refused() {
        let bytes = after(&[0, 2 * HOUR]).encode(Moment(9 * HOUR), &time(5));
        assert!(Lifetime::resume(&bytes).is_some());
        assert!(Lifetime::resume(&bytes[..15]).is_none());
        assert!(Lifetime::resume(&bytes[..17]).is_none());
        let mut later = bytes;
        later[0] = 0x80;
        assert!(Lifetime::resume(&later).is_none());
    }
}
