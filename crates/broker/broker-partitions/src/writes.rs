//! Counts writes to the disk, so that the watchdog notices when none finishes.

use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Debug, Default)]
pub(crate) struct WriteCounter {
    started: AtomicU64,
    finished: AtomicU64,
}

/// The counts of disk writes since the node started. A failed write counts as finished.
#[derive(Debug, Clone, Copy, Default)]
pub struct WriteProgress {
    pub started: u64,
    pub finished: u64,
}

impl WriteCounter {
    pub(crate) fn start(&self) {
        self.started.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn finish(&self) {
        self.finished.fetch_add(1, Ordering::Relaxed);
    }
}

impl WriteProgress {
    pub(crate) fn sum([a, b]: [&WriteCounter; 2]) -> Self {
        Self {
            started: a.started.load(Ordering::Relaxed) + b.started.load(Ordering::Relaxed),
            finished: a.finished.load(Ordering::Relaxed) + b.finished.load(Ordering::Relaxed),
        }
    }
}
