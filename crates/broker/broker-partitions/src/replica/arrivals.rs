//! The times at which a leader has appended its records. Record timestamps cannot be used for this, because publishers may
//! choose them.

use std::time::Duration;

use model::Offset;
use tokio::time::Instant;

const MARKS_MAX: usize = 32;
/// The shortest time between two marks.
const RESOLUTION: Duration = Duration::from_millis(100);

/// The history of a log's end offset since this node became its leader. Older marks are spaced further apart.
#[derive(Debug)]
pub(super) struct ArrivalTimes {
    /// Oldest first. The first mark is from the time of the election.
    marks: Vec<Mark>,
    last_append: Instant,
}

/// An offset, and a time by which all records before it had arrived.
#[derive(Debug, Clone, Copy)]
struct Mark {
    end: Offset,
    at: Instant,
}

/// The end that a log had at an earlier time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HistoricalEnd {
    /// The log ended at this offset. If many records arrived around that time, the true end may be somewhat higher.
    AtLeast(Offset),
    /// The time precedes this leader's election. The offset is the log's end at that election, and so an upper bound.
    AtMost(Offset),
}

impl ArrivalTimes {
    pub(super) fn new(end: Offset, now: Instant) -> Self {
        Self {
            marks: vec![Mark { end, at: now }],
            last_append: now,
        }
    }

    /// Records an append to a log that ends at `end`.
    pub(super) fn note_append(&mut self, end: Offset, now: Instant) {
        let at = std::mem::replace(&mut self.last_append, now);
        let is_due = |last: &Mark| last.end < end && now - last.at >= RESOLUTION;
        if self.marks.last().is_some_and(is_due) {
            self.marks.push(Mark { end, at });
            self.thin_out(now);
        }
    }

    /// Returns the end at `time` of a log that now ends at `end`.
    pub(super) fn end_at(&self, time: Instant, end: Offset) -> HistoricalEnd {
        if self.last_append <= time {
            return HistoricalEnd::AtLeast(end);
        }
        match self.marks.iter().rfind(|it| it.at <= time) {
            Some(mark) => HistoricalEnd::AtLeast(mark.end),
            None => HistoricalEnd::AtMost(self.marks.first().map_or(end, |it| it.end)),
        }
    }

    /// Removes the mark whose neighbours are closest to each other, relative to their age.
    fn thin_out(&mut self, now: Instant) {
        if self.marks.len() <= MARKS_MAX {
            return;
        }
        let neighbours = self.marks.iter().zip(self.marks.iter().skip(2));
        let costs = neighbours.map(|(before, after)| {
            (after.at - before.at).div_duration_f64(now - after.at + RESOLUTION)
        });
        if let Some((at, _)) = costs.enumerate().min_by(|a, b| a.1.total_cmp(&b.1)) {
            self.marks.remove(at + 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::testing::offset;

    /// Appends a record every 10 ms for an hour, except during an outage in the last minute.
    #[test]
    fn an_end_is_exact_during_a_recent_outage_and_never_too_high() {
        let began = Instant::now() + Duration::from_secs(1);
        let time = |tick: u64| began + Duration::from_millis(10 * tick);
        let outage = 355_000..356_000;
        let ticks = Vec::from_iter((1..360_000).filter(|it| !outage.contains(it)));

        let mut arrivals = ArrivalTimes::new(offset(5), began);
        for (end, tick) in (5..).zip(&ticks) {
            arrivals.note_append(offset(end), time(*tick));
        }
        assert_eq!(arrivals.marks.len(), MARKS_MAX);

        let true_end = |tick| 5 + ticks.partition_point(|it| *it <= tick) as u64;
        let end_at = |time| arrivals.end_at(time, offset(true_end(u64::MAX)));
        for tick in (0..361_000).step_by(50) {
            let HistoricalEnd::AtLeast(end) = end_at(time(tick)) else {
                panic!("{tick} precedes the election");
            };
            let early = true_end(tick) - end.get();
            assert!(
                early <= 20 + 360_000_u64.saturating_sub(tick),
                "{early} at {tick}"
            );
            assert!(early == 0 || !outage.contains(&tick), "{early} at {tick}");
        }
        let before = began - Duration::from_secs(1);
        assert_eq!(end_at(before), HistoricalEnd::AtMost(offset(5)));
    }
}
