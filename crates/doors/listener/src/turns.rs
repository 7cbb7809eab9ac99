//! Makes large responses take turns, so that other requests do not queue behind all of them.
//!
//! The runtime polls ready tasks in order. If hundreds of busy responses merely yielded, a small request would have to
//! wait for one turn of every busy response each time it is woken. So large responses wait in this queue instead, and
//! only a few of them are ready at a time.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::yield_now;

const READY_MAX: usize = 2;

#[derive(Debug, Default)]
pub(crate) struct ResponseScheduler(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// The number of responses that are currently yielding to the runtime directly, without waiting in `queue`.
    yielding: usize,
    queue: VecDeque<oneshot::Sender<()>>,
    is_dispatching: bool,
}

/// A guard that counts a response as yielding until the guard is dropped.
struct YieldGuard<'a>(&'a Mutex<State>);

impl ResponseScheduler {
    /// Lets other tasks run, and returns when it is the caller's turn again. Cancel safe.
    ///
    /// A separate task serves the queue. A semaphore would not work here, because a response that is no longer polled
    /// would keep its permit and block all others.
    pub(crate) async fn next(&self) {
        let queued = {
            let mut state = self.0.lock();
            if state.yielding < READY_MAX && !state.is_dispatching {
                state.yielding += 1;
                None
            } else {
                let (turn, queued) = oneshot::channel();
                state.queue.push_back(turn);
                if !std::mem::replace(&mut state.is_dispatching, true) {
                    tasks::spawn(dispatch(Arc::clone(&self.0)));
                }
                Some(queued)
            }
        };
        if let Some(queued) = queued {
            // The sender is dropped only at runtime shutdown.
            let _ = queued.await;
        } else {
            let _yielding = YieldGuard(&self.0);
            yield_now().await;
        }
    }
}

async fn dispatch(state: Arc<Mutex<State>>) {
    loop {
        // The runtime resumes this task only after it has run the other ready tasks and polled the sockets.
        yield_now().await;
        let mut state = state.lock();
        let count = state.queue.len().min(READY_MAX);
        if count == 0 {
            *state = State {
                yielding: state.yielding,
                ..State::default()
            };
            return;
        }
        for turn in state.queue.drain(..count) {
            let _ = turn.send(());
        }
    }
}

impl Drop for YieldGuard<'_> {
    fn drop(&mut self) {
        self.0.lock().yielding -= 1;
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures_util::FutureExt as _;
    use futures_util::future::join_all;

    use super::*;

    #[tokio::test]
    async fn another_task_waits_for_a_few_turns_however_many_responses_there_are() {
        let turns = Arc::new(ResponseScheduler::default());
        let taken = Arc::new(AtomicUsize::new(0));
        let responses = Vec::from_iter((0..500).map(|_| {
            let turns = Arc::clone(&turns);
            let taken = Arc::clone(&taken);
            tokio::spawn(async move {
                for _ in 0..10 {
                    turns.next().await;
                    taken.fetch_add(1, Ordering::Relaxed);
                }
            })
        }));
        let other = tokio::spawn(async move {
            let mut before = 0;
            let mut longest = 0;
            while before < 5000 {
                yield_now().await;
                let after = taken.load(Ordering::Relaxed);
                (before, longest) = (after, longest.max(after - before));
            }
            longest
        });
        assert!(other.await.unwrap() <= 3 * READY_MAX);
        assert!(join_all(responses).await.iter().all(Result::is_ok));
    }

    #[tokio::test]
    async fn responses_that_are_not_polled_block_no_other() {
        let turns = ResponseScheduler::default();
        let mut stalled = Vec::from_iter((0..10).map(|_| Box::pin(turns.next())));
        assert!(stalled.iter_mut().all(|it| it.now_or_never().is_none()));
        let mut next = pin!(turns.next());
        for _ in 0..20 {
            if next.as_mut().now_or_never().is_some() {
                return;
            }
            yield_now().await;
        }
        panic!("the turn never came");
    }
}
