//! Limits the number of clients that wait for records. They hold their connections for minutes, and must leave some
//! free for publishers.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use quota::{Budget, Quota, QuotaHolding, Shortage, Tenant};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::LimitError;

/// The timeout for a read that gets no reader slot, because the node's limit or the user's quota is reached. It is long
/// enough to return records that already exist.
const SLOTLESS_READ_TIMEOUT: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub struct ReaderSlots {
    slots: Arc<Semaphore>,
    max: usize,
}

#[derive(Debug)]
pub struct ReaderSlot {
    _permit: OwnedSemaphorePermit,
    _holding: QuotaHolding,
}

impl ReaderSlots {
    pub fn new(connections_max: usize) -> Self {
        // One connection in sixteen is reserved for short requests.
        let max = connections_max - connections_max / 16;
        Self {
            slots: Arc::new(Semaphore::new(max)),
            max,
        }
    }

    pub fn budget(&self) -> Budget {
        Budget::new(self.max, self.max - self.slots.available_permits())
    }

    /// Acquires a slot without waiting.
    pub fn slot(&self, tenant: Tenant) -> Result<ReaderSlot, LimitError> {
        let budget = self.budget();
        let permit = Arc::clone(&self.slots).try_acquire_owned();
        Ok(ReaderSlot {
            _permit: permit.map_err(|_| LimitError::Readers(self.max))?,
            _holding: QuotaHolding::acquire(tenant, Quota::Readers, budget).map_err(
                |it| match it {
                    Shortage::Quota(..) => LimitError::Quota(it),
                    Shortage::Budget(_) => LimitError::Readers(self.max),
                },
            )?,
        })
    }

    /// Runs `read` while holding a reader slot. If no slot is free, runs it without one, and fails unless it completes
    /// promptly.
    pub async fn wait<T>(
        &self,
        tenant: Tenant,
        read: impl Future<Output = T>,
    ) -> Result<T, LimitError> {
        match self.slot(tenant) {
            Ok(_slot) => Ok(read.await),
            Err(full) => tokio::time::timeout(SLOTLESS_READ_TIMEOUT, pin!(read))
                .await
                .map_err(|_| full),
        }
    }
}
