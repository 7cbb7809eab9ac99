//! What commits waited for, so that a slow publish can be explained.

use std::time::Instant;

use parking_lot::Mutex;

use crate::Waits;

/// What has to happen before the next group can be written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Blocker {
    /// Too much is committed and not yet in segments.
    Flushing,
    /// No journal file is free before the next checkpoint.
    Journal,
    /// The disk is full.
    Space,
}

/// Since the log was opened.
#[derive(Debug, Default)]
pub(super) struct WaitCounts(Mutex<Counted>);

#[derive(Debug, Default)]
struct Counted {
    waits: Waits,
    /// What the next group waits for, and since when.
    blocker: Option<Blocker>,
    since: Option<Instant>,
}

impl WaitCounts {
    /// The next group has to wait.
    pub(super) fn blocked_by(&self, blocker: Blocker) {
        self.0.lock().blocker = Some(blocker);
    }

    /// Whether a group waits for this.
    pub(super) fn is_blocked_by(&self, blocker: Blocker) -> bool {
        self.0.lock().blocker == Some(blocker)
    }

    /// It was found to wait at this moment, not for the first time perhaps.
    pub(super) fn found_blocked(&self, now: Instant) {
        self.0.lock().since.get_or_insert(now);
    }

    /// There is no next group: what had to wait was refused.
    pub(super) fn found_idle(&self) {
        let counted = &mut *self.0.lock();
        (counted.blocker, counted.since) = (None, None);
    }

    /// A group was written and synced between these moments.
    pub(super) fn committed(&self, began: Instant, ended: Instant) {
        let counted = &mut *self.0.lock();
        counted.waits.disk.note(ended - began);
        let blocker = counted.blocker.take();
        let Some(since) = counted.since.take() else {
            return;
        };
        let waited = began - since;
        match blocker {
            Some(Blocker::Flushing) => counted.waits.flushing.note(waited),
            Some(Blocker::Journal) => counted.waits.journal.note(waited),
            Some(Blocker::Space) | None => counted.waits.space.note(waited),
        }
    }

    pub(super) fn all(&self) -> Waits {
        self.0.lock().waits
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_groups_that_are_written_in_the_end_have_waited() {
        let (counts, begin) = (WaitCounts::default(), Instant::now());
        let at = |millis| begin + Duration::from_millis(millis);
        // Refused on a full disk; hours later there is space.
        counts.blocked_by(Blocker::Space);
        counts.found_blocked(at(0));
        counts.found_idle();
        counts.committed(at(9_000), at(9_001));
        // Found to wait twice.
        counts.blocked_by(Blocker::Journal);
        counts.found_blocked(at(10_000));
        counts.blocked_by(Blocker::Journal);
        counts.found_blocked(at(10_040));
        counts.committed(at(10_050), at(10_052));
        let waits = counts.all();
        assert_eq!((waits.disk.count, waits.space.count), (2, 0));
        assert_eq!(waits.disk.longest, Duration::from_millis(2));
        assert_eq!(waits.journal.total, Duration::from_millis(50));
    }
}
