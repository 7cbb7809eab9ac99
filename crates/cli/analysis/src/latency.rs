//! Latency histograms.

use hdrhistogram::Histogram;
use serde::Serialize;

/// The highest latency that is recorded, in microseconds. Longer ones count as this one hour.
const WAIT_MAX: u64 = 3_600_000_000;

/// A latency histogram in microseconds, with 1 % precision. Allocated on first use.
#[derive(Debug, Clone, Default)]
pub(crate) struct LatencyHistogram(Option<Histogram<u64>>);

/// Latency percentiles in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Percentiles {
    pub p50: f64,
    pub p90: f64,
    pub p99: f64,
    pub p999: f64,
    pub max: f64,
}

impl LatencyHistogram {
    pub(crate) fn note(&mut self, waits: &[u64]) {
        if self.0.is_none() && !waits.is_empty() {
            self.0 = Histogram::new(2).ok();
        }
        if let Some(histogram) = &mut self.0 {
            for wait in waits {
                // Cannot fail: the histogram resizes automatically.
                let _ = histogram.record(WAIT_MAX.min(*wait));
            }
        }
    }

    pub(crate) fn add(&mut self, other: &Self) {
        match (&mut self.0, &other.0) {
            (Some(own), Some(other)) => drop(own.add(other)),
            (None, _) => self.clone_from(other),
            (Some(_), None) => {}
        }
    }

    /// Returns a quantile (0 to 1) in milliseconds, or `None` if there are no samples.
    pub(crate) fn quantile(&self, part: f64) -> Option<f64> {
        Some(self.0.as_ref()?.value_at_quantile(part) as f64 / 1000.0)
    }

    pub(crate) fn percentiles(&self) -> Option<Percentiles> {
        Some(Percentiles {
            p50: self.quantile(0.5)?,
            p90: self.quantile(0.9)?,
            p99: self.quantile(0.99)?,
            p999: self.quantile(0.999)?,
            max: self.quantile(1.0)?,
        })
    }
}
