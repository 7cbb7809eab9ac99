//! Enforces `--jobs` and `--count` across all topics.

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::subscribe::SubscribeArgs;

/// The slots for running commands, granted in FIFO order so that no topic starves.
#[derive(Debug)]
pub(in crate::subscribe) struct JobSlots {
    jobs: Semaphore,
    /// One permit for each message that `--count` still allows.
    wanted: Semaphore,
    has_count: bool,
}

pub(super) struct JobSlot<'a> {
    _job: SemaphorePermit<'a>,
    wanted: Option<SemaphorePermit<'a>>,
}

impl JobSlots {
    pub(in crate::subscribe) fn new(args: &SubscribeArgs) -> Self {
        let count = usize::try_from(args.count.unwrap_or(0)).unwrap_or(usize::MAX);
        Self {
            jobs: Semaphore::new(args.jobs.map_or(1, usize::from)),
            wanted: Semaphore::new(count.min(Semaphore::MAX_PERMITS)),
            has_count: args.count.is_some(),
        }
    }

    /// Waits for a slot. Returns `None` after [`Self::close`].
    pub(super) async fn take(&self) -> Option<JobSlot<'_>> {
        let wanted = if self.has_count {
            Some(self.wanted.acquire().await.ok()?)
        } else {
            None
        };
        let _job = self.jobs.acquire().await.ok()?;
        Some(JobSlot { _job, wanted })
    }

    pub(super) fn close(&self) {
        self.jobs.close();
        self.wanted.close();
    }
}

impl JobSlot<'_> {
    pub(super) fn use_up(self) {
        if let Some(wanted) = self.wanted {
            wanted.forget();
        }
    }
}
