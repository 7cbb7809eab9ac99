//! Decides when a coordinator's log has grown enough to be rewritten.
//!
//! A *rewrite* appends the coordinator's whole current state, and then deletes all older records.

use std::time::Duration;

use model::Instant;
use model::limits::GROUPS_LOG_BYTES_MAX;
use parking_lot::Mutex;

const RETRY_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct LogGrowth(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The size of the log. During a rewrite, only the bytes appended since the rewrite began.
    bytes: u64,
    /// During a rewrite, the size of the older records that it will delete.
    old_bytes: u64,
    /// The size right after the last rewrite, when all records were live.
    live_bytes: u64,
    not_before: Instant,
}

impl LogGrowth {
    pub fn new(bytes: u64) -> Self {
        Self(Mutex::new(State {
            bytes,
            ..State::default()
        }))
    }

    pub fn add(&self, bytes: u64) {
        self.0.lock().bytes += bytes;
    }

    pub fn wants_rewrite(&self, now: Instant) -> bool {
        let state = self.0.lock();
        let enough = GROUPS_LOG_BYTES_MAX.max(state.live_bytes.saturating_mul(4));
        state.bytes > enough && now >= state.not_before
    }

    pub fn is_rewriting(&self) -> bool {
        self.0.lock().old_bytes > 0
    }

    pub fn begin_rewrite(&self) {
        let mut state = self.0.lock();
        state.old_bytes += std::mem::take(&mut state.bytes);
    }

    pub fn end_rewrite(&self) {
        let mut state = self.0.lock();
        state.live_bytes = state.bytes;
        state.old_bytes = 0;
    }

    pub fn fail_rewrite(&self, now: Instant) {
        let mut state = self.0.lock();
        state.bytes += std::mem::take(&mut state.old_bytes);
        state.not_before = now.after(RETRY_AFTER);
    }
}
