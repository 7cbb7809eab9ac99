//! Latency histograms.

use std::time::Duration;

use hdrhistogram::Histogram;

use crate::micros;

/// A latency histogram in microseconds, with three significant digits and a maximum of one hour.
#[derive(Debug)]
pub struct LatencyHistogram(Histogram<u64>);

impl Default for LatencyHistogram {
    fn default() -> Self {
        #[expect(clippy::unwrap_used, reason = "these constant bounds are valid")]
        Self(Histogram::new_with_bounds(1, 3_600_000_000, 3).unwrap())
    }
}

impl LatencyHistogram {
    pub fn note(&mut self, time: Duration) {
        self.0.saturating_record(micros(time));
    }

    /// Records a sample from a fixed-rate schedule, correcting for coordinated omission.
    pub fn note_paced(&mut self, time: Duration, every: Duration) {
        let time = micros(time).min(self.0.high());
        // Cannot fail: the value is clamped to the histogram's range.
        let _ = self.0.record_correct(time, micros(every));
    }

    pub fn add(&mut self, other: &Self) {
        // Cannot fail: both have the same bounds.
        let _same_bounds = self.0.add(&other.0);
    }

    pub fn count(&self) -> u64 {
        self.0.len()
    }

    pub fn quantile_ms(&self, quantile: f64) -> f64 {
        self.0.value_at_quantile(quantile) as f64 / 1000.0
    }
}
