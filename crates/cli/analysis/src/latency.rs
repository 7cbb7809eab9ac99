//! How long messages took.

use hdrhistogram::Histogram;
use serde::Serialize;

/// Longer waits count as an hour.
const WAIT_MAX: u64 = 3_600_000_000;

/// Waits in microseconds, exact to a percent.
#[derive(Debug, Clone, Default)]
pub(crate) struct Waits(Option<Histogram<u64>>);

/// Milliseconds that these parts of all messages did not exceed.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub(crate) struct Percentiles {
    pub p50: f64,
    pub p90: f64,
    pub p99: f64,
    pub p999: f64,
    pub max: f64,
}

impl Waits {
    pub(crate) fn note(&mut self, waits: &[u64]) {
        if self.0.is_none() && !waits.is_empty() {
            self.0 = Histogram::new(2).ok();
        }
        if let Some(histogram) = &mut self.0 {
            for wait in waits {
                // It grows as far as it must.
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

    /// Milliseconds that this part of all messages did not exceed; `None` without messages.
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
