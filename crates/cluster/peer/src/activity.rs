//! Tracks how long the peer on a connection has been silent.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The time at which the peer last sent data or unblocked a write.
#[derive(Debug)]
pub(crate) struct Activity(Mutex<State>);

#[derive(Debug)]
struct State {
    last: Instant,
    pauses: usize,
}

impl Activity {
    pub(crate) fn new() -> Arc<Self> {
        let last = Instant::now();
        Arc::new(Self(Mutex::new(State { last, pauses: 0 })))
    }

    pub(crate) fn touch(&self) {
        self.0.lock().last = Instant::now();
    }

    /// Stops counting silence until the guard is dropped. Used while this node deliberately does not read.
    pub(crate) fn pause(&self) -> Paused<'_> {
        self.0.lock().pauses += 1;
        Paused(self)
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.0.lock().pauses > 0
    }

    /// Returns the time since the last activity, or zero while paused.
    pub(crate) fn silence(&self) -> Duration {
        let state = self.0.lock();
        match state.pauses {
            0 => state.last.elapsed(),
            _ => Duration::ZERO,
        }
    }
}

pub(crate) struct Paused<'a>(&'a Activity);

impl Drop for Paused<'_> {
    fn drop(&mut self) {
        let mut state = self.0.0.lock();
        state.pauses -= 1;
        state.last = Instant::now();
    }
}
