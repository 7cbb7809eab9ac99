//! The broker's background tasks.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use crate::revision::{RevisionCounter, RevisionWatcher};

/// The running background tasks. Dropping this value signals them to stop.
#[derive(Debug, Default)]
pub struct BackgroundTasks {
    stop: RevisionCounter,
    running: Mutex<Vec<JoinHandle<()>>>,
}

impl BackgroundTasks {
    /// Spawns a task of a service, which is cancelled at shutdown.
    pub fn spawn<S, F>(&self, service: &Arc<S>, task: fn(Arc<S>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.run_until_stopped(Box::pin(task(Arc::clone(service))));
    }

    /// Spawns a task that has work to finish at shutdown, and passes it the shutdown signal.
    pub fn spawn_graceful<S, F>(&self, service: &Arc<S>, task: fn(Arc<S>, RevisionWatcher) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.run(Box::pin(task(Arc::clone(service), self.stop.watcher())));
    }

    fn run_until_stopped(&self, task: BoxFuture<'static, ()>) {
        let mut stopped = self.stop.watcher();
        self.run(Box::pin(async move {
            stopped.unless_changed(task).await;
        }));
    }

    fn run(&self, task: BoxFuture<'static, ()>) {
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

impl Drop for BackgroundTasks {
    fn drop(&mut self) {
        self.stop.advance();
    }
}
