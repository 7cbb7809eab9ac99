//! Fair queuing between tenants. Only the first task of each tenant waits for a shared resource. So a tenant with a
//! thousand tasks delays the others no more than a tenant with a single task does.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use quota::Tenant;
use sorted::SortedMap;
use tokio::sync::OwnedMutexGuard;

type Line = tokio::sync::Mutex<()>;

/// A FIFO queue for each tenant that has a waiting task.
#[derive(Debug, Default)]
pub struct TenantQueues(Mutex<SortedMap<Box<str>, Weak<Line>>>);

impl TenantQueues {
    /// Waits until the task is first in its tenant's queue. It stays first until the returned guard is dropped. The default
    /// tenant has no queue.
    pub async fn enter(&self, tenant: &Tenant) -> Option<OwnedMutexGuard<()>> {
        Some(self.line_of(tenant.name()?).lock_owned().await)
    }

    fn line_of(&self, name: &str) -> Arc<Line> {
        let mut lines = self.0.lock();
        lines.get(name).and_then(Weak::upgrade).unwrap_or_else(|| {
            let line = Arc::default();
            lines.retain(|_, it| it.strong_count() > 0);
            lines.insert(name.into(), Arc::downgrade(&line));
            line
        })
    }
}
