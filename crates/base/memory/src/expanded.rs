//! Decompressed batches of the whole process. Each takes up to 64 MiB, and may be the answer to a slow client.
//!
//! Threads that decompress wait here, and take memory back from answers meanwhile.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use crate::Plan;
use crate::pool::{Hold, Known, Pool};

/// Pause between two tries to get memory.
const PAUSE: Duration = Duration::from_millis(2);
/// After this time a batch is decompressed all the same: readers must get on.
const PATIENCE: Duration = Duration::from_secs(5);

static POOL: OnceLock<Pool> = OnceLock::new();
static ANSWERS: Known = Known::new();

/// The memory for them. It has its size from the first [`Memory`](crate::Memory) of the process.
pub fn expanded() -> &'static Pool {
    POOL.get_or_init(|| Pool::new(Plan::default().expanded))
}

/// Tells of answers that may hold decompressed batches.
pub(crate) fn begin(plan: &Plan, answers: &Pool) {
    POOL.get_or_init(|| Pool::new(plan.expanded));
    ANSWERS.add(answers);
}

/// Memory for a batch that takes up to `bytes`. Blocks the thread until there is some.
pub fn hold_expanded(bytes: usize) -> Hold {
    let (pool, begun) = (expanded(), Instant::now());
    loop {
        if let Some(hold) = pool.take_now(bytes) {
            return hold;
        }
        if begun.elapsed() > PATIENCE {
            return pool.take_anyway(bytes);
        }
        ANSWERS.all().iter().for_each(Pool::take_back_oldest);
        if pool.bytes() + bytes > pool.bytes_max() {
            std::thread::sleep(PAUSE);
        }
    }
}
