//! Round-trip time estimates from the pings on one connection.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;

/// The number of recent samples over which the minimum is taken. The minimum filters out moments when a node was busy.
const RECENT: usize = 8;

#[derive(Debug, Default)]
pub(super) struct RoundTripEstimator(Mutex<Samples>);

#[derive(Debug, Default)]
struct Samples {
    /// An exponentially weighted moving average with weight 1/8, as in TCP (RFC 6298).
    smoothed: Option<Duration>,
    recent: VecDeque<Duration>,
}

impl RoundTripEstimator {
    pub(super) fn smoothed(&self) -> Option<Duration> {
        self.0.lock().smoothed
    }

    pub(super) fn least(&self) -> Option<Duration> {
        self.0.lock().recent.iter().min().copied()
    }

    pub(super) fn add(&self, took: Duration) {
        let mut measured = self.0.lock();
        let before = measured.smoothed.unwrap_or(took);
        measured.smoothed = Some(before - before / 8 + took / 8);
        if measured.recent.len() >= RECENT {
            measured.recent.pop_front();
        }
        measured.recent.push_back(took);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outlier_moves_the_mean_but_not_the_minimum() {
        let round_trip = RoundTripEstimator::default();
        assert_eq!((round_trip.smoothed(), round_trip.least()), (None, None));
        for millis in [8, 800, 9] {
            round_trip.add(Duration::from_millis(millis));
        }
        assert!(round_trip.smoothed() > Some(Duration::from_millis(80)));
        assert_eq!(round_trip.least(), Some(Duration::from_millis(8)));
        for _ in 0..RECENT {
            round_trip.add(Duration::from_millis(150));
        }
        assert_eq!(round_trip.least(), Some(Duration::from_millis(150)));
    }
}
