//! Counts the requests of a connection, and prevents streaming calls from using all its HTTP/2 streams.
//!
//! A streaming call, such as a subscription, may stay open indefinitely. It must hold one of the connection's
//! `HTTP2_STREAMING_CALLS_MAX` slots.

use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use listener::LimitError;
use model::limits::HTTP2_STREAMING_CALLS_MAX;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// If no streaming call has started for this long, no slot is expected to become free, so the calls that wait for a
/// slot are refused.
const TURNOVER_TIMEOUT: Duration = Duration::from_secs(2);
/// The minimum time that a call waits for a slot. A call that the client has just cancelled may still hold its slot for
/// a moment.
const SLOT_WAIT_MIN: Duration = Duration::from_millis(50);

pub(super) struct RequestTracker {
    count: watch::Sender<usize>,
    streaming: Arc<StreamingCalls>,
}

#[derive(Debug)]
struct StreamingCalls {
    slots: Arc<Semaphore>,
    last_start: Mutex<Instant>,
}

/// A guard for a request in progress, dropped once its body has arrived and its response is written.
#[derive(Debug)]
pub(super) struct RequestGuard {
    count: watch::Sender<usize>,
    streaming: Arc<StreamingCalls>,
    slot: OnceLock<OwnedSemaphorePermit>,
}

/// A request extension that every HTTP/2 request carries. A door calls [`Self::acquire`] on it before it starts a call
/// that may stay open indefinitely.
///
/// The slots are limited because gRPC clients silently queue calls beyond the HTTP/2 stream limit. If subscriptions
/// held all streams, those queued calls would never start.
#[derive(Debug, Clone)]
pub struct StreamingSlot(pub(super) Arc<RequestGuard>);

impl StreamingSlot {
    /// Acquires one of the connection's streaming slots, and holds it until the request ends. If none is free, waits as
    /// long as other calls keep freeing slots, and fails otherwise.
    pub async fn acquire(self) -> Result<(), LimitError> {
        let calls = &self.0.streaming;
        let earliest = Instant::now() + SLOT_WAIT_MIN;
        let deadline = || earliest.max(*calls.last_start.lock() + TURNOVER_TIMEOUT);
        let mut acquired = pin!(Arc::clone(&calls.slots).acquire_owned());
        loop {
            tokio::select! {
                biased;
                Ok(slot) = &mut acquired => {
                    *calls.last_start.lock() = Instant::now();
                    self.0.slot.get_or_init(|| slot);
                    return Ok(());
                }
                () = sleep_until(deadline()) => {}
            }
            if deadline() <= Instant::now() {
                return Err(LimitError::StreamingCalls);
            }
        }
    }
}

impl RequestTracker {
    pub(super) fn new() -> Self {
        Self {
            count: watch::Sender::new(0),
            streaming: Arc::new(StreamingCalls {
                slots: Arc::new(Semaphore::new(HTTP2_STREAMING_CALLS_MAX)),
                last_start: Mutex::new(Instant::now()),
            }),
        }
    }

    /// Counts a request until the guard is dropped.
    pub(super) fn begin(&self) -> RequestGuard {
        self.count.send_modify(|count| *count += 1);
        RequestGuard {
            count: self.count.clone(),
            streaming: Arc::clone(&self.streaming),
            slot: OnceLock::new(),
        }
    }

    /// Completes once no request has been in progress for `time`.
    pub(super) async fn idle_for(&self, time: Duration) {
        let mut count = self.count.subscribe();
        loop {
            // The sender lives as long as `self`.
            let _ = count.wait_for(|count| *count == 0).await;
            tokio::select! {
                biased;
                _ = count.changed() => {}
                () = sleep(time) => return,
            }
        }
    }

    pub(super) async fn first(&self, time: Duration) {
        let mut count = self.count.subscribe();
        if *count.borrow() == 0 {
            let _ = timeout(time, count.changed()).await;
        }
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        self.count.send_modify(|count| *count -= 1);
    }
}
