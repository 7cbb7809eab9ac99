//! Counts the requests of a connection. Each connection has slots of its own, and borrows further ones from the node.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use model::limits::HTTP2_STREAMS_MAX;
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{sleep, timeout};

use crate::Listener;

/// The requests in progress on one connection.
pub(super) struct Requests {
    count: watch::Sender<usize>,
    own_slots: Arc<Semaphore>,
    shared_slots: Arc<Semaphore>,
    large_bodies: Arc<Semaphore>,
    queued_bytes: Arc<AtomicUsize>,
}

/// A request in progress. It is dropped once the body has arrived and the response has been written to the socket.
pub(super) struct Ticket {
    count: watch::Sender<usize>,
    slot: Option<OwnedSemaphorePermit>,
    /// The unread data of all requests of the connection.
    pub(super) queued_bytes: Arc<AtomicUsize>,
}

/// The right of a request of HTTP/2 to have a large body read, found among its extensions.
///
/// Clients interleave the bodies of a connection. If all were read at once, they could fill the node's memory before one
/// is complete. The listener acquires the permit for a large `content-length`, and a door when it learns the size otherwise.
#[derive(Debug, Clone)]
pub struct LargeBodyPermit {
    permits: Arc<Semaphore>,
    held: Arc<OnceCell<Option<OwnedSemaphorePermit>>>,
}

impl LargeBodyPermit {
    /// Waits for the permit, unless the request has it already. It is released when the response begins.
    pub async fn acquire(&self) {
        let acquire = async || Arc::clone(&self.permits).acquire_owned().await.ok();
        self.held.get_or_init(acquire).await;
    }
}

impl Requests {
    pub(super) fn new(listener: &Listener) -> Self {
        Self {
            count: watch::Sender::new(0),
            own_slots: Arc::new(Semaphore::new(HTTP2_STREAMS_MAX as usize)),
            shared_slots: Arc::clone(listener.stream_slots()),
            large_bodies: Arc::new(Semaphore::new(HTTP2_STREAMS_MAX as usize)),
            queued_bytes: Arc::default(),
        }
    }

    pub(super) fn large_body_permit(&self) -> LargeBodyPermit {
        LargeBodyPermit {
            permits: Arc::clone(&self.large_bodies),
            held: Arc::default(),
        }
    }

    pub(super) fn queued_bytes(&self) -> usize {
        self.queued_bytes.load(Ordering::Relaxed)
    }

    /// Counts a request, and gives it a slot if one is free.
    pub(super) fn begin(&self) -> Ticket {
        self.count.send_modify(|count| *count += 1);
        let take = |slots: &Arc<Semaphore>| Arc::clone(slots).try_acquire_owned().ok();
        Ticket {
            count: self.count.clone(),
            slot: take(&self.own_slots).or_else(|| take(&self.shared_slots)),
            queued_bytes: Arc::clone(&self.queued_bytes),
        }
    }

    /// Returns once there has been no request for this time.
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

    /// Returns once a request has begun, or the time is over.
    pub(super) async fn first(&self, time: Duration) {
        let mut count = self.count.subscribe();
        if *count.borrow() == 0 {
            let _ = timeout(time, count.changed()).await;
        }
    }
}

impl Ticket {
    /// Returns whether the request has a slot. Otherwise it must be refused.
    pub(super) const fn is_admitted(&self) -> bool {
        self.slot.is_some()
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.count.send_modify(|count| *count -= 1);
    }
}
