//! Tracks the running request handlers of one connection.

use std::collections::HashMap;
use std::future::Future;

use model::limits;
use sorted::SortedMap;
use system::panics::contain;
use tokio::task::{AbortHandle, Id, JoinError, JoinSet};

/// The running handlers. Each is its own task, so that a slow call does not block the rest.
#[derive(Debug, Default)]
pub(super) struct RunningCalls {
    tasks: JoinSet<()>,
    running: SortedMap<u64, AbortHandle>,
    numbers: HashMap<Id, u64>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum CallPermit {
    Taken,
    Full,
    Duplicate,
}

impl RunningCalls {
    pub(super) fn is_empty(&self) -> bool {
        self.running.is_empty()
    }

    /// Spawns the handler, unless the call id is in use or the in-flight limit is reached.
    pub(super) fn begin(
        &mut self,
        call: u64,
        answer: impl Future<Output = ()> + Send + 'static,
    ) -> CallPermit {
        if self.running.contains_key(&call) {
            return CallPermit::Duplicate;
        }
        if self.running.len() >= limits::PEER_CALLS_IN_FLIGHT_MAX {
            return CallPermit::Full;
        }
        let task = self.tasks.spawn(contain(answer));
        self.numbers.insert(task.id(), call);
        self.running.insert(call, task);
        CallPermit::Taken
    }

    /// Aborts the call's handler if it is still running, and frees its slot immediately.
    pub(super) fn cancel(&mut self, call: u64) {
        if let Some(task) = self.running.remove(&call) {
            self.numbers.remove(&task.id());
            task.abort();
        }
    }

    pub(super) async fn next_done(&mut self) -> Option<Result<Id, JoinError>> {
        let done = self.tasks.join_next_with_id().await?;
        Some(done.map(|(id, ())| id))
    }

    /// Removes a finished task. Returns its call id, or `None` if the call was cancelled.
    pub(super) fn end(&mut self, id: Id) -> Option<u64> {
        let call = self.numbers.remove(&id)?;
        self.running.remove(&call);
        Some(call)
    }
}
