//! Limits the bytes that a producer has in flight to the amount that its network link can transfer in a short time.
//!
//! On a slow link, concurrent uploads starve new connections and overtake each other, and a batch that arrives before
//! its predecessor must be sent again.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

const INITIAL_BYTES: usize = 64 * 1024;
/// The target time for transferring all bytes in flight.
const TARGET: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Window {
    state: Mutex<State>,
    /// Admits batches in the order of their arrival.
    queue: tokio::sync::Mutex<()>,
    changed: Notify,
}

#[derive(Debug)]
struct State {
    in_flight: usize,
    limit: usize,
}

/// A batch's reservation of bytes in the [`Window`], which is released on drop.
#[derive(Debug)]
pub(super) struct Permit<'a> {
    window: &'a Window,
    bytes: usize,
    /// The total bytes in flight just after this batch was admitted.
    load: usize,
    admitted: Instant,
}

impl Window {
    pub(super) fn new() -> Self {
        Self {
            state: Mutex::new(State {
                in_flight: 0,
                limit: INITIAL_BYTES,
            }),
            queue: tokio::sync::Mutex::new(()),
            changed: Notify::new(),
        }
    }

    /// Waits until a batch fits into the window. A batch that is larger than the limit is admitted once nothing is in flight.
    pub(super) async fn admit(&self, bytes: usize) -> Permit<'_> {
        let _turn = self.queue.lock().await;
        loop {
            if let Some(load) = self.reserve(bytes) {
                return Permit {
                    window: self,
                    bytes,
                    load,
                    admitted: Instant::now(),
                };
            }
            self.changed.notified().await;
        }
    }

    /// Lifts the limit, so that waiting batches are not blocked by batches that keep failing. The next acknowledgement
    /// that takes longer than [`TARGET`] sets a limit again.
    pub(super) fn open(&self) {
        self.state.lock().limit = usize::MAX;
        self.changed.notify_one();
    }

    fn reserve(&self, bytes: usize) -> Option<usize> {
        let mut state = self.state.lock();
        let load = state.in_flight + bytes;
        (state.in_flight == 0 || load <= state.limit).then(|| {
            state.in_flight = load;
            load
        })
    }
}

impl Permit<'_> {
    /// Sets the limit to the bytes that can be transferred in [`TARGET`], at the throughput measured for this batch.
    /// Only a batch that took longer than [`TARGET`] can lower the limit.
    pub(super) fn acknowledged(self) {
        let took = self.admitted.elapsed();
        let measured = (self.load as f64 * TARGET.div_duration_f64(took)) as usize;
        let limit = &mut self.window.state.lock().limit;
        *limit = if took > TARGET {
            measured.max(INITIAL_BYTES)
        } else {
            measured.max(*limit)
        };
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.window.state.lock().in_flight -= self.bytes;
        self.window.changed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::time::sleep;

    use super::*;

    const BATCH: usize = 500_000;

    /// Returns how many batches are admitted at once, up to 16.
    fn width(window: &Window) -> usize {
        let permits = (0..16).map_while(|_| window.admit(BATCH).now_or_never());
        Vec::from_iter(permits).len()
    }

    #[tokio::test(start_paused = true)]
    async fn the_window_follows_the_speed_of_the_link() {
        let window = Window::new();
        assert_eq!(width(&window), 1);
        for (millis, expected) in [(60_000, 1), (500, 4), (1_500, 4), (10, 16), (3_000, 1)] {
            let permit = window.admit(BATCH).await;
            sleep(Duration::from_millis(millis)).await;
            permit.acknowledged();
            assert_eq!(width(&window), expected, "after {millis} ms");
        }
        window.open();
        assert_eq!(width(&window), 16);
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiting_batch_follows_the_one_in_flight() {
        let window = Window::new();
        let begun = Instant::now();
        let send = || async {
            let _permit = window.admit(BATCH).await;
            sleep(Duration::from_secs(5)).await;
            begun.elapsed().as_secs()
        };
        assert_eq!(tokio::join!(send(), send(), send()), (5, 10, 15));
    }
}
