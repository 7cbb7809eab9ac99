//! Slots for clients that wait for records. They hold their connections for minutes, so they may not take all of them:
//! a publisher must always find one.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use model::limits::http_readers_among;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::LimitError;

/// How long a read may take without a slot: enough to answer with records that are there.
const PROMPT: Duration = Duration::from_millis(100);

/// The connections that may wait for records.
#[derive(Debug)]
pub struct Readers {
    slots: Arc<Semaphore>,
    max: usize,
}

/// One slot, free again once this is dropped.
#[derive(Debug)]
pub struct ReaderSlot {
    _permit: OwnedSemaphorePermit,
}

impl Readers {
    /// For a listener that takes at most `connections_max` connections.
    pub fn new(connections_max: usize) -> Self {
        let max = http_readers_among(connections_max);
        Self {
            slots: Arc::new(Semaphore::new(max)),
            max,
        }
    }

    /// A slot for a client that will wait.
    pub fn slot(&self) -> Result<ReaderSlot, LimitError> {
        let permit = Arc::clone(&self.slots).try_acquire_owned();
        permit
            .map(|permit| ReaderSlot { _permit: permit })
            .map_err(|_| LimitError::Readers(self.max))
    }

    /// What `read` gives for the current request of a connection, which is parked meanwhile. Without a free slot, it is
    /// refused if it has to wait.
    pub async fn wait<T>(&self, read: impl Future<Output = T>) -> Result<T, LimitError> {
        match self.slot() {
            Ok(_slot) => Ok(read.await),
            Err(full) => tokio::time::timeout(PROMPT, pin!(read))
                .await
                .map_err(|_| full),
        }
    }
}
