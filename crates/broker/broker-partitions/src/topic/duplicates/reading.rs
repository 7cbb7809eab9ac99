//! Decides which copy of a batch a reader gets. A copy is skipped only if the reader is sure to get another one.

use broker_api::Isolation;
use model::Offset;
use wire::Cursor;

use super::{CopyLocation, DuplicateLocation};
use crate::topic::Topic;

impl Topic {
    pub fn has_other_copies(&self, spot: CopyLocation) -> bool {
        self.duplicates()
            .is_some_and(|it| !it.other_copies(spot).is_empty())
    }

    /// Returns true if this node can deliver a primary copy of the batch at `spot`. `ends` limits the read of each log.
    ///
    /// All nodes order the copies of a batch in the same way, and a copy's primary always precedes it. So this returns
    /// false for the first copy, and a reader gets that one regardless of which nodes serve it.
    pub fn has_primary_copy(&self, spot: CopyLocation, ends: Option<&[Offset]>) -> bool {
        let is_readable = |copy: &DuplicateLocation| {
            let log = self.replica(copy.log);
            log.is_some_and(|log| copy.offset < log.visible_end(Isolation::Committed))
        };
        let is_included = |copy: &DuplicateLocation| {
            ends.is_none_or(|ends| ends.get(copy.log.0 as usize) > Some(&copy.offset))
        };
        self.retained_copies(spot)
            .any(|copy| copy.is_primary && is_readable(&copy) && is_included(&copy))
    }

    /// Returns true if a reader at `positions` has passed another copy of the batch at `spot`.
    pub fn has_passed_copy(&self, spot: CopyLocation, positions: &[CopyLocation]) -> bool {
        self.retained_copies(spot).any(|copy| {
            let position = positions.iter().find(|(log, _)| *log == copy.log);
            position
                .is_some_and(|(_, next)| *next > copy.offset && !broker_api::is_unresolved(*next))
        })
    }

    /// Returns true if a reader at `cursor` has yet to read a batch that has another copy.
    pub fn has_copies_after(&self, cursor: &Cursor) -> bool {
        let Some(tracker) = self.duplicates().filter(|it| it.has_pairs()) else {
            return false;
        };
        self.replicas().any(|log| {
            let next = cursor.position(log.id.index).unwrap_or_default();
            let from = (log.id.index, next.max(log.start()));
            tracker.known.lock().pairs.has_copy_from(from)
        })
    }

    /// Returns the other copies of the batch at `spot` that are not deleted. A reader moves past a deleted copy without
    /// receiving it.
    fn retained_copies(&self, spot: CopyLocation) -> impl Iterator<Item = DuplicateLocation> {
        let copies = self.duplicates().map(|it| it.other_copies(spot));
        copies.into_iter().flatten().filter(|copy| {
            let log = self.replica(copy.log);
            log.is_some_and(|log| log.start() <= copy.offset)
        })
    }
}
