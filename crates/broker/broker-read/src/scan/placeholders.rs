//! Replaces the placeholders among a scan's positions with offsets.

use broker_api::{UNRESOLVED_END, UNRESOLVED_START, is_unresolved};
use model::Offset;
use wire::cursor::placeholder::time_of_past_end;

use super::Scan;

impl<O> Scan<O> {
    pub(crate) fn has_past_ends(&self) -> bool {
        let mut positions = self.positions.iter();
        positions.any(|(_, at)| time_of_past_end(*at).is_some())
    }

    /// Replaces the placeholders with the offsets that the leaders' responses resolve them to.
    pub(super) fn resolve_from_fetched(&mut self) {
        for (index, next) in &mut self.positions {
            let Some(part) = self.fetched.get(index).filter(|_| is_unresolved(*next)) else {
                continue;
            };
            // Start at the first batch if there is one. `part.end` already lies after the batches that arrived during
            // the long poll, so starting there would skip them.
            let first = part.batches.iter().flatten().next();
            *next = match *next {
                UNRESOLVED_START => part.start,
                _ => first.map_or(part.end, |batch| batch.header().base_offset),
            };
        }
    }
}

/// Replaces the placeholder for a log's start or current end with that bound.
pub(crate) const fn resolved(position: Offset, start: Offset, end: Offset) -> Offset {
    match position {
        UNRESOLVED_START => start,
        UNRESOLVED_END => end,
        known => known,
    }
}
