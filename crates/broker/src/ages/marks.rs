//! Since when a log reaches how far: a few marks that say "all before this offset was here at this moment".

use std::time::Duration;

use bytes::{Buf, BufMut};
use model::{NodeId, Offset};

use super::Moment;

/// Marks lie apart by this share of the time for which records are kept, so that they go nearly in time.
const SHARE_OF_RETENTION: i64 = 16;
/// Where records are kept without a limit, by this share of their age: a limit may come yet.
const SHARE_OF_AGE: i64 = 4;
/// And there by no less than this.
const APART_MIN_MS: i64 = 600_000;
const MARK_BYTES: usize = 16;

/// What is known of the ages of one log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Marks {
    /// In order, of both.
    marks: Vec<Mark>,
    /// When this was last saved, in this run.
    saved: Option<Moment>,
    is_changed: bool,
    /// A node that has had some of the records for longer, and was not asked since when.
    pub(crate) elder: Option<NodeId>,
}

/// All records before `end` were there at this moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Mark {
    pub(crate) end: Offset,
    pub(crate) at: Moment,
}

/// How far marks have to be apart.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Spacing(Option<i64>);

impl Spacing {
    /// Where records are kept for so long.
    pub(crate) fn of(retention: Option<Duration>) -> Self {
        Self(retention.map(|time| millis_of(time) / SHARE_OF_RETENTION))
    }

    const fn at_age(self, age: i64) -> i64 {
        match self.0 {
            Some(apart) => apart,
            None if age / SHARE_OF_AGE > APART_MIN_MS => age / SHARE_OF_AGE,
            None => APART_MIN_MS,
        }
    }
}

impl Marks {
    /// One past the last record of which anything is known.
    pub(crate) fn end(&self) -> Offset {
        self.marks.last().map_or(Offset::ZERO, |mark| mark.end)
    }

    /// Records where the log begins and ends now.
    pub(crate) fn note(&mut self, (start, end): (Offset, Offset), now: Moment, spacing: Spacing) {
        let gone = self.marks.partition_point(|mark| mark.end <= start);
        if gone > 0 {
            self.marks.drain(..gone);
            self.is_changed = true;
        }
        if end > self.end().max(start) {
            self.marks.push(Mark { end, at: now });
            self.thin_out(now, spacing);
            self.is_changed = true;
        }
    }

    /// A log was opened, and reaches to `end`. What nothing is known of counts as new.
    pub(crate) fn found(&mut self, end: Offset, now: Moment) {
        if end > self.end() {
            self.marks.push(Mark { end, at: now });
            self.is_changed = true;
        }
    }

    /// Records what somebody else knows of the same log. Of two marks the one that says more counts.
    pub(crate) fn learn(&mut self, others: impl IntoIterator<Item = Mark>) {
        let mut all = self.marks.clone();
        let end = self.end();
        // Of a log that goes on elsewhere.
        all.extend(others.into_iter().map(|mark| Mark {
            end: mark.end.min(end),
            ..mark
        }));
        all.sort_by_key(|mark| (mark.at, std::cmp::Reverse(mark.end)));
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

    /// The log ends here now, whatever came behind.
    pub(crate) fn cut(&mut self, end: Offset) {
        let kept = self.marks.partition_point(|mark| mark.end < end);
        let at = self.marks.get(kept).map(|mark| mark.at);
        self.marks.truncate(kept);
        self.marks.extend(at.map(|at| Mark { end, at }));
        self.is_changed = true;
    }

    /// The offset before which all records were there at that moment.
    pub(crate) fn before(&self, moment: Moment) -> Offset {
        let older = self.marks.partition_point(|mark| mark.at <= moment);
        let last = older.checked_sub(1).and_then(|last| self.marks.get(last));
        last.map_or(Offset::ZERO, |mark| mark.end)
    }

    /// All of them.
    pub(crate) fn all(&self) -> &[Mark] {
        &self.marks
    }

    /// What is to be saved, if it is time for that: records of which a start finds no mark count as new.
    pub(crate) fn unsaved(&mut self, now: Moment, spacing: Spacing) -> Option<Vec<u8>> {
        let pause = spacing.at_age(0) / 2;
        let is_due = |saved: Moment| now.0.saturating_sub(saved.0) >= pause;
        let is_due = self.is_changed && self.saved.is_none_or(is_due);
        is_due.then(|| {
            self.saved = Some(now);
            self.is_changed = false;
            self.encode()
        })
    }

    /// What is to be saved, if anything is.
    pub(crate) fn last_unsaved(&mut self) -> Option<Vec<u8>> {
        std::mem::take(&mut self.is_changed).then(|| self.encode())
    }

    /// What was given to be saved was not.
    pub(crate) const fn not_saved(&mut self) {
        (self.is_changed, self.saved) = (true, None);
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.marks.len() * MARK_BYTES);
        for mark in &self.marks {
            out.put_i64(mark.end.to_wire());
            out.put_i64(mark.at.0);
        }
        out
    }

    /// Reads what was saved, of a log that ends at `end` now; `None` when it makes no sense.
    pub(crate) fn decode(mut saved: &[u8], end: Offset) -> Option<Self> {
        if !saved.len().is_multiple_of(MARK_BYTES) {
            return None;
        }
        let mut marks = Vec::with_capacity(saved.len() / MARK_BYTES);
        while saved.has_remaining() {
            let end = Offset::from_wire(saved.get_i64())?;
            let at = Moment(saved.get_i64());
            marks.push(Mark { end, at });
        }
        let is_sound =
            marks.is_sorted_by_key(|mark| mark.end) && marks.is_sorted_by_key(|it| it.at);
        let mut read = Self {
            marks,
            ..Self::default()
        };
        if read.end() > end {
            read.cut(end);
        }
        is_sound.then_some(read)
    }

    /// Leaves out marks that others stand close to. Their records count as a little younger.
    fn thin_out(&mut self, now: Moment, spacing: Spacing) {
        let mut kept: Vec<Mark> = Vec::with_capacity(self.marks.len());
        for (mark, next) in self.marks.iter().zip(self.marks.iter().skip(1)) {
            let apart = spacing.at_age(now.0.saturating_sub(next.at.0));
            let is_far = |before: &Mark| next.at.0.saturating_sub(before.at.0) > apart;
            if kept.last().is_none_or(is_far) {
                kept.push(*mark);
            }
        }
        kept.extend(self.marks.last());
        self.marks = kept;
    }
}

pub(crate) fn millis_of(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: i64 = 60_000;

    fn offset(value: u64) -> Offset {
        Offset::new(value).unwrap()
    }

    fn marks(marks: &[(u64, i64)]) -> Marks {
        let marks = marks.iter().map(|(end, at)| Mark {
            end: offset(*end),
            at: Moment(*at),
        });
        Marks {
            marks: marks.collect(),
            ..Marks::default()
        }
    }

    fn told(marks: &Marks) -> Vec<(u64, i64)> {
        let told = marks.marks.iter().map(|mark| (mark.end.get(), mark.at.0));
        told.collect()
    }

    /// A record each minute, for a month.
    #[test]
    fn few_marks_tell_the_age_nearly() {
        let week = Duration::from_secs(7 * 24 * 3600);
        for (retention, marks_max) in [(Some(week), 40), (None, 90)] {
            let spacing = Spacing::of(retention);
            let mut marks = Marks::default();
            for minute in 0..30 * 24 * 60 {
                let now = Moment(minute * MINUTE);
                let start = retention.map_or(Offset::ZERO, |week| {
                    marks.before(Moment(now.0 - millis_of(week)))
                });
                marks.note((start, offset(minute.unsigned_abs() + 1)), now, spacing);
                assert!(marks.marks.len() <= marks_max, "{}", marks.marks.len());
                for age in [MINUTE, 60 * MINUTE, 6 * 24 * 60 * MINUTE] {
                    let oldest = now.0 - age;
                    let before = i64::try_from(marks.before(Moment(oldest)).get()).unwrap();
                    // All that were there are as old, and not many others are.
                    let there = (oldest / MINUTE + 1).max(0);
                    assert!(before <= there, "{before} of {there}");
                    let late = spacing.at_age(age) + MINUTE;
                    assert!(before >= there - late / MINUTE - 1, "{before} of {there}");
                }
            }
        }
    }

    #[test]
    fn the_older_of_two_marks_counts() {
        for (mine, others, both) in [
            // A copy that was made later than the log.
            (
                &[(50, 900)][..],
                &[(10, 1), (30, 4)][..],
                &[(10, 1), (30, 4), (50, 900)][..],
            ),
            (&[(50, 900)], &[(50, 7)], &[(50, 7)]),
            (&[(10, 1), (50, 900)], &[(30, 950)], &[(10, 1), (50, 900)]),
            (&[(10, 5), (20, 9)], &[(15, 4)], &[(15, 4), (20, 9)]),
            // More than there is here.
            (&[(10, 5)], &[(20, 1)], &[(10, 1)]),
            (&[], &[(20, 1)], &[]),
        ] {
            let mut known = marks(mine);
            known.learn(marks(others).marks);
            assert_eq!(told(&known), both, "{mine:?} {others:?}");
        }
    }

    #[test]
    fn a_log_that_is_cut_forgets_what_came_behind() {
        for (end, left) in [
            (0, &[(0, 1)][..]),
            (10, &[(10, 1)]),
            (15, &[(10, 1), (15, 2)]),
            (30, &[(10, 1), (20, 2)]),
        ] {
            let mut known = marks(&[(10, 1), (20, 2)]);
            known.cut(offset(end));
            assert_eq!(told(&known), left, "{end}");
            // What comes there now is new.
            let near = Spacing::of(Some(Duration::ZERO));
            known.note((Offset::ZERO, offset(40)), Moment(9), near);
            assert_eq!(known.before(Moment(8)).get(), end.min(20));
        }
    }

    #[test]
    fn what_is_saved_reads_back() {
        let mut known = marks(&[(10, -5), (20, 2)]);
        known.found(offset(30), Moment(7));
        let saved = known.last_unsaved().unwrap();
        assert_eq!(known.last_unsaved(), None);
        let read = |end| Marks::decode(&saved, offset(end)).map(|marks| told(&marks));
        assert_eq!(read(30), Some(vec![(10, -5), (20, 2), (30, 7)]));
        // Of a log that has lost its end.
        assert_eq!(read(12), Some(vec![(10, -5), (12, 2)]));
        assert_eq!(Marks::decode(&saved[1..], offset(30)), None);
        let mut mixed = saved[16..].to_vec();
        mixed.extend(&saved[..16]);
        assert_eq!(Marks::decode(&mixed, offset(30)), None);
    }
}
