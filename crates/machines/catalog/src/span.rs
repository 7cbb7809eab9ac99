//! The offsets that belong to one log: one partition of one link of a topic.

use model::Offset;
use wire::cursor::placeholder::is_unresolved;

/// The bounds of a log in the catalog. They say where its records may lie, and not which ones a replica still has.
///
/// The spans of a partition follow each other through the links of its topic, and never overlap.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogSpan {
    /// The link has no such partition, or has closed it before it got a start or a record.
    Absent,
    /// The start is the end of a predecessor that is still open.
    Pending { limit: Offset },
    /// The log accepts records, or has yet to report its last one.
    Open { first: Offset, limit: Offset },
    /// The log has all its records. It is empty if `first` equals `end`.
    Closed { first: Offset, end: Offset },
}

impl LogSpan {
    /// Returns the lowest offset that the log can assign.
    pub const fn first(self) -> Option<Offset> {
        match self {
            Self::Open { first, .. } | Self::Closed { first, .. } => Some(first),
            Self::Absent | Self::Pending { .. } => None,
        }
    }

    /// Returns the final offset of a closed log.
    pub const fn end(self) -> Option<Offset> {
        match self {
            Self::Closed { end, .. } => Some(end),
            Self::Absent | Self::Pending { .. } | Self::Open { .. } => None,
        }
    }

    /// Returns an exclusive upper bound on the log's offsets, or 0 if the log is empty. Records that an origin log holds at
    /// or after this offset are late, and move to the successor.
    pub fn limit(self) -> Offset {
        match self {
            Self::Pending { limit } | Self::Open { limit, .. } => limit,
            Self::Closed { first, end } if first < end => end,
            Self::Closed { .. } | Self::Absent => Offset::ZERO,
        }
    }

    pub const fn is_pending(self) -> bool {
        matches!(self, Self::Pending { .. })
    }

    /// Returns true if the log gets no more records.
    pub const fn is_final(self) -> bool {
        matches!(self, Self::Absent | Self::Closed { .. })
    }

    /// Returns true if the log has no records, and gets none.
    pub fn is_empty(self) -> bool {
        self.is_final() && self.first() == self.end()
    }

    /// Returns true if the log has, or may still get, a record at or after `offset`.
    pub fn continues_at(self, offset: Offset) -> bool {
        self.clamp(offset) < self.limit()
    }

    /// Returns true if a reader at `position` has nothing left to read here, now or later.
    pub fn is_finished_at(self, position: Offset) -> bool {
        let has_reached_end = self.end().is_some_and(|end| position >= end);
        self.is_empty() || has_reached_end && !is_unresolved(position)
    }

    /// Returns the position in the span that is nearest to `position`. So a commit of 0, for "nothing read", becomes the first offset.
    pub fn clamp(self, position: Offset) -> Offset {
        match self {
            Self::Absent => position,
            Self::Pending { limit } => position.min(limit),
            Self::Open { first, limit: end } | Self::Closed { first, end } => {
                position.min(end).max(first)
            }
        }
    }

    /// Returns a position, or the first offset if that is higher.
    pub fn raise(self, position: Offset) -> Offset {
        self.first().map_or(position, |first| position.max(first))
    }

    /// Returns the span after the log has reported `end`.
    pub fn closed_at(self, end: Offset) -> Self {
        match self {
            Self::Open { first, .. } => Self::Closed {
                first,
                end: end.max(first),
            },
            other => other,
        }
    }
}

#[cfg(test)]
mod tests {
    use wire::cursor::placeholder::UNRESOLVED_START;

    use super::*;

    fn at(offset: u64) -> Offset {
        Offset::new(offset).unwrap()
    }

    fn closed(first: u64, end: u64) -> LogSpan {
        LogSpan::Closed {
            first: at(first),
            end: at(end),
        }
    }

    #[test]
    fn an_empty_log_is_finished_at_every_position() {
        for span in [LogSpan::Absent, closed(0, 0), closed(7, 7)] {
            for position in [at(0), at(7), at(9), UNRESOLVED_START] {
                assert!(span.is_finished_at(position), "{span:?} at {position}");
                assert!(!span.continues_at(position), "{span:?} at {position}");
            }
        }
    }

    #[test]
    fn a_log_with_records_is_finished_from_its_end_on() {
        let span = closed(7, 9);
        let positions = [at(0), at(8), at(9), at(10)];
        assert_eq!(
            positions.map(|it| span.is_finished_at(it)),
            [false, false, true, true]
        );
        assert_eq!(
            positions.map(|it| span.continues_at(it)),
            [true, true, false, false]
        );
        assert_eq!(positions.map(|it| span.clamp(it)), [7, 8, 9, 9].map(at));
        assert!(!span.is_finished_at(UNRESOLVED_START));
    }

    #[test]
    fn a_log_that_may_get_records_is_never_finished() {
        let limit = at(100);
        let first = at(7);
        for span in [LogSpan::Pending { limit }, LogSpan::Open { first, limit }] {
            assert!(!span.is_finished_at(limit));
            assert!(span.continues_at(at(99)));
            assert!(!span.continues_at(limit));
        }
    }
}
