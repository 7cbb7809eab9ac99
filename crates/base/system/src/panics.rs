//! Marks the tasks whose panics do not have to stop the node.
//!
//! A panic while serving a request ends only that request. Otherwise one bad input could stop every node. A panic
//! anywhere else must stop the node, because it has ended work that the node depends on, such as replication or
//! retention.

use std::cell::Cell;
use std::pin::Pin;
use std::task::{Context, Poll};

thread_local! {
    static IS_CONTAINED: Cell<bool> = const { Cell::new(false) };
}

pin_project_lite::pin_project! {
    /// A future that serves requests; see [`contain`].
    #[derive(Debug)]
    pub struct ContainedFuture<F> {
        #[pin]
        future: Option<F>,
    }

    // Dropping a cancelled request runs its destructors, so panics in them are contained too.
    impl<F> PinnedDrop for ContainedFuture<F> {
        fn drop(this: Pin<&mut Self>) {
            let _restore = ContainmentGuard::after_marking(true);
            this.project().future.set(None);
        }
    }
}

/// A guard that restores the previous value of `IS_CONTAINED` when it is dropped, also while unwinding.
struct ContainmentGuard(bool);

/// Marks a task that serves only requests, so that a panic in it leaves the node running.
pub const fn contain<F: Future>(future: F) -> ContainedFuture<F> {
    ContainedFuture {
        future: Some(future),
    }
}

/// Returns whether this thread is running work that [`contain`] has marked, so that a panic need not stop the node.
pub fn is_contained() -> bool {
    IS_CONTAINED.get()
}

/// Wraps blocking work that runs on another thread, so that it inherits the caller's panic containment.
pub fn inherit<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let is_contained = is_contained();
    move || {
        let _restore = ContainmentGuard::after_marking(is_contained);
        work()
    }
}

impl<F: Future> Future for ContainedFuture<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let _restore = ContainmentGuard::after_marking(true);
        let future = self.project().future.as_pin_mut();
        future.map_or(Poll::Pending, |future| future.poll(context))
    }
}

impl ContainmentGuard {
    #[inline]
    fn after_marking(is_contained: bool) -> Self {
        Self(IS_CONTAINED.replace(is_contained))
    }
}

impl Drop for ContainmentGuard {
    #[inline]
    fn drop(&mut self) {
        IS_CONTAINED.set(self.0);
    }
}
