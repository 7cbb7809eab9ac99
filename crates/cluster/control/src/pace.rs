//! How slowly a node of the agreement goes, by how far it is from the others.
//!
//! The timings of the product are for nodes that are close to each other: a leader whose sign of life is not answered
//! at once is soon taken for dead. Where a message takes longer, everything must. The engine keeps its settings for as
//! long as it runs, so its clock goes slower instead: to it, nodes that are far apart are as close as any.

use std::time::Duration;

use crate::Timings;

/// Parts that a pace is counted in.
const WHOLE: u32 = 16;
/// The slowest pace: round trips of several seconds are no distance, but a fault.
const SLOWEST: u32 = 16 * WHOLE;

/// How slowly a node goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Pace {
    /// How many sixteenths of its time everything takes.
    clock: u32,
    /// The same for how long an answer is waited for.
    answers: u32,
}

impl Pace {
    /// That of nodes in one place.
    pub(crate) const NEAR: Self = Self {
        clock: WHOLE,
        answers: WHOLE,
    };

    /// The pace for these longest round trips, to those that vote and to all others.
    ///
    /// An election takes two round trips, and nobody else may ask for votes meanwhile: the least wait for a leader is
    /// two and a half. (Raft asks for a "broadcast time" that is much less than the election timeout: Ongaro and
    /// Ousterhout, 2014, section 5.6.) The answer to a sign of life has the time of two round trips on top.
    pub(crate) fn of(timings: &Timings, voters: Duration, all: Duration) -> Self {
        let clock = parts(voters * 5 / 2, timings.election_min);
        let answers = parts(timings.heartbeat + all.max(voters) * 2, timings.heartbeat);
        Self {
            clock,
            answers: answers.max(clock),
        }
    }

    /// How long something takes that takes `duration` among nodes in one place.
    pub(crate) fn stretch(self, duration: Duration) -> Duration {
        scale(duration, self.clock, WHOLE)
    }

    /// The reverse of [`Self::stretch`].
    pub(crate) fn shrink(self, duration: Duration) -> Duration {
        scale(duration, WHOLE, self.clock)
    }

    /// How long an answer is waited for that would have `duration` to come from a node in the same place.
    pub(crate) fn patience(self, duration: Duration) -> Duration {
        scale(duration, self.answers, WHOLE)
    }

    /// As one number, to be shared between threads.
    pub(crate) const fn to_bits(self) -> u64 {
        (self.clock as u64) << 32 | self.answers as u64
    }

    pub(crate) const fn from_bits(bits: u64) -> Self {
        Self {
            clock: (bits >> 32) as u32,
            answers: bits as u32,
        }
    }
}

/// How many parts of `of` a duration has; at least all of them.
fn parts(duration: Duration, of: Duration) -> u32 {
    let parts = (duration * WHOLE).as_nanos() / of.as_nanos().max(1);
    u32::try_from(parts)
        .unwrap_or(SLOWEST)
        .clamp(WHOLE, SLOWEST)
}

fn scale(duration: Duration, by: u32, of: u32) -> Duration {
    match by == of {
        true => duration,
        false => duration.saturating_mul(by) / of,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_that_are_far_apart_take_their_time() {
        let timings = Timings::product();
        let millis = Duration::from_millis;
        // Round trip to the voters, to all; least wait for a leader, between signs of life, wait for an answer.
        let cases = [
            (0, 0, 500, 150, 150),
            (4, 4, 500, 150, 150),
            (150, 150, 500, 150, 450),
            (200, 200, 500, 150, 543),
            (400, 400, 1000, 300, 946),
            (1, 400, 500, 150, 946),
            (100_000, 100_000, 8000, 2400, 2400),
        ];
        for (voters, all, election, heartbeat, answer) in cases {
            let pace = Pace::of(&timings, millis(voters), millis(all));
            let told = [
                pace.stretch(timings.election_min),
                pace.stretch(timings.heartbeat),
                pace.patience(timings.heartbeat),
            ];
            let told = told.map(|duration| duration.as_millis());
            assert_eq!(told, [election, heartbeat, answer], "{voters} ms, {all} ms");
            assert_eq!(Pace::from_bits(pace.to_bits()), pace);
            let back = pace.shrink(pace.stretch(millis(1000)));
            assert!(back.abs_diff(millis(1000)) < Duration::from_micros(1));
        }
    }
}
