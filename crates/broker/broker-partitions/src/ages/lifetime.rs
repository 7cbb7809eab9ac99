//! A clock that counts a node's run time and downtime across restarts. Setting the wall clock does not affect it.
//!
//! The monotonic clock measures run time, and the machine's uptime measures the downtime between two processes. Only
//! after a reboot is the downtime computed from wall-clock times, and then from the time that the cluster agrees on.

use std::time::Duration;

use broker_api::environment::Uptime;
use bytes::{Buf, BufMut};
use model::{Instant, Timestamp};

/// The maximum number of pauses (downtimes between two runs) that are stored separately. Older ones are merged.
const PAUSES_MAX: usize = 64;
const HEAD_BYTES: usize = 8 + 8 + 16 + 8;
const PAUSE_BYTES: usize = 16;

/// A point in a node's total run time, in milliseconds. Negative values precede the start of tracking.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct RunTimePoint(pub i64);

/// A node's total run time, and the pauses between its runs. A *run* lasts from the start of the process to its exit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunTimeHistory {
    begun: RunTimePoint,
    /// The clocks as last saved by the previous run.
    last_reading: ClockReading,
    /// The pauses between runs, oldest first. A pause at `begun` is the downtime before the current run.
    pauses: Vec<Pause>,
}

/// A simultaneous reading of the wall clock and the machine's uptime, where available.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ClockReading {
    pub time: Option<Timestamp>,
    pub uptime: Option<Uptime>,
}

impl ClockReading {
    /// Returns the milliseconds elapsed since `earlier`. Prefers the uptime unless the machine has rebooted.
    fn since(&self, earlier: &Self) -> Option<i64> {
        if let (Some(uptime), Some(earlier)) = (self.uptime, earlier.uptime)
            && uptime.boot == earlier.boot
            && let Some(passed) = uptime.since.checked_sub(earlier.since)
        {
            return i64::try_from(passed.as_millis()).ok();
        }
        let time = self.time?;
        let earlier = earlier.time?;
        Some(time.as_millis().saturating_sub(earlier.as_millis()))
    }
}

/// The downtime between two runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Pause {
    /// The start of the run after the pause. The pause adds `millis` to the age of all earlier moments.
    before: RunTimePoint,
    millis: i64,
}

impl RunTimeHistory {
    pub(crate) const fn new() -> Self {
        Self {
            begun: RunTimePoint(1),
            last_reading: ClockReading {
                time: None,
                uptime: None,
            },
            pauses: Vec::new(),
        }
    }

    /// Converts a reading of the monotonic clock, which is zero at the start of the run.
    pub fn at(&self, now: Instant) -> RunTimePoint {
        RunTimePoint(self.begun.0.saturating_add(millis_of(now)))
    }

    pub(crate) const fn begun(&self) -> RunTimePoint {
        self.begun
    }

    /// Sets the clock reading at the start of this run, which determines the downtime before it. A later call replaces
    /// the estimate.
    pub fn began_at(&mut self, began: &ClockReading) {
        let Some(millis) = began.since(&self.last_reading) else {
            return;
        };
        self.pauses.retain(|pause| pause.before != self.begun);
        if millis > 0 {
            let before = self.begun;
            self.pauses.push(Pause { before, millis });
        }
    }

    /// Returns the milliseconds from `of` to `now`, including downtime.
    pub fn age(&self, of: RunTimePoint, now: RunTimePoint) -> i64 {
        let away = self.pauses.iter().filter(|pause| of < pause.before);
        let away: i64 = away.map(|pause| pause.millis).sum();
        now.0.saturating_sub(of.0).saturating_add(away)
    }

    /// Returns the latest moment that is at least `age` milliseconds old.
    pub fn before(&self, age: i64, now: RunTimePoint) -> RunTimePoint {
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
        RunTimePoint(found)
    }

    /// Returns the earliest moment that is at most `age` milliseconds old.
    pub fn since(&self, age: i64, now: RunTimePoint) -> RunTimePoint {
        let found = self.before(age, now);
        if self.age(found, now) > age {
            RunTimePoint(found.0.saturating_add(1))
        } else {
            found
        }
    }

    /// Encodes the state from which the next run resumes.
    pub fn encode(&self, now: RunTimePoint, seen: &ClockReading) -> Vec<u8> {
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

    /// Starts a new run from the state that the previous run saved. Returns `None` if the bytes are invalid.
    pub(crate) fn resume(mut saved: &[u8]) -> Option<Self> {
        let pauses = saved.len().checked_sub(HEAD_BYTES)?;
        if !pauses.is_multiple_of(PAUSE_BYTES) {
            return None;
        }

        let begun = RunTimePoint(saved.get_i64().saturating_add(1));
        let time = Timestamp::from_millis(saved.get_i64());
        let mut boot = [0; 16];
        saved.copy_to_slice(&mut boot);
        let since = Duration::from_millis(saved.get_u64());
        let uptime = (boot != [0; 16]).then_some(Uptime { boot, since });
        let last_reading = ClockReading { time, uptime };

        let mut pauses = Vec::new();
        while saved.has_remaining() {
            let before = RunTimePoint(saved.get_i64());
            let millis = saved.get_i64();
            pauses.push(Pause { before, millis });
        }

        let is_valid = pauses.is_sorted_by_key(|pause| pause.before)
            && pauses.iter().all(|it| it.millis >= 0 && it.before <= begun);
        let mut resumed = Self {
            begun,
            last_reading,
            pauses,
        };
        resumed.merge_pauses();
        is_valid.then_some(resumed)
    }

    /// Merges the oldest pauses to stay below [`PAUSES_MAX`]. Records between two merged pauses then appear younger,
    /// never older.
    fn merge_pauses(&mut self) {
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

    fn time(millis: i64) -> ClockReading {
        ClockReading {
            time: Timestamp::from_millis(millis),
            uptime: None,
        }
    }

    /// Returns the lifetime after one-hour runs that start at these times.
    fn after(runs: &[i64]) -> RunTimeHistory {
        let mut lifetime = RunTimeHistory::new();
        for begins in runs {
            lifetime.began_at(&time(*begins));
            let end = lifetime.at(Instant::ZERO.after(Duration::from_secs(3600)));
            lifetime = RunTimeHistory::resume(&lifetime.encode(end, &time(begins + HOUR))).unwrap();
        }
        lifetime
    }

    #[test]
    fn age_includes_downtime() {
        // Down for two hours, and later for ten.
        let mut lifetime = after(&[0, 3 * HOUR]);
        lifetime.began_at(&time(14 * HOUR));
        let now = lifetime.at(Instant::ZERO);
        for (moment, age) in [
            (now, 0),
            (RunTimePoint(now.0 - 1), 10 * HOUR + 1),
            (RunTimePoint(now.0 - HOUR), 11 * HOUR),
            (RunTimePoint(now.0 - HOUR - 2), 13 * HOUR + 2),
            (RunTimePoint(1), 14 * HOUR + 2),
        ] {
            assert_eq!(lifetime.age(moment, now), age, "{moment:?}");
            assert_eq!(lifetime.before(age, now), moment, "{age}");
            assert_eq!(lifetime.since(age, now), moment, "{age}");
        }
        // No moment falls within a pause.
        assert_eq!(lifetime.before(5 * HOUR, now), RunTimePoint(now.0 - 1));
        assert_eq!(lifetime.since(5 * HOUR, now), now);
    }

    #[test]
    fn downtime_adds_to_ages_once_its_length_is_known() {
        let mut lifetime = after(&[0]);
        let now = lifetime.at(Instant::ZERO);
        let old = RunTimePoint(5);
        for (known, away) in [
            (ClockReading::default(), 0),
            (time(5 * HOUR), 4 * HOUR),
            // The estimate changes when more nodes report their clocks.
            (time(2 * HOUR), HOUR),
            // The clock was set back.
            (time(0), 0),
        ] {
            lifetime.began_at(&known);
            assert_eq!(lifetime.age(old, now), HOUR - 3 + away, "{known:?}");
        }
    }

    #[test]
    fn uptime_takes_precedence_over_the_wall_clock() {
        let seen = |boot, hours: u64, time: i64| ClockReading {
            time: Timestamp::from_millis(time * HOUR),
            uptime: Some(Uptime {
                boot: [boot; 16],
                since: Duration::from_secs(hours * 3600),
            }),
        };
        for (began, away) in [
            // The wall clock was changed between the runs.
            (seen(1, 12, 999), 2),
            (seen(1, 12, 0), 2),
            // The machine rebooted, or the uptime is a container's.
            (seen(2, 1, 105), 5),
            (seen(1, 1, 105), 5),
            (time(107 * HOUR), 7),
        ] {
            let end = RunTimePoint(HOUR);
            let saved = RunTimeHistory::new().encode(end, &seen(1, 10, 100));
            let mut lifetime = RunTimeHistory::resume(&saved).unwrap();
            lifetime.began_at(&began);
            let now = lifetime.at(Instant::ZERO);
            assert_eq!(lifetime.age(end, now), away * HOUR + 1, "{began:?}");
        }
    }

    #[test]
    fn merging_pauses_never_overstates_an_age() {
        let runs: Vec<i64> = (0..200).map(|run| run * 2 * HOUR).collect();
        let mut lifetime = after(&runs);
        lifetime.began_at(&time(400 * HOUR));
        assert!(lifetime.pauses.len() <= PAUSES_MAX);
        let now = lifetime.at(Instant::ZERO);
        for run in 0..200 {
            let age = lifetime.age(RunTimePoint(run * HOUR + run + 1), now);
            let real = (400 - run * 2) * HOUR + 1000;
            assert!(age <= real, "{run}: {age} {real}");
        }
        assert!(lifetime.age(RunTimePoint(1), now) > 399 * HOUR);
    }

    #[test]
    fn a_damaged_saved_lifetime_is_rejected() {
        let bytes = after(&[0, 2 * HOUR]).encode(RunTimePoint(9 * HOUR), &time(5));
        assert!(RunTimeHistory::resume(&bytes).is_some());
        assert!(RunTimeHistory::resume(&bytes[..15]).is_none());
        assert!(RunTimeHistory::resume(&bytes[..17]).is_none());
        let mut later = bytes;
        later[0] = 0x80;
        assert!(RunTimeHistory::resume(&later).is_none());
    }
}
