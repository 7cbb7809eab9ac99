//! Measures the time that commits spend waiting, to explain slow publishes.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::AppendWaits;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WaitReason {
    /// The flush backlog is too large.
    Flushing,
    /// No journal file is free. A checkpoint must free one, or a new one must be preallocated.
    Journal,
    Space,
}

#[derive(Debug, Default)]
pub(super) struct WaitMeter(Mutex<WaitState>);

#[derive(Debug, Default)]
struct WaitState {
    waits: AppendWaits,
    blocker: Option<WaitReason>,
    since: Option<Instant>,
}

impl WaitMeter {
    pub(super) fn blocked_by(&self, blocker: WaitReason) {
        self.0.lock().blocker = Some(blocker);
    }

    pub(super) fn is_blocked_by(&self, blocker: WaitReason) -> bool {
        self.0.lock().blocker == Some(blocker)
    }

    /// Starts the wait timer, unless it is already running.
    pub(super) fn found_blocked(&self, now: Instant) {
        self.0.lock().since.get_or_insert(now);
    }

    /// Cancels the wait timer, because the blocked changes were rejected.
    pub(super) fn found_idle(&self) {
        let counted = &mut *self.0.lock();
        counted.blocker = None;
        counted.since = None;
    }

    /// Records the write and sync time of a group, and the wait that preceded it.
    pub(super) fn committed(&self, began: Instant, ended: Instant) {
        let counted = &mut *self.0.lock();
        counted.waits.disk.note(ended - began);
        let blocker = counted.blocker.take();
        let Some(since) = counted.since.take() else {
            return;
        };
        let waited = began - since;
        match blocker {
            Some(WaitReason::Flushing) => counted.waits.flushing.note(waited),
            Some(WaitReason::Journal) => counted.waits.journal.note(waited),
            Some(WaitReason::Space) | None => counted.waits.space.note(waited),
        }
    }

    pub(super) fn wrote_in_place(&self, took: Duration) {
        self.0.lock().waits.disk.note(took);
    }

    pub(super) fn all(&self) -> AppendWaits {
        self.0.lock().waits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_committed_groups_count_their_waits() {
        let counts = WaitMeter::default();
        let begin = Instant::now();
        let at = |millis| begin + Duration::from_millis(millis);
        // A group is rejected on a full disk, and space returns much later.
        counts.blocked_by(WaitReason::Space);
        counts.found_blocked(at(0));
        counts.found_idle();
        counts.committed(at(9_000), at(9_001));
        // A group that is blocked twice.
        counts.blocked_by(WaitReason::Journal);
        counts.found_blocked(at(10_000));
        counts.blocked_by(WaitReason::Journal);
        counts.found_blocked(at(10_040));
        counts.committed(at(10_050), at(10_052));
        let waits = counts.all();
        assert_eq!((waits.disk.count, waits.space.count), (2, 0));
        assert_eq!(waits.disk.longest, Duration::from_millis(2));
        assert_eq!(waits.journal.total, Duration::from_millis(50));
    }
}
