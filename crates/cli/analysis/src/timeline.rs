//! Throughput and latency over time, in buckets (steps) that widen as the run gets longer.

use serde::Serialize;
use sorted::SortedMap;

use crate::latency::LatencyHistogram;

/// The initial bucket width in microseconds, chosen so that doubling it reaches whole seconds.
const STEP_MIN: u64 = 125_000;
const STEPS_MAX: u64 = 240;

/// The buckets, keyed by Unix time divided by the bucket width.
#[derive(Debug)]
pub(crate) struct Timeline {
    step: u64,
    steps: SortedMap<u64, Bucket>,
}

#[derive(Debug, Default)]
pub(crate) struct Bucket {
    pub acknowledged: FlowStats,
    pub delivered: FlowStats,
}

#[derive(Debug, Default)]
pub(crate) struct FlowStats {
    count: u64,
    waits: LatencyHistogram,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub(crate) struct Point {
    /// The bucket's midpoint, relative to the start of the first run.
    pub at_ms: u64,
    pub acknowledged_per_second: f64,
    /// The average over the receivers that followed the topic live.
    pub delivered_per_second: f64,
    pub acknowledgement_p99_ms: Option<f64>,
    pub delivery_p99_ms: Option<f64>,
}

impl Default for Timeline {
    fn default() -> Self {
        Self {
            step: STEP_MIN,
            steps: SortedMap::new(),
        }
    }
}

impl Timeline {
    pub(crate) fn at(&mut self, time: u64) -> &mut Bucket {
        self.steps.entry(time / self.step).or_default();
        while self
            .span()
            .is_some_and(|(first, last)| last - first >= STEPS_MAX)
        {
            self.double();
        }
        self.steps.entry(time / self.step).or_default()
    }

    pub(crate) const fn step_ms(&self) -> u64 {
        self.step / 1000
    }

    /// Returns one point per bucket. The first and last buckets are clipped to `began` and `ended`.
    pub(crate) fn points(&self, began: u64, ended: u64, receivers: usize) -> Vec<Point> {
        let nothing = Bucket::default();
        let span = self.span();
        let point = |number: u64| {
            let step = self.steps.get(&number).unwrap_or(&nothing);
            let start = number * self.step;
            let from = start.max(began);
            let to = start.saturating_add(self.step).min(ended);
            // Use at least a quarter of a bucket, because a rate over a shorter time is mostly noise.
            let seconds = to.saturating_sub(from).max(self.step / 4) as f64 / 1e6;
            Point {
                at_ms: from.midpoint(to).saturating_sub(began) / 1000,
                acknowledged_per_second: step.acknowledged.count as f64 / seconds,
                delivered_per_second: step.delivered.count as f64
                    / seconds
                    / receivers.max(1) as f64,
                acknowledgement_p99_ms: step.acknowledged.waits.quantile(0.99),
                delivery_p99_ms: step.delivered.waits.quantile(0.99),
            }
        };
        span.into_iter()
            .flat_map(|(first, last)| first..=last)
            .map(point)
            .collect()
    }

    fn span(&self) -> Option<(u64, u64)> {
        Some((
            *self.steps.first_key_value()?.0,
            *self.steps.last_key_value()?.0,
        ))
    }

    fn double(&mut self) {
        self.step *= 2;
        for (number, step) in std::mem::take(&mut self.steps) {
            let longer = self.steps.entry(number / 2).or_default();
            longer.acknowledged.add(&step.acknowledged);
            longer.delivered.add(&step.delivered);
        }
    }
}

impl FlowStats {
    pub(crate) fn note(&mut self, waits: &[u64]) {
        self.count += waits.len() as u64;
        self.waits.note(waits);
    }

    fn add(&mut self, other: &Self) {
        self.count += other.count;
        self.waits.add(&other.waits);
    }
}
