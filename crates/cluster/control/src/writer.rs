//! The single writer of the store. It preserves the order of changes, batches them (group commit), and retries while
//! the disk is full.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use crate::runtime::RuntimeScope;
use crate::{Change, Store, StoreError};

#[derive(Debug, Clone)]
pub(crate) struct Writer {
    queue: mpsc::UnboundedSender<Job>,
    health: Arc<Health>,
}

#[derive(Debug, Default)]
struct Health {
    failure: Mutex<Option<StoreError>>,
    is_full: AtomicBool,
}

/// The callback that runs once the changes are durable or have failed.
pub(crate) type OnDurable = Box<dyn FnOnce(Result<(), StoreError>) + Send>;

struct Job {
    changes: Vec<Change>,
    done: OnDurable,
}

/// The number of changes at which a batch stops growing.
const CHANGES_PER_COMMIT: usize = 4096;
const FULL_RETRY: Duration = Duration::from_millis(250);

impl Writer {
    pub(crate) fn start(store: Arc<dyn Store>, scope: &RuntimeScope) -> Self {
        // Unbounded, because openraft limits its own writes in flight.
        let (queue, inbox) = mpsc::unbounded_channel();
        let health = Arc::<Health>::default();
        scope.spawn(write(store, inbox, health.clone()));
        Self { queue, health }
    }

    /// Queues changes. `done` is called exactly once, in submission order.
    pub(crate) fn submit(&self, changes: Vec<Change>, done: OnDurable) {
        if let Err(refused) = self.queue.send(Job { changes, done }) {
            let why = "its writer has ended".to_owned();
            (refused.0.done)(Err(StoreError::Failed(why)));
        }
    }

    pub(crate) async fn write(&self, changes: Vec<Change>) -> Result<(), StoreError> {
        self.begin(changes).await
    }

    /// Queues changes immediately, even if the returned future is never polled. The future completes when they are
    /// durable.
    pub(crate) fn begin(
        &self,
        changes: Vec<Change>,
    ) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        let (answer, arrival) = oneshot::channel();
        let done = move |outcome| {
            let _ = answer.send(outcome);
        };
        self.submit(changes, Box::new(done));
        let ended = StoreError::Failed("its writer has ended".to_owned());
        async move { arrival.await.map_err(|_| ended)? }
    }

    pub(crate) fn failure(&self) -> Option<StoreError> {
        self.health.failure.lock().clone()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.health.is_full.load(Ordering::Relaxed)
    }
}

async fn write(
    store: Arc<dyn Store>,
    mut inbox: mpsc::UnboundedReceiver<Job>,
    health: Arc<Health>,
) {
    while let Some(job) = inbox.recv().await {
        let jobs = gather(job, &mut inbox);
        let changes = jobs.iter().flat_map(|job| job.changes.clone()).collect();
        match health.commit(&*store, changes).await {
            // Retry the jobs one at a time, because a single job may fit where the batch did not.
            Err(StoreError::Full) => {
                for job in jobs {
                    (job.done)(health.commit_once_there_is_room(&*store, job.changes).await);
                }
            }
            outcome => jobs.into_iter().for_each(|job| (job.done)(outcome.clone())),
        }
    }
}

impl Health {
    /// Commits the changes. Any error other than a full disk is permanent, and fails all later commits.
    async fn commit(&self, store: &dyn Store, changes: Vec<Change>) -> Result<(), StoreError> {
        let earlier = self.failure.lock().clone();
        if let Some(error) = earlier {
            return Err(error);
        }
        let outcome = store.commit(changes).await;
        if let Err(error) = outcome.as_ref()
            && *error != StoreError::Full
        {
            tracing::error!(%error, "stopped writing to the control database");
            *self.failure.lock() = Some(error.clone());
        }
        outcome
    }

    async fn commit_once_there_is_room(
        &self,
        store: &dyn Store,
        changes: Vec<Change>,
    ) -> Result<(), StoreError> {
        loop {
            let outcome = self.commit(store, changes.clone()).await;
            let is_full = outcome == Err(StoreError::Full);
            let was_full = self.is_full.swap(is_full, Ordering::Relaxed);
            if is_full && !was_full {
                tracing::warn!(
                    "the disk is full, and changes to the control database wait for room"
                );
            }
            if !is_full {
                return outcome;
            }
            tokio::time::sleep(FULL_RETRY).await;
        }
    }
}

fn gather(first: Job, inbox: &mut mpsc::UnboundedReceiver<Job>) -> Vec<Job> {
    let mut count = first.changes.len();
    let mut jobs = vec![first];
    while count < CHANGES_PER_COMMIT
        && let Ok(job) = inbox.try_recv()
    {
        count += job.changes.len();
        jobs.push(job);
    }
    jobs
}
