//! A sparse time index of a log. Each mark records that all records before an offset had been stored by a given moment.

use std::time::Duration;

use bytes::{Buf, BufMut};
use model::{NodeId, Offset};
use sorted::Order as _;

use super::RunTimePoint;

/// Marks are spaced by the retention time divided by this, which bounds how late records expire.
const RETENTION_DIVISOR: i64 = 16;
/// If a log has no retention time, its marks are spaced by their age divided by this. Marks are kept in case a
/// retention time is configured later.
const AGE_DIVISOR: i64 = 4;
/// Minimum spacing of marks in a log without a retention time.
const SPACING_MIN_MS: i64 = 600_000;
const MARK_BYTES: usize = 16;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AgeMarks {
    /// Sorted by both offset and moment.
    marks: Vec<AgeMark>,
    /// The last time that the marks were saved since the process started.
    saved: Option<RunTimePoint>,
    is_changed: bool,
    /// A node from which this log has copied records. Its marks have yet to be fetched, so that the copied records keep
    /// their age instead of counting as new.
    pub source_node: Option<NodeId>,
}

/// A sample of a log's end: all records before `end` were stored by the moment `at`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AgeMark {
    pub end: Offset,
    pub at: RunTimePoint,
}

/// The target distance between marks, in milliseconds. If no fixed distance is set, the distance depends on the marks'
/// age.
#[derive(Debug, Clone, Copy)]
pub struct MarkSpacing {
    fixed: Option<i64>,
    /// An age at which the marks must be precise. Marks up to twice that old are spaced at least as closely as if this
    /// age were the retention time.
    resolved_age: Option<i64>,
}

impl MarkSpacing {
    pub fn of(retention: Option<Duration>) -> Self {
        Self {
            fixed: retention.map(|time| millis_of(time) / RETENTION_DIVISOR),
            resolved_age: None,
        }
    }

    #[must_use]
    pub fn resolving(mut self, age: Option<Duration>) -> Self {
        self.resolved_age = age.map(millis_of);
        self
    }

    fn at_age(self, age: i64) -> i64 {
        let usual = self
            .fixed
            .unwrap_or_else(|| SPACING_MIN_MS.max(age / AGE_DIVISOR));
        let resolved = self.resolved_age.filter(|it| age / 2 <= *it);
        resolved.map_or(usual, |it| usual.min(it / RETENTION_DIVISOR))
    }
}

impl AgeMarks {
    pub(crate) fn end(&self) -> Offset {
        self.marks.last().map_or(Offset::ZERO, |mark| mark.end)
    }

    /// Adds a mark for the log's current end, and drops the marks before its start.
    pub fn sample(&mut self, start: Offset, end: Offset, now: RunTimePoint, spacing: MarkSpacing) {
        let gone = self.marks.partition_point(|mark| mark.end <= start);
        if gone > 0 {
            self.marks.drain(..gone);
            self.is_changed = true;
        }
        if end > self.end().max(start) {
            self.marks.push(AgeMark { end, at: now });
            self.thin_out(now, spacing);
            self.is_changed = true;
        }
    }

    /// Adds a mark at `end` without thinning, so that records after the last mark count as stored `now`.
    pub fn extend_to(&mut self, end: Offset, now: RunTimePoint) {
        if end > self.end() {
            self.marks.push(AgeMark { end, at: now });
            self.is_changed = true;
        }
    }

    /// Merges another source's marks for the same log. For each record, the older estimate wins.
    pub fn merge(&mut self, others: impl IntoIterator<Item = AgeMark>) {
        let mut all = self.marks.clone();
        let end = self.end();
        // Clamp the marks to the local end, because the other node's log may be longer than the local one.
        all.extend(others.into_iter().map(|mark| AgeMark {
            end: mark.end.min(end),
            ..mark
        }));
        all.order_by(|a, b| a.at.cmp(&b.at).then(b.end.cmp(&a.end)));
        let mut reached = Offset::ZERO;
        all.retain(|mark| {
            let is_further = mark.end > reached;
            reached = reached.max(mark.end);
            is_further
        });
        if all != self.marks {
            self.marks = all;
            self.is_changed = true;
        }
    }

    pub(crate) fn cut(&mut self, end: Offset) {
        let kept = self.marks.partition_point(|mark| mark.end < end);
        let at = self.marks.get(kept).map(|mark| mark.at);
        self.marks.truncate(kept);
        self.marks.extend(at.map(|at| AgeMark { end, at }));
        self.is_changed = true;
    }

    /// Returns the offset before which all records were stored by `moment`.
    pub fn before(&self, moment: RunTimePoint) -> Offset {
        let older = self.marks.partition_point(|mark| mark.at <= moment);
        let last = older.checked_sub(1).and_then(|last| self.marks.get(last));
        last.map_or(Offset::ZERO, |mark| mark.end)
    }

    pub fn all(&self) -> &[AgeMark] {
        &self.marks
    }

    /// Returns the encoded marks if they have changed and a save is due. After a crash, the records after the last
    /// saved mark count as new.
    pub fn unsaved(&mut self, now: RunTimePoint, spacing: MarkSpacing) -> Option<Vec<u8>> {
        let pause = spacing.at_age(0) / 2;
        let is_due = |saved: RunTimePoint| now.0.saturating_sub(saved.0) >= pause;
        let is_due = self.is_changed && self.saved.is_none_or(is_due);
        is_due.then(|| {
            self.saved = Some(now);
            self.is_changed = false;
            self.encode()
        })
    }

    pub fn take_unsaved(&mut self) -> Option<Vec<u8>> {
        std::mem::take(&mut self.is_changed).then(|| self.encode())
    }

    pub const fn mark_unsaved(&mut self) {
        self.is_changed = true;
        self.saved = None;
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.marks.len() * MARK_BYTES);
        for mark in &self.marks {
            out.put_i64(mark.end.to_wire());
            out.put_i64(mark.at.0);
        }
        out
    }

    /// Decodes saved marks and truncates them to the log's current `end`. Returns `None` if the bytes are invalid.
    pub(crate) fn decode(mut saved: &[u8], end: Offset) -> Option<Self> {
        if !saved.len().is_multiple_of(MARK_BYTES) {
            return None;
        }
        let mut marks = Vec::with_capacity(saved.len() / MARK_BYTES);
        while saved.has_remaining() {
            let end = Offset::from_wire(saved.get_i64())?;
            let at = RunTimePoint(saved.get_i64());
            marks.push(AgeMark { end, at });
        }
        let is_valid =
            marks.is_sorted_by_key(|mark| mark.end) && marks.is_sorted_by_key(|it| it.at);
        let mut read = Self {
            marks,
            ..Self::default()
        };
        if read.end() > end {
            read.cut(end);
        }
        is_valid.then_some(read)
    }

    /// Drops marks that are close to their neighbours. The records that they covered then appear slightly younger.
    fn thin_out(&mut self, now: RunTimePoint, spacing: MarkSpacing) {
        let mut kept: Vec<AgeMark> = Vec::with_capacity(self.marks.len());
        for (mark, next) in self.marks.iter().zip(self.marks.iter().skip(1)) {
            let distance = spacing.at_age(now.0.saturating_sub(next.at.0));
            let is_far = |before: &AgeMark| next.at.0.saturating_sub(before.at.0) > distance;
            if kept.last().is_none_or(is_far) {
                kept.push(*mark);
            }
        }
        kept.extend(self.marks.last());
        self.marks = kept;
    }
}

pub fn millis_of(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::testing::offset;

    const MINUTE: i64 = 60_000;

    fn marks(marks: &[(u64, i64)]) -> AgeMarks {
        let marks = marks.iter().map(|(end, at)| AgeMark {
            end: offset(*end),
            at: RunTimePoint(*at),
        });
        AgeMarks {
            marks: marks.collect(),
            ..AgeMarks::default()
        }
    }

    fn pairs(marks: &AgeMarks) -> Vec<(u64, i64)> {
        let pairs = marks.marks.iter().map(|mark| (mark.end.get(), mark.at.0));
        pairs.collect()
    }

    /// Appends one record per minute for a month.
    #[test]
    fn a_bounded_number_of_marks_approximates_record_ages() {
        let week = Duration::from_secs(7 * 24 * 3600);
        for (retention, marks_max) in [(Some(week), 40), (None, 90)] {
            let spacing = MarkSpacing::of(retention);
            let mut marks = AgeMarks::default();
            for minute in 0..30 * 24 * 60 {
                let now = RunTimePoint(minute * MINUTE);
                let start = retention.map_or(Offset::ZERO, |week| {
                    marks.before(RunTimePoint(now.0 - millis_of(week)))
                });
                marks.sample(start, offset(minute.unsigned_abs() + 1), now, spacing);
                assert!(marks.marks.len() <= marks_max, "{}", marks.marks.len());
                for age in [MINUTE, 60 * MINUTE, 6 * 24 * 60 * MINUTE] {
                    let oldest = now.0 - age;
                    let before = i64::try_from(marks.before(RunTimePoint(oldest)).get()).unwrap();
                    // No record is reported as older than it is, and few are reported as younger.
                    let there = (oldest / MINUTE + 1).max(0);
                    assert!(before <= there, "{before} of {there}");
                    let late = spacing.at_age(age) + MINUTE;
                    assert!(before >= there - late / MINUTE - 1, "{before} of {there}");
                }
            }
        }
    }

    #[test]
    fn merging_keeps_the_older_mark() {
        for (mine, others, both) in [
            // A replica that was created later than the leader's log.
            (
                &[(50, 900)][..],
                &[(10, 1), (30, 4)][..],
                &[(10, 1), (30, 4), (50, 900)][..],
            ),
            (&[(50, 900)], &[(50, 7)], &[(50, 7)]),
            (&[(10, 1), (50, 900)], &[(30, 950)], &[(10, 1), (50, 900)]),
            (&[(10, 5), (20, 9)], &[(15, 4)], &[(15, 4), (20, 9)]),
            // The other log is longer.
            (&[(10, 5)], &[(20, 1)], &[(10, 1)]),
            (&[], &[(20, 1)], &[]),
        ] {
            let mut known = marks(mine);
            known.merge(marks(others).marks);
            assert_eq!(pairs(&known), both, "{mine:?} {others:?}");
        }
    }

    #[test]
    fn truncation_drops_later_marks() {
        for (end, left) in [
            (0, &[(0, 1)][..]),
            (10, &[(10, 1)]),
            (15, &[(10, 1), (15, 2)]),
            (30, &[(10, 1), (20, 2)]),
        ] {
            let mut known = marks(&[(10, 1), (20, 2)]);
            known.cut(offset(end));
            assert_eq!(pairs(&known), left, "{end}");
            // Records appended after the truncation are new.
            let near = MarkSpacing::of(Some(Duration::ZERO));
            known.sample(Offset::ZERO, offset(40), RunTimePoint(9), near);
            assert_eq!(known.before(RunTimePoint(8)).get(), end.min(20));
        }
    }

    #[test]
    fn marks_round_trip() {
        let mut known = marks(&[(10, -5), (20, 2)]);
        known.extend_to(offset(30), RunTimePoint(7));
        let saved = known.take_unsaved().unwrap();
        assert_eq!(known.take_unsaved(), None);
        let read = |end| AgeMarks::decode(&saved, offset(end)).map(|marks| pairs(&marks));
        assert_eq!(read(30), Some(vec![(10, -5), (20, 2), (30, 7)]));
        // The log was truncated after the save.
        assert_eq!(read(12), Some(vec![(10, -5), (12, 2)]));
        assert_eq!(AgeMarks::decode(&saved[1..], offset(30)), None);
        let mut mixed = saved[16..].to_vec();
        mixed.extend(&saved[..16]);
        assert_eq!(AgeMarks::decode(&mixed, offset(30)), None);
    }
}
