//! A clock that follows tokio's, and a way to keep tokio's from advancing.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use broker::environment::{Clock, SystemClock};
use model::{Instant, Timestamp};
use tokio::runtime::Handle;

#[derive(Debug)]
pub struct TestClock {
    started: tokio::time::Instant,
    /// The milliseconds that [`Self::pass`] has added.
    passed: AtomicU64,
    /// The wall clock in milliseconds, without the time since `started`.
    wall: AtomicU64,
    is_wall_running: bool,
}

impl TestClock {
    /// Returns a clock whose wall time starts at the real time.
    pub fn running() -> Arc<Self> {
        Self::new(SystemClock::new().wall().as_millis().cast_unsigned(), true)
    }

    /// Returns a clock whose wall time changes only through [`Self::set`] and [`Self::pass`].
    pub fn with_wall_stopped_at(millis: u64) -> Arc<Self> {
        Self::new(millis, false)
    }

    fn new(wall: u64, is_wall_running: bool) -> Arc<Self> {
        Arc::new(Self {
            started: tokio::time::Instant::now(),
            passed: AtomicU64::new(0),
            wall: AtomicU64::new(wall),
            is_wall_running,
        })
    }

    /// Sets a stopped wall clock without advancing the monotonic clock.
    pub fn set(&self, millis: u64) {
        self.wall.store(millis, Ordering::SeqCst);
    }

    /// Advances both clocks without firing timers.
    pub fn pass(&self, time: Duration) {
        let millis = time.as_millis() as u64;
        self.passed.fetch_add(millis, Ordering::SeqCst);
        self.wall.fetch_add(millis, Ordering::SeqCst);
    }
}

impl Clock for TestClock {
    fn now(&self) -> Instant {
        let passed = Duration::from_millis(self.passed.load(Ordering::SeqCst));
        Instant::ZERO.after(self.started.elapsed() + passed)
    }

    fn wall(&self) -> Timestamp {
        let wall = Timestamp::from_millis(self.wall.load(Ordering::SeqCst).cast_signed()).unwrap();
        if self.is_wall_running {
            wall.after(self.started.elapsed())
        } else {
            wall
        }
    }
}

/// Keeps paused time from advancing until it is dropped, by running a blocking task.
#[derive(Debug)]
pub(crate) struct ClockGuard {
    _release: mpsc::Sender<()>,
}

impl ClockGuard {
    pub(crate) fn new(runtime: &Handle) -> Self {
        let (_release, released) = mpsc::channel();
        runtime.spawn_blocking(move || released.recv());
        Self { _release }
    }
}
