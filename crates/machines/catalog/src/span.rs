//! The offset range of one log. A *log* is one partition of a topic, or of one of its predecessors (the topics that it
//! replaced at a change of mode or partition count).

use model::Offset;
use wire::cursor::placeholder::is_unresolved;

/// The offset bounds of a log in the catalog. They give the range in which its records may lie, not the records that a
/// replica still retains.
///
/// The spans of one partition in a topic's predecessors and in the topic itself follow each other, and never overlap.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogSpan {
    /// The topic has no such partition, or the partition was closed before it had a start offset or any record.
    Absent,
    /// The start offset is not known yet, because it is the end offset of a predecessor that is still open.
    Pending { limit: Offset },
    /// The log still accepts records, or has not reported its final offset yet.
    Open { first: Offset, limit: Offset },
    /// The log's final offset is known. The log is empty if `first` equals `end`.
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

    /// Returns an exclusive upper bound on the log's offsets, or 0 if the log is closed and empty.
    ///
    /// A node that missed a change of mode may have written to its origin log at or after this offset. It publishes
    /// those records again in the successor.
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

    /// Returns true if no more records will be appended to the log.
    pub const fn is_final(self) -> bool {
        matches!(self, Self::Absent | Self::Closed { .. })
    }

    /// Returns true if the log has no records, and never will.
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

    /// Clamps `position` to the span. For example, a commit of 0, which means "nothing read", becomes the first offset.
    pub fn clamp(self, position: Offset) -> Offset {
        match self {
            Self::Absent => position,
            Self::Pending { limit } => position.min(limit),
            Self::Open { first, limit: end } | Self::Closed { first, end } => {
                position.min(end).max(first)
            }
        }
    }

    /// Returns the higher of `position` and the span's first offset.
    pub fn raise(self, position: Offset) -> Offset {
        self.first().map_or(position, |first| position.max(first))
    }

    /// Returns the span that results when an open log reports `end` as its final offset. Any other span is unchanged.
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
