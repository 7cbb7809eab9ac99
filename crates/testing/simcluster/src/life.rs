//! The run state of a simulated process: running, paused or exited.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::timeout;

pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(12);

const RUNS: u8 = 0;
const PAUSED: u8 = 1;
const ENDED: u8 = 2;

/// A handle to one process's run state. Clones share state.
#[derive(Debug, Clone, Default)]
pub struct ProcessHandle(Arc<ProcessHandleInner>);

#[derive(Debug, Default)]
struct ProcessHandleInner {
    state: AtomicU8,
    changed: Notify,
}

impl ProcessHandle {
    pub fn has_ended(&self) -> bool {
        self.state() == ENDED
    }

    pub fn runs(&self) -> bool {
        self.state() == RUNS
    }

    pub fn end(&self) {
        self.set(ENDED);
    }

    /// Pauses or resumes the process. A paused process neither sends nor receives.
    pub fn pause(&self, is_paused: bool) {
        if !self.has_ended() {
            self.set(if is_paused { PAUSED } else { RUNS });
        }
    }

    /// Waits while the process is paused. Returns false if it has exited.
    pub async fn wait_while_paused(&self) -> bool {
        self.until(|state| state != PAUSED).await;
        self.runs()
    }

    /// Runs `work`, or returns `None` if the process exits first. While the process is paused, the result is held back.
    pub async fn run_until_exit<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let done = tokio::select! {
            biased;
            () = self.until(|state| state == ENDED) => return None,
            done = pin!(work) => done,
        };
        self.wait_while_paused().await.then_some(done)
    }

    /// Runs a client's request. Returns `None` if the process exits or does not respond in time.
    pub async fn request<T>(&self, request: impl Future<Output = T>) -> Option<T> {
        let response = timeout(REQUEST_TIMEOUT, self.run_until_exit(request));
        response.await.ok()?
    }

    async fn until(&self, is_it: impl Fn(u8) -> bool) {
        loop {
            let changed = self.0.changed.notified();
            if is_it(self.state()) {
                return;
            }
            changed.await;
        }
    }

    fn state(&self) -> u8 {
        self.0.state.load(Ordering::SeqCst)
    }

    fn set(&self, state: u8) {
        self.0.state.store(state, Ordering::SeqCst);
        self.0.changed.notify_waiters();
    }
}
