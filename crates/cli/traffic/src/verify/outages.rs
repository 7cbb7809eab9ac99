//! Tracks the periods in which a writer waited too long for an acknowledgement.

use std::time::Duration;

use analysis::Ranges;
use serde::Serialize;

use crate::micros;

pub(super) const OUTAGE_MIN: Duration = Duration::from_micros(analysis::OUTAGE_MIN);

/// The period in which a batch was unacknowledged, relative to the start of the run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Outage {
    pub writer: u32,
    pub partition: u32,
    #[serde(serialize_with = "millis", rename = "from_ms")]
    pub from: Duration,
    #[serde(serialize_with = "millis", rename = "to_ms")]
    pub to: Duration,
}

/// The longest outage of a run, and the union of all outages.
#[derive(Debug, Default)]
pub struct Outages {
    longest: Option<Outage>,
    /// In microseconds.
    spans: Ranges,
}

impl Outage {
    pub const fn length(&self) -> Duration {
        self.to.saturating_sub(self.from)
    }
}

impl Outages {
    pub fn note(&mut self, outage: Outage) {
        let longest = self.longest.as_ref().map_or(Duration::ZERO, Outage::length);
        if outage.length() > longest {
            self.longest = Some(outage);
        }
        self.spans.insert(micros(outage.from)..micros(outage.to));
    }

    pub const fn longest(&self) -> Option<Outage> {
        self.longest
    }

    /// Returns the total time in which at least one writer had an outage.
    pub fn total(&self) -> Duration {
        Duration::from_micros(self.spans.count())
    }
}

pub fn millis<S: serde::Serializer>(time: &Duration, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_u64(terminal::time::millis(*time))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlapping_outages_count_once() {
        let mut outages = Outages::default();
        let seconds = Duration::from_secs;
        // Start, end, and the expected running total.
        let cases = [
            (5, 6, 1),
            (8, 9, 2),
            (1, 3, 4),
            (2, 5, 6),
            (0, 20, 20),
            (7, 8, 20),
        ];
        for (partition, (from, to, total)) in (0..).zip(cases) {
            outages.note(Outage {
                writer: 0,
                partition,
                from: seconds(from),
                to: seconds(to),
            });
            assert_eq!(outages.total(), seconds(total), "{partition}");
        }
        assert_eq!(outages.longest().unwrap().partition, 4);
    }
}
