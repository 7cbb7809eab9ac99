//! Publishers that keep running while a test changes the cluster.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// Publishers pause after this many records, because paused time advances only while all tasks are idle.
const BURST: usize = 16;
const PAUSE: Duration = Duration::from_millis(50);

/// The number of receipts of all publishers, and the request to stop.
#[derive(Debug, Clone, Default)]
pub(crate) struct Load {
    receipts: watch::Sender<usize>,
    is_stopped: watch::Sender<bool>,
}

impl Load {
    /// Publishes records numbered from zero, until it is stopped or one fails. Returns their count, and the error.
    pub(crate) async fn run<E, F: Future<Output = Result<(), E>>>(
        self,
        publish: impl Fn(usize) -> F,
    ) -> (usize, Result<(), E>) {
        let mut count = 0;
        while !*self.is_stopped.borrow() {
            if let Err(error) = publish(count).await {
                return (count, Err(error));
            }
            count += 1;
            self.receipts.send_modify(|it| *it += 1);
            if count % BURST == 0 {
                sleep(PAUSE).await;
            }
        }
        (count, Ok(()))
    }

    /// Waits for more receipts. Unlike a sleep, this can end during a burst, while publishes are in flight.
    pub(crate) async fn until_more(&self, count: usize) {
        let mut receipts = self.receipts.subscribe();
        let wanted = *receipts.borrow() + count;
        let more = receipts.wait_for(|it| *it >= wanted);
        let more = timeout(Duration::from_secs(30), more).await;
        assert!(more.is_ok(), "the publishers have stopped");
    }

    pub(crate) fn stop(&self) {
        self.is_stopped.send_replace(true);
    }
}
