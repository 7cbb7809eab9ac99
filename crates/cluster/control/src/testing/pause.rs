//! Simulates a paused process.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use parking_lot::Mutex;

/// Freezes and resumes futures, like `SIGSTOP` and `SIGCONT`. Time keeps passing, so timers fire late. Clones share the
/// switch.
#[derive(Debug, Clone, Default)]
pub struct PauseSwitch(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    is_on: bool,
    /// The tasks that were woken during the pause, in order.
    waiting: Vec<Waker>,
}

impl PauseSwitch {
    pub fn begin(&self) {
        self.0.lock().is_on = true;
    }

    pub fn end(&self) {
        let waiting = {
            let mut state = self.0.lock();
            state.is_on = false;
            std::mem::take(&mut state.waiting)
        };
        waiting.into_iter().for_each(Waker::wake);
    }

    pub fn is_on(&self) -> bool {
        self.0.lock().is_on
    }

    pub async fn over(&self) {
        poll_fn(|context| self.poll_over(context)).await;
    }

    /// Runs `future`, polling it only while no pause is active.
    pub async fn hold<F: Future>(self, future: F) -> F::Output {
        let mut future = pin!(future);
        poll_fn(|context| {
            ready!(self.poll_over(context));
            future.as_mut().poll(context)
        })
        .await
    }

    fn poll_over(&self, context: &Context<'_>) -> Poll<()> {
        let mut state = self.0.lock();
        if !state.is_on {
            return Poll::Ready(());
        }
        let waker = context.waker();
        if !state.waiting.iter().any(|other| other.will_wake(waker)) {
            state.waiting.push(waker.clone());
        }
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_paused_future_resumes_and_sees_the_elapsed_time() {
        let pause = PauseSwitch::default();
        let begun = tokio::time::Instant::now();
        let task = tokio::spawn(pause.clone().hold(async move {
            tokio::time::sleep(Duration::from_secs(1)).await;
            begun.elapsed().as_secs()
        }));
        // Let the task start its sleep.
        tokio::task::yield_now().await;
        pause.begin();
        tokio::time::sleep(Duration::from_secs(9)).await;
        assert!(pause.is_on() && !task.is_finished());
        pause.end();
        pause.over().await;
        assert_eq!(task.await.unwrap(), 9);
    }
}
