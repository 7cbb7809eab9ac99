//! Whose command runs next. `--jobs` and `--count` hold for all topics together, and topics take turns.

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::subscribe::SubscribeArgs;

/// Commands wait here in the order in which they came.
#[derive(Debug)]
pub(in crate::subscribe) struct Turns {
    jobs: Semaphore,
    /// A permit for each message that is still wanted.
    wanted: Semaphore,
    has_count: bool,
}

/// The right to run the command for one message.
pub(super) struct Turn<'a> {
    _job: SemaphorePermit<'a>,
    wanted: Option<SemaphorePermit<'a>>,
}

impl Turns {
    pub(in crate::subscribe) fn new(args: &SubscribeArgs) -> Self {
        let count = usize::try_from(args.count.unwrap_or(0)).unwrap_or(usize::MAX);
        Self {
            jobs: Semaphore::new(args.jobs.map_or(1, usize::from)),
            wanted: Semaphore::new(count.min(Semaphore::MAX_PERMITS)),
            has_count: args.count.is_some(),
        }
    }

    /// Waits for a turn; `None` once nothing more is begun.
    pub(super) async fn take(&self) -> Option<Turn<'_>> {
        let wanted = match self.has_count {
            true => Some(self.wanted.acquire().await.ok()?),
            false => None,
        };
        let _job = self.jobs.acquire().await.ok()?;
        Some(Turn { _job, wanted })
    }

    /// Nothing more is begun.
    pub(super) fn close(&self) {
        self.jobs.close();
        self.wanted.close();
    }
}

impl Turn<'_> {
    /// Its message is done, and counts.
    pub(super) fn use_up(self) {
        if let Some(wanted) = self.wanted {
            wanted.forget();
        }
    }
}
