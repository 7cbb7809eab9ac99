//! What the broker does by itself, from time to time.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use crate::revision::{News, Revision};

/// The running tasks; they end when this is dropped.
#[derive(Debug, Default)]
pub(crate) struct Tasks {
    stop: Revision,
    running: Mutex<Vec<JoinHandle<()>>>,
}

impl Tasks {
    /// Starts a task of a service, which gets the signal to stop.
    pub(crate) fn spawn<S, F>(&self, service: &Arc<S>, task: fn(Arc<S>, News) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        // Boxed, so that the runtime's code for tasks is compiled once.
        let task: BoxFuture<'_, ()> = Box::pin(task(Arc::clone(service), self.stop.news()));
        self.running.lock().push(tokio::spawn(task));
    }

    /// Lets each finish what it is doing, and waits for that.
    pub(crate) async fn stop(&self) {
        self.stop.advance();
        let running = std::mem::take(&mut *self.running.lock());
        for task in running {
            if task.await.is_err() {
                tracing::error!("a task of the broker ended badly");
            }
        }
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        self.stop.advance();
    }
}
