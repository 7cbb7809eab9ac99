//! Polls for a condition, with a deadline.

use std::fmt::Debug;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

const TIMEOUT: Duration = Duration::from_secs(30);
/// After this time, pauses also take real time, because the store's background threads do not hold the clock.
const REAL_PACE_AFTER: Duration = Duration::from_secs(5);
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(20);

/// The pauses and the deadline of a loop that waits for a condition.
#[derive(Debug)]
pub struct Retry(Instant);

impl Retry {
    pub fn start() -> Self {
        Self(Instant::now())
    }

    /// Sleeps before the next attempt. After thirty seconds, fails the test and prints `state`.
    #[track_caller]
    pub fn pause(&self, state: &dyn Debug) -> impl Future<Output = ()> + use<> {
        let waited = self.0.elapsed();
        assert!(waited < TIMEOUT, "timed out: {state:?}");
        let pause = (waited / 16).clamp(PAUSE_MIN, PAUSE_MAX);
        async move {
            if waited > REAL_PACE_AFTER {
                let slept = spawn_blocking(move || std::thread::sleep(pause));
                slept.await.unwrap();
            }
            sleep(pause).await;
        }
    }
}

/// Calls `get` until its result satisfies `holds`, and returns that result.
pub async fn until<T: Debug>(mut get: impl AsyncFnMut() -> T, holds: impl Fn(&T) -> bool) -> T {
    let retry = Retry::start();
    loop {
        let value = get().await;
        if holds(&value) {
            return value;
        }
        retry.pause(&value).await;
    }
}

/// Waits until `condition` holds.
pub async fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    let retry = Retry::start();
    while !condition() {
        retry.pause(&what).await;
    }
}
