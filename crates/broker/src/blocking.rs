//! The one way to work that blocks: reads, changes of the store, and `hark.db`.

#[cfg(feature = "testing")]
pub(crate) mod simulated;

use tokio::task::JoinHandle;

/// Runs `work` off the async workers, to its end even if the caller goes away. Only a panic, or a runtime
/// that shuts down, leaves it without an answer.
pub(crate) fn unblock<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    #[cfg(feature = "testing")]
    if let Some(time) = simulated::disk_time() {
        return tokio::spawn(async move {
            tokio::time::sleep(time).await;
            work()
        });
    }
    tokio::task::spawn_blocking(work)
}
