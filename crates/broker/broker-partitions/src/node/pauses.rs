//! Measures how long the process was paused, from the lateness of a periodic timer.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

const TICK_INTERVAL: Duration = Duration::from_millis(250);
/// The process counts as paused once this much time has passed since the last tick.
const TOLERANCE: Duration = Duration::from_millis(400);

/// Measures the pauses of this process. Each result includes a pause that has just ended, because other tasks may run before
/// the next tick records it.
#[derive(Debug, Default)]
pub struct PauseMeter(Mutex<PauseHistory>);

#[derive(Debug, Default)]
struct PauseHistory {
    last_tick: Option<Instant>,
    /// The length of all pauses before `last_tick`.
    earlier: Duration,
    /// The end of the latest pause before `last_tick`.
    resumed_at: Option<Instant>,
}

impl PauseMeter {
    /// Runs until the future is dropped.
    pub async fn run(self: Arc<Self>) {
        loop {
            self.0.lock().tick();
            sleep(TICK_INTERVAL).await;
        }
    }

    pub fn total(&self) -> Duration {
        let pauses = self.0.lock();
        pauses.earlier + pauses.since_tick()
    }

    /// Returns the end of the latest pause.
    pub fn resumed_at(&self) -> Option<Instant> {
        self.0.lock().resumed_at()
    }
}

impl PauseHistory {
    fn tick(&mut self) {
        self.earlier += self.since_tick();
        self.resumed_at = self.resumed_at();
        self.last_tick = Some(Instant::now());
    }

    fn resumed_at(&self) -> Option<Instant> {
        if self.since_tick().is_zero() {
            self.resumed_at
        } else {
            Some(Instant::now())
        }
    }

    /// Returns the length of the pause after the last tick.
    fn since_tick(&self) -> Duration {
        let silence = self.last_tick.map(|it| it.elapsed()).unwrap_or_default();
        silence.saturating_sub(TOLERANCE)
    }
}
