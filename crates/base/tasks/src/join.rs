//! Waiting for all futures of a list.

use std::mem;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_util::FutureExt as _;
use futures_util::future::{self, BoxFuture};
use parking_lot::Mutex;

/// One of the joined futures. It writes its output to `JoinAll::outputs` and returns only success or failure, so its
/// type does not depend on the output's. An error cancels the other futures.
type Part<'a> = BoxFuture<'a, Result<(), ()>>;

/// Runs futures concurrently, and returns their outputs in order.
pub fn join_all<'a, T: Send + 'a>(
    futures: impl IntoIterator<Item: Future<Output = T> + Send + 'a>,
) -> JoinAll<'a, T> {
    JoinAll::new(futures, |_| false)
}

/// Runs futures concurrently, and returns their outputs in order. An error cancels the others.
pub fn try_join_all<'a, T: Send + 'a, E: Send + 'a>(
    futures: impl IntoIterator<Item: Future<Output = Result<T, E>> + Send + 'a>,
) -> BoxFuture<'a, Result<Vec<T>, E>> {
    Box::pin(JoinAll::new(futures, Result::is_err).map(Result::from_iter))
}

/// The future of [`join_all`].
#[must_use = "futures do nothing unless they are polled"]
#[expect(missing_debug_implementations, reason = "futures have none")]
pub struct JoinAll<'a, T> {
    parts: BoxFuture<'a, ()>,
    outputs: Arc<Mutex<Vec<Option<T>>>>,
}

impl<'a, T: Send + 'a> JoinAll<'a, T> {
    fn new(
        futures: impl IntoIterator<Item: Future<Output = T> + Send + 'a>,
        is_error: fn(&T) -> bool,
    ) -> Self {
        let outputs = Arc::new(Mutex::new(Vec::new()));
        let mut parts = Vec::<Part<'a>>::new();
        for future in futures {
            let index = parts.len();
            let outputs = Arc::clone(&outputs);
            outputs.lock().push(None);
            parts.push(Box::pin(future.map(move |output| {
                let outcome = if is_error(&output) { Err(()) } else { Ok(()) };
                if let Some(slot) = outputs.lock().get_mut(index) {
                    *slot = Some(output);
                }
                outcome
            })));
        }
        Self {
            parts: run(parts),
            outputs,
        }
    }
}

impl<T> Future for JoinAll<'_, T> {
    type Output = Vec<T>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Vec<T>> {
        ready!(self.parts.as_mut().poll(context));
        let mut slots = mem::take(&mut *self.outputs.lock());
        let mut outputs = Vec::with_capacity(slots.len());
        for slot in &mut slots {
            if let Some(output) = slot.take() {
                outputs.push(output);
            }
        }
        Poll::Ready(outputs)
    }
}

fn run(parts: Vec<Part<'_>>) -> BoxFuture<'_, ()> {
    Box::pin(future::try_join_all(parts).map(drop))
}
