//! The process-wide memory pool for decompressed batches.
//!
//! A decompressed batch takes up to 64 MiB, and stays in memory as long as a response to a slow client refers to its
//! records. So a thread that waits for this pool evicts buffered responses, which frees their batches.

use std::sync::OnceLock;
use std::time::Duration;

use crate::MemoryPlan;
use crate::pool::{Pool, PoolRegistry, Reservation};

const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The number of reservation attempts in five seconds. After that, a reader exceeds the pool's limit instead of
/// stalling.
const ATTEMPTS_MAX: u32 = 2_500;

static POOL: OnceLock<Pool> = OnceLock::new();
static RESPONSE_POOLS: PoolRegistry = PoolRegistry::new();

/// Returns the pool for decompressed batches. The first [`MemoryPools`](crate::MemoryPools) of the process sets its size.
pub fn expanded() -> &'static Pool {
    POOL.get_or_init(|| Pool::new(MemoryPlan::default().expanded))
}

/// Initializes the pool, and registers a pool of buffered responses, which [`hold_expanded`] may evict to free batches.
pub(crate) fn begin(plan: &MemoryPlan, answers: &Pool) {
    POOL.get_or_init(|| Pool::new(plan.expanded));
    RESPONSE_POOLS.add(answers);
}

/// Reserves `bytes` for a decompressed batch. Blocks the thread for up to five seconds, then exceeds the limit.
pub fn hold_expanded(bytes: usize) -> Reservation {
    let pool = expanded();
    let reclaim = || {
        RESPONSE_POOLS.all().iter().for_each(Pool::take_back_oldest);
        pool.take_now(bytes)
    };
    for _ in 0..ATTEMPTS_MAX {
        if let Some(hold) = pool.take_now(bytes).or_else(reclaim) {
            return hold;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    pool.take_anyway(bytes)
}
