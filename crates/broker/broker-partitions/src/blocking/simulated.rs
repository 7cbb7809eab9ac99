//! Deterministic blocking work for the simulator, which runs several brokers on one thread.

use std::cell::RefCell;
use std::time::Duration;

type Draw = Box<dyn FnMut() -> Duration>;

thread_local! {
    static DISK_TIME: RefCell<Option<Draw>> = const { RefCell::new(None) };
}

/// Runs blocking work on this thread, each job after a delay returned by `draw`. `None` restores the thread pool.
pub fn simulate_disk_time(draw: Option<Draw>) {
    DISK_TIME.set(draw);
}

pub(crate) fn disk_time() -> Option<Duration> {
    DISK_TIME.with_borrow_mut(|draw| draw.as_mut().map(|draw| draw()))
}
