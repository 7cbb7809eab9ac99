//! Ends the node after a panic outside a request; see [`system::panics`].

use std::panic::PanicHookInfo;

use futures_util::future::LocalBoxFuture;
use terminal::exit::{Failure, Outcome};
use tokio::sync::mpsc;

/// Runs `node` until it ends or background work panics.
///
/// After a panic in background work, the node is neither closed nor dropped, because either could wait forever for the
/// work that panicked. The caller must exit, which is as safe as a crash.
pub(crate) async fn supervise<T>(mut node: LocalBoxFuture<'_, T>) -> Outcome<T> {
    let (report, mut panics) = mpsc::channel(1);
    let previous = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        previous(panic);
        if system::panics::is_contained() {
            tracing::error!(panic = %describe(panic), "a request failed with a bug in Hark; please report it");
        } else {
            drop(report.try_send(describe(panic)));
        }
    }));
    let panic = tokio::select! {
        biased;
        Some(panic) = panics.recv() => panic,
        ended = &mut node => return Ok(ended),
    };
    std::mem::forget(node);
    tracing::error!(%panic, "this node stops, because a background task failed with a bug in Hark");
    Err(Failure::failed(format!(
        "a background task panicked: {panic}\nAcknowledged messages are safe. Start the node again, and please report this bug."
    )))
}

fn describe(panic: &PanicHookInfo<'_>) -> String {
    let message = panic.payload_as_str().unwrap_or("no message");
    match panic.location() {
        Some(location) => format!("{message} ({location})"),
        None => message.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use system::panics::{contain, inherit};
    use terminal::exit::Exit;
    use tokio::task::{spawn, spawn_blocking};

    use super::*;

    fn fail() {
        panic!("planted");
    }

    struct FailsOnDrop;

    impl Drop for FailsOnDrop {
        fn drop(&mut self) {
            fail();
        }
    }

    /// All cases are in one test, because the panic hook is global to the process.
    #[tokio::test]
    async fn only_a_panic_outside_a_request_ends_the_node() {
        let requests = async {
            assert!(spawn(contain(async { fail() })).await.is_err());
            let blocking = contain(async { spawn_blocking(inherit(fail)).await });
            assert!(blocking.await.is_err());
            let guard = FailsOnDrop;
            let cancelled = spawn(contain(async move {
                let _guard = guard;
                pending::<()>().await;
            }));
            cancelled.abort();
            assert!(cancelled.await.is_err());
            tokio::task::yield_now().await;
        };
        assert_eq!(supervise(Box::pin(requests)).await, Ok(()));

        let background: [fn(); 3] = [
            || drop(spawn(async { fail() })),
            || drop(spawn_blocking(inherit(fail))),
            || drop(std::thread::spawn(fail)),
        ];
        for start in background {
            let node = async {
                start();
                pending::<()>().await;
            };
            let failure = supervise(Box::pin(node)).await.unwrap_err();
            assert_eq!(failure.exit, Exit::Failed);
            let cause = format!("a background task panicked: planted ({}:", file!());
            assert!(failure.message.starts_with(&cause), "{failure}");
        }
    }
}
