//! For the simulator, which runs several brokers on one thread, in the same order for the same seed.

use std::cell::RefCell;
use std::time::Duration;

type Draw = Box<dyn FnMut() -> Duration>;

thread_local! {
    static DISK_TIME: RefCell<Option<Draw>> = const { RefCell::new(None) };
}

/// From now on what blocks runs on this thread, after a time that is drawn for each piece of work; or on
/// threads of its own again.
pub fn simulate_disk_time(draw: Option<Draw>) {
    DISK_TIME.set(draw);
}

pub(crate) fn disk_time() -> Option<Duration> {
    DISK_TIME.with_borrow_mut(|draw| draw.as_mut().map(|draw| draw()))
}
