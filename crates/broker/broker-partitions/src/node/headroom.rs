//! Stops accepting users' records shortly before the disk is full.
//!
//! The rest of the disk is for commits, leases and acks. Consumers can then finish a backlog, so that it can be deleted.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

use broker_api::headroom_of;
use seglog::{AppendError, DiskSpace, Store};

/// Tracks the free space between two measurements, by the bytes that are appended.
#[derive(Debug)]
pub struct DiskHeadroom {
    /// The total size of the batches that were admitted, and of those whose append has ended.
    admitted: AtomicU64,
    settled: AtomicU64,
    /// The value of `admitted` at which only the headroom is left.
    limit: AtomicU64,
    is_reached: AtomicBool,
}

/// Counts a batch as in flight until it is dropped.
#[derive(Debug)]
pub(crate) struct Admission(Arc<DiskHeadroom>, u64);

impl DiskHeadroom {
    /// Returns true while users' records are refused.
    pub fn is_reached(&self) -> bool {
        self.is_reached.load(SeqCst)
    }

    /// After one refusal, refuses smaller batches too, until the next measurement.
    pub(crate) fn admit(self: &Arc<Self>, bytes: u64) -> Result<Admission, AppendError> {
        if self.is_reached() || self.admitted.load(SeqCst) + bytes > self.limit.load(SeqCst) {
            self.is_reached.store(true, SeqCst);
            return Err(AppendError::Full);
        }
        self.admitted.fetch_add(bytes, SeqCst);
        Ok(Admission(Arc::clone(self), bytes))
    }

    /// Measures the disk. May block.
    pub fn measure(&self, store: &dyn Store) -> Option<DiskSpace> {
        // In this order, a batch that moves between the two reads is counted twice rather than never.
        let (settled, unflushed) = (self.settled.load(SeqCst), store.unflushed_bytes());
        let space = store.space()?;
        let headroom = headroom_of(space);
        let room = space.free_bytes.saturating_sub(unflushed + headroom);
        self.limit.store(settled.saturating_add(room), SeqCst);
        // The margin prevents flapping.
        if room == 0 || room > headroom / 4 {
            self.is_reached.store(room == 0, SeqCst);
        }
        Some(space)
    }
}

impl Default for DiskHeadroom {
    fn default() -> Self {
        Self {
            admitted: AtomicU64::new(0),
            settled: AtomicU64::new(0),
            limit: AtomicU64::new(u64::MAX),
            is_reached: AtomicBool::new(false),
        }
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        self.0.settled.fetch_add(self.1, SeqCst);
    }
}
