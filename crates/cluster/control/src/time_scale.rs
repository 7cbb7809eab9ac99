//! Scales Raft's timeouts to the measured round-trip times.
//!
//! The default timings assume a LAN, and would cause constant elections between distant nodes. openraft's configuration
//! is fixed once it starts, so this crate slows down the clock that openraft sees instead.

use std::time::Duration;

use crate::Timings;

/// The representation of a scale factor of 1. Factors are fixed-point numbers in sixteenths.
const UNIT: u32 = 16;
/// The maximum factor. A round trip of several seconds indicates a fault, not distance.
const FACTOR_MAX: u32 = 16 * UNIT;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TimeScale {
    /// The factor for election timeouts and intervals, in sixteenths.
    clock: u32,
    /// The factor for RPC timeouts, in sixteenths.
    rpc: u32,
}

impl TimeScale {
    pub(crate) const LAN: Self = Self {
        clock: UNIT,
        rpc: UNIT,
    };

    /// Computes the factors from the longest round trips to the voters and to all other nodes.
    ///
    /// An election takes two round trips (pre-vote and vote) and must finish before another starts, so the minimum
    /// election timeout is 2.5 round trips. (Raft requires the broadcast time to be well below the election timeout:
    /// Ongaro and Ousterhout, 2014, section 5.6.) A heartbeat's timeout gets two extra round trips.
    pub(crate) fn of(timings: &Timings, voters: Duration, all: Duration) -> Self {
        let clock = factor(voters * 5 / 2, timings.election_min);
        let rpc = factor(timings.heartbeat + all.max(voters) * 2, timings.heartbeat);
        Self {
            clock,
            rpc: rpc.max(clock),
        }
    }

    /// Converts a duration from Raft's clock to real time.
    pub(crate) fn stretch(self, duration: Duration) -> Duration {
        scale(duration, self.clock, UNIT)
    }

    /// Converts a duration from real time to Raft's clock.
    pub(crate) fn shrink(self, duration: Duration) -> Duration {
        scale(duration, UNIT, self.clock)
    }

    pub(crate) fn timeout(self, duration: Duration) -> Duration {
        scale(duration, self.rpc, UNIT)
    }

    pub(crate) const fn to_bits(self) -> u64 {
        (self.clock as u64) << 32 | self.rpc as u64
    }

    pub(crate) const fn from_bits(bits: u64) -> Self {
        Self {
            clock: (bits >> 32) as u32,
            rpc: bits as u32,
        }
    }
}

/// Returns `duration / of` in sixteenths, clamped to the allowed range of factors.
fn factor(duration: Duration, of: Duration) -> u32 {
    let factor = (duration * UNIT).as_nanos() / of.as_nanos().max(1);
    u32::try_from(factor)
        .unwrap_or(FACTOR_MAX)
        .clamp(UNIT, FACTOR_MAX)
}

fn scale(duration: Duration, by: u32, of: u32) -> Duration {
    if by == of {
        duration
    } else {
        duration.saturating_mul(by) / of
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_grow_with_the_round_trip_time() {
        let timings = Timings::product();
        let millis = Duration::from_millis;
        // In ms: round trip to voters, round trip to all; expected election timeout, heartbeat interval, RPC timeout.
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
            let time_scale = TimeScale::of(&timings, millis(voters), millis(all));
            let scaled = [
                time_scale.stretch(timings.election_min),
                time_scale.stretch(timings.heartbeat),
                time_scale.timeout(timings.heartbeat),
            ];
            let scaled = scaled.map(|duration| duration.as_millis());
            assert_eq!(
                scaled,
                [election, heartbeat, answer],
                "{voters} ms, {all} ms"
            );
            assert_eq!(TimeScale::from_bits(time_scale.to_bits()), time_scale);
            let back = time_scale.shrink(time_scale.stretch(millis(1000)));
            assert!(back.abs_diff(millis(1000)) < Duration::from_micros(1));
        }
    }
}
