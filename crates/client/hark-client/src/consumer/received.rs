//! Tracks the messages that a group consumer has received but not finished. A transaction commits their offsets.

use std::ops::Range;

use http_api::TransactCommit;
use model::{Offset, PartitionId};
use reqwest::StatusCode;
use sorted::SortedMap;
use wire::Cursor;

use crate::{CallError, ErrorCode};

#[derive(Debug, Default)]
pub(super) struct ReceivedOffsets {
    offsets: SortedMap<PartitionId, Range<Offset>>,
    /// True if the consumer was rewound, so that the application has processed a message twice.
    has_repeats: bool,
}

impl ReceivedOffsets {
    pub(super) fn add(&mut self, id: PartitionId, offset: u64) {
        let at = Offset::new(offset).unwrap_or_default();
        // A topic gets a new id when its mode or partition count changes, and the group reads the new id only after it
        // has committed all records of the old one. So if the id changes, the messages received so far have already
        // been committed, and count as processed twice.
        self.has_repeats |= self
            .offsets
            .keys()
            .next()
            .is_some_and(|it| it.topic != id.topic);
        let range = self.offsets.entry(id).or_insert(at..at);
        self.has_repeats |= at < range.end;
        range.end = at.saturating_add(1);
    }

    pub(super) fn commit(&self, group: &str) -> Result<Option<TransactCommit>, CallError> {
        if self.has_repeats {
            return Err(CallError::Refused {
                status: StatusCode::CONFLICT,
                code: ErrorCode::CommitConflict.as_str().to_owned(),
                message:
                    "the consumer lost its partitions while it collected the transaction's input"
                        .to_owned(),
            });
        }
        Ok(self.offsets.keys().next().map(|first| {
            let cursor = |side: fn(&Range<Offset>) -> Offset| {
                let positions = self
                    .offsets
                    .iter()
                    .map(|(id, range)| (id.index, side(range)));
                Cursor::new(first.topic, positions).encode()
            };
            TransactCommit {
                group: group.to_owned(),
                from: cursor(|it| it.start),
                cursor: cursor(|it| it.end),
            }
        }))
    }
}
