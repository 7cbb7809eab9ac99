//! A clock for time limits that a stalled machine cannot exceed.

use std::sync::Once;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

const TICK: Duration = Duration::from_millis(10);
/// A longer gap between two ticks is a stall, and counts only as this much.
const GAP_MAX: Duration = Duration::from_millis(100);

/// Returns the time since the first call, without the stalls of this process. The resolution is 10 ms.
pub fn running_time() -> Duration {
    static MICROS: AtomicU64 = AtomicU64::new(0);
    static TICKER: Once = Once::new();
    TICKER.call_once(|| {
        thread::spawn(|| {
            loop {
                let before = Instant::now();
                thread::sleep(TICK);
                let gap = before.elapsed().min(GAP_MAX);
                MICROS.fetch_add(gap.as_micros() as u64, Ordering::Relaxed);
            }
        });
    });
    Duration::from_micros(MICROS.load(Ordering::Relaxed))
}
