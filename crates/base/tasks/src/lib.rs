//! Spawns and joins futures without compiling the scheduling code once per future type. Also paces retries and
//! rate-limits log lines.
//!
//! tokio and futures-util compile their schedulers again for each type of future. These functions box the futures and
//! store their outputs outside of them, so that the schedulers see only one type. That costs an allocation for each
//! future.

mod backoff;
mod join;
mod log_limiter;
mod stream;
#[cfg(test)]
mod tests;

use futures_util::future::BoxFuture;
use tokio::task::{AbortHandle, JoinHandle, JoinSet};

pub use self::backoff::Backoff;
pub use self::join::{JoinAll, join_all, try_join_all};
pub use self::log_limiter::LogRateLimiter;
pub use self::stream::ConcurrentStreamExt;

/// Spawns a task on the current runtime.
pub fn spawn(task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    spawn_boxed(Box::pin(task))
}

/// Spawns a task that belongs to `set`.
pub fn spawn_in(
    set: &mut JoinSet<()>,
    task: impl Future<Output = ()> + Send + 'static,
) -> AbortHandle {
    spawn_boxed_in(set, Box::pin(task))
}

fn spawn_boxed(task: BoxFuture<'static, ()>) -> JoinHandle<()> {
    tokio::spawn(task)
}

fn spawn_boxed_in(set: &mut JoinSet<()>, task: BoxFuture<'static, ()>) -> AbortHandle {
    set.spawn(task)
}
