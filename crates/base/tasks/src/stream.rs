//! Running a limited number of a stream's futures at once.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt as _, Stream, StreamExt as _};
use parking_lot::Mutex;

/// A stream of type-erased futures. Each pushes its real output to a shared list, and returns the number under which
/// the output is listed.
type Numbered<'a> = BoxStream<'a, BoxFuture<'a, u64>>;

/// The equivalents of `buffered` and `buffer_unordered`.
pub trait ConcurrentStreamExt<'a, T> {
    /// Runs up to `limit` futures at once, and yields their outputs in the stream's order.
    fn run_in_order(self, limit: usize) -> BoxStream<'a, T>;

    /// Runs up to `limit` futures at once, and yields each output when it is ready.
    fn run_unordered(self, limit: usize) -> BoxStream<'a, T>;
}

impl<'a, T: Send + 'a, S> ConcurrentStreamExt<'a, T> for S
where
    S: Stream<Item: Future<Output = T> + Send + 'a> + Send + 'a,
{
    fn run_in_order(self, limit: usize) -> BoxStream<'a, T> {
        run(self, limit, in_order)
    }

    fn run_unordered(self, limit: usize) -> BoxStream<'a, T> {
        run(self, limit, unordered)
    }
}

fn run<'a, T: Send + 'a>(
    futures: impl Stream<Item: Future<Output = T> + Send + 'a> + Send + 'a,
    limit: usize,
    schedule: fn(Numbered<'a>, usize) -> BoxStream<'a, u64>,
) -> BoxStream<'a, T> {
    let outputs = Arc::new(Mutex::new(Vec::new()));
    let ready = Arc::clone(&outputs);
    let mut number = 0;
    let numbered = futures.map(move |future| {
        let outputs = Arc::clone(&outputs);
        number += 1;
        let store = move |output| {
            outputs.lock().push((number, output));
            number
        };
        future.map(store).boxed()
    });
    let mut finished = schedule(numbered.boxed(), limit);
    Box::pin(stream::poll_fn(move |context| {
        let number = finished.poll_next_unpin(context);
        number.map(|number| take(&mut ready.lock(), number?))
    }))
}

/// Removes the output with this number. The list is short: it has at most one output for each future that may run at
/// once.
fn take<T>(outputs: &mut Vec<(u64, T)>, number: u64) -> Option<T> {
    let index = outputs.iter().position(|it| it.0 == number)?;
    Some(outputs.swap_remove(index).1)
}

fn in_order(futures: Numbered<'_>, limit: usize) -> BoxStream<'_, u64> {
    futures.buffered(limit).boxed()
}

fn unordered(futures: Numbered<'_>, limit: usize) -> BoxStream<'_, u64> {
    futures.buffer_unordered(limit).boxed()
}
