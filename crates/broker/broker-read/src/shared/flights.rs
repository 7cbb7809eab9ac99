//! Coalesces identical calls into one (single flight). A call is cancelled when its last caller stops waiting.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::time::Instant;

/// A key, and whether its calls are long polls.
type Slot<K> = (Arc<K>, bool);
type Table<K, V> = Mutex<SortedMap<Slot<K>, Weak<InFlightCall<K, V>>>>;

/// The latest call for each key.
pub(crate) struct InFlightCalls<K: Ord, V>(Arc<Table<K, V>>);

struct InFlightCall<K: Ord, V> {
    result: Shared<BoxFuture<'static, V>>,
    is_sent: Arc<AtomicBool>,
    until: Instant,
    slot: Slot<K>,
    table: Arc<Table<K, V>>,
}

impl<K: Ord + Send + Sync + 'static, V: Clone + Send + Sync + 'static> InFlightCalls<K, V> {
    /// Returns the result of `call` or of an equal one.
    ///
    /// A long poll joins another long poll that ends no later than it does. A caller without a `wait` needs a result
    /// that is newer than its request, so it joins only a call that has not been sent yet. Such a call is sent once the
    /// call in flight has completed.
    pub(crate) fn join(
        &self,
        key: K,
        wait: Duration,
        call: impl FnOnce() -> BoxFuture<'static, V>,
    ) -> impl Future<Output = V> + Send + 'static {
        let slot = (Arc::new(key), !wait.is_zero());
        let until = Instant::now() + wait;

        let mut table = self.0.lock();
        let latest = table.get(&slot).and_then(Weak::upgrade);
        let flight = match &latest {
            Some(flight) if flight.admits(until) => Arc::clone(flight),
            _ => {
                let before = latest
                    .as_ref()
                    .filter(|_| wait.is_zero())
                    .map(|it| it.result.clone());
                let call = call();
                let is_sent = Arc::new(AtomicBool::new(false));
                let sent = Arc::clone(&is_sent);
                let result = async move {
                    if let Some(before) = before {
                        before.await;
                    }
                    sent.store(true, Ordering::SeqCst);
                    call.await
                };

                let flight = Arc::new(InFlightCall {
                    result: result.boxed().shared(),
                    is_sent,
                    until,
                    slot: slot.clone(),
                    table: Arc::clone(&self.0),
                });
                table.insert(slot, Arc::downgrade(&flight));
                flight
            }
        };

        // Release the lock first, because dropping the last reference to a flight takes the same lock.
        drop(table);
        async move { flight.result.clone().await }
    }

    /// Returns true if a long poll would join another one.
    pub(super) fn is_waiting(&self, key: K, wait: Duration) -> bool {
        let latest = self
            .0
            .lock()
            .get(&(Arc::new(key), true))
            .and_then(Weak::upgrade);
        latest.is_some_and(|it| it.admits(Instant::now() + wait))
    }
}

impl<K: Ord, V: Clone> InFlightCall<K, V> {
    fn admits(&self, until: Instant) -> bool {
        match self.slot {
            (_, true) => self.until <= until && self.result.peek().is_none(),
            (_, false) => !self.is_sent.load(Ordering::SeqCst),
        }
    }
}

impl<K: Ord, V> Drop for InFlightCall<K, V> {
    fn drop(&mut self) {
        let mut table = self.table.lock();
        if table
            .get(&self.slot)
            .is_some_and(|it| it.strong_count() == 0)
        {
            table.remove(&self.slot);
        }
    }
}

impl<K: Ord, V> Default for InFlightCalls<K, V> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<K: Ord, V> fmt::Debug for InFlightCalls<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Flights").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use tokio::time::sleep;

    use super::*;

    const ROUND_TRIP: Duration = Duration::from_millis(10);

    /// Calls at each of these milliseconds with its wait in seconds, and returns the times at which their calls were sent.
    async fn sent_at(callers: &[(u64, u64)]) -> Vec<u128> {
        let flights = InFlightCalls::default();
        let began = Instant::now();
        let call = async |&(at, wait): &(u64, u64)| {
            sleep(Duration::from_millis(at)).await;
            let call = async move {
                let sent = began.elapsed().as_millis();
                sleep(ROUND_TRIP).await;
                sent
            };
            flights
                .join((), Duration::from_secs(wait), || call.boxed())
                .await
        };
        let sent = join_all(callers.iter().map(call)).await;
        assert!(flights.0.lock().is_empty());
        sent
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_without_a_wait_is_sent_after_its_callers_arrive() {
        assert_eq!(
            sent_at(&[(0, 0), (1, 0), (9, 0), (11, 0), (40, 0)]).await,
            [0, 10, 10, 20, 40]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_poll_joins_one_that_ends_no_later() {
        assert_eq!(
            sent_at(&[(0, 5), (1, 5), (2, 1), (3, 9), (20, 5)]).await,
            [0, 0, 2, 2, 20]
        );
    }
}
