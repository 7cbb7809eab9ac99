//! The clock of a coordinator's state machines. It stops while the coordinator is stalled.
//!
//! Workers and members cannot renew a lease or a session while the process is paused, or while their requests wait for
//! a write that does not finish. If that time counted, their leases and sessions would expire, and their work would be
//! repeated, even in a stall that is too short to cause a failover.

use std::sync::Arc;
use std::time::Duration;

use broker_partitions::node::pauses::PauseMeter;
use model::{Clock, Instant};
use parking_lot::Mutex;

/// The time for which the clock keeps running while writes are pending and none finishes.
///
/// A worker extends a lease while two thirds of it are left. This value, like the tolerance of the [`PauseMeter`], is
/// below two thirds of the shortest lease, so a stall cannot use up the rest of a lease.
const WRITE_TOLERANCE: Duration = Duration::from_millis(500);
/// The shortest sleep while an overdue write has stopped the clock. Without it, a timer that is almost due would spin.
const STALLED_SLEEP_MIN: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(super) struct CoordinatorClock {
    clock: Arc<dyn Clock>,
    pauses: Arc<PauseMeter>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The last reading of this clock.
    now: Instant,
    /// The node's time at the last reading, not counting process pauses.
    read_at: Instant,
    pending_writes: usize,
    /// The time for which writes have been pending without one finishing.
    waited: Duration,
}

/// A guard that counts a write as pending until the guard is dropped.
pub(super) struct PendingWrite<'a>(&'a CoordinatorClock);

impl CoordinatorClock {
    pub(super) fn new(clock: Arc<dyn Clock>, pauses: Arc<PauseMeter>) -> Self {
        Self {
            clock,
            pauses,
            state: Mutex::default(),
        }
    }

    pub(super) fn now(&self) -> Instant {
        self.update(|state| state.now)
    }

    /// Returns how long to sleep before this clock can have reached `deadline`.
    pub(super) fn until(&self, deadline: Instant) -> Duration {
        self.update(|state| {
            if state.waited >= WRITE_TOLERANCE {
                deadline.since(state.now).max(STALLED_SLEEP_MIN)
            } else {
                deadline.since(state.now)
            }
        })
    }

    pub(super) fn begin_write(&self) -> PendingWrite<'_> {
        self.update(|state| state.pending_writes += 1);
        PendingWrite(self)
    }

    /// Advances the clock, then runs `change`.
    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let uptime = self.clock.now().since(Instant::ZERO);
        state.advance(Instant::ZERO.after(uptime.saturating_sub(self.pauses.total())));
        change(&mut state)
    }
}

impl State {
    fn advance(&mut self, to: Instant) {
        let elapsed = to.since(self.read_at);
        self.read_at = self.read_at.max(to);
        let mut counted = elapsed;
        if self.pending_writes > 0 {
            counted = elapsed.min(WRITE_TOLERANCE.saturating_sub(self.waited));
            self.waited += elapsed;
        }
        self.now = self.now.after(counted);
    }
}

impl Drop for PendingWrite<'_> {
    fn drop(&mut self) {
        self.0.update(|state| {
            state.pending_writes -= 1;
            state.waited = Duration::ZERO;
        });
    }
}
