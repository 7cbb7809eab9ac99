//! Runs blocking work: disk reads, changes to the store, and `hark.db`. The simulator can take over its scheduling.

#[cfg(feature = "testing")]
pub mod simulated;

use tokio::sync::oneshot;

/// Runs `work` on a blocking thread, to completion even if the caller is cancelled. The receiver fails only on a panic
/// or at runtime shutdown.
pub fn unblock<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> oneshot::Receiver<T> {
    let (reply, result) = oneshot::channel();
    spawn(Box::new(move || drop(reply.send(work()))));
    result
}

/// Takes a boxed closure instead of a generic one, so that Tokio's spawn code is compiled only once.
fn spawn(work: Box<dyn FnOnce() + Send>) {
    #[cfg(feature = "testing")]
    if let Some(time) = simulated::disk_time() {
        tokio::spawn(async move {
            tokio::time::sleep(time).await;
            work();
        });
        return;
    }
    tokio::task::spawn_blocking(system::panics::inherit(work));
}
