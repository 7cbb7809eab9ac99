//! The broker's background tasks.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use crate::revision::{RevisionCounter, RevisionWatcher};

/// The running tasks. Dropping this signals them to stop.
#[derive(Debug, Default)]
pub struct Tasks {
    stop: RevisionCounter,
    running: Mutex<Vec<JoinHandle<()>>>,
}

impl Tasks {
    /// Spawns a task of a service, and passes it the shutdown signal.
    pub fn spawn<S, F>(&self, service: &Arc<S>, task: fn(Arc<S>, RevisionWatcher) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        // Boxed, so that the runtime's code for tasks is compiled once.
        let task: BoxFuture<'_, ()> = Box::pin(task(Arc::clone(service), self.stop.watcher()));
        self.running.lock().push(tokio::spawn(task));
    }

    pub async fn stop(&self) {
        self.stop.advance();
        let running = std::mem::take(&mut *self.running.lock());
        for task in running {
            if task.await.is_err() {
                tracing::error!("a background task of the broker panicked");
            }
        }
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        self.stop.advance();
    }
}
