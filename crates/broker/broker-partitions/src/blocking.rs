//! Runs blocking work: disk reads, changes to the store, and `hark.db`. The simulator can take over its scheduling.

#[cfg(feature = "testing")]
pub mod simulated;

use tokio::task::JoinHandle;

/// Runs `work` on a blocking thread, to completion even if the caller is cancelled. The handle fails only on a panic or
/// at runtime shutdown.
pub fn unblock<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    #[cfg(feature = "testing")]
    if let Some(time) = simulated::disk_time() {
        return tokio::spawn(async move {
            tokio::time::sleep(time).await;
            work()
        });
    }
    tokio::task::spawn_blocking(work)
}
