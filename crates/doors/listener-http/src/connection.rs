//! The HTTP state of one connection, shared by its socket and its requests.

use std::ops::Deref;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use tokio::sync::Notify;
use tokio::task::yield_now;

/// An HTTP connection. It counts against the connection limit until its last reference is dropped.
#[derive(Debug)]
pub struct Connection {
    accepted: listener::Connection,
    phase: AtomicU8,
    /// True if hyper has written all its output to the socket.
    is_flushed: AtomicBool,
    pub(crate) half_closed: Notify,
    pub(crate) still_reading: Notify,
}

/// The state of a connection, which selects its read timeout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Phase {
    /// A request head is arriving, or the connection is new.
    Head,
    /// A request is being handled, and its response has not started.
    Serving,
    /// Like `Serving`, but the request is a long poll that may wait for minutes.
    Waiting,
    Responding,
    Idle,
    /// The connection uses WebSocket or HTTP/2, which have their own pings.
    Upgraded,
    /// The connection closes after its last bytes are sent.
    Closing,
}

impl Connection {
    pub(crate) fn new(accepted: listener::Connection) -> Self {
        Self {
            accepted,
            phase: AtomicU8::new(Phase::Head as u8),
            is_flushed: AtomicBool::new(true),
            half_closed: Notify::new(),
            still_reading: Notify::new(),
        }
    }

    pub(crate) fn phase(&self) -> Phase {
        match self.phase.load(Ordering::Acquire) {
            0 => Phase::Head,
            1 => Phase::Serving,
            2 => Phase::Waiting,
            3 => Phase::Responding,
            4 => Phase::Idle,
            5 => Phase::Upgraded,
            _ => Phase::Closing,
        }
    }

    /// Completes once the client has closed its sending side. The client may still be reading; only a write can reveal
    /// that.
    pub async fn half_closed(&self) {
        self.half_closed.notified().await;
    }

    /// Completes once a half-closed client has accepted a probe, within a second. If the client has disconnected instead,
    /// its request is dropped.
    pub async fn still_reading(&self) {
        self.still_reading.notified().await;
    }

    /// Runs `work`, but suspends it while a half-closed client is probed. If the client has gone, `work` never resumes.
    /// So a request that is read after the same client's next one, from another connection, has no effect.
    pub async fn unless_abandoned<T>(&self, mut work: impl Future<Output = T> + Unpin) -> T {
        // The socket looks for the end of the input only while the request is pending.
        yield_now().await;
        tokio::select! {
            biased;
            () = self.half_closed() => {}
            output = &mut work => return output,
        }

        self.still_reading().await;
        work.await
    }

    /// Marks the current request as a long poll. An HTTP/1 connection may then be parked: it frees hyper's buffers
    /// until the response is ready.
    pub fn allow_parking(&self) {
        if self.phase() == Phase::Serving {
            self.enter(Phase::Waiting);
        }
    }

    pub fn close_after_flush(&self) {
        self.enter(Phase::Closing);
    }

    pub(crate) fn is_flushed(&self) -> bool {
        self.is_flushed.load(Ordering::Acquire)
    }

    pub(crate) fn set_flushed(&self, is_flushed: bool) {
        self.is_flushed.store(is_flushed, Ordering::Release);
    }

    pub(crate) fn enter(&self, phase: Phase) {
        self.phase.store(phase as u8, Ordering::Release);
        // hyper may have buffered a response that it has not written yet.
        self.set_flushed(false);
    }
}

impl Deref for Connection {
    type Target = listener::Connection;

    fn deref(&self) -> &Self::Target {
        &self.accepted
    }
}
