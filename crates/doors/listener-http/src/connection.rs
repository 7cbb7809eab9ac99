//! The state of one connection, shared by its socket and the requests on it.

use std::ops::Deref;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use hyper::Version;

use tokio::sync::Notify;

/// A client's connection. It counts against the limit until its last reference is dropped.
#[derive(Debug)]
pub struct Connection {
    accepted: listener::Connection,
    phase: AtomicU8,
    /// Whether the request is of HTTP/1.0, which knows no interim answers.
    pub(crate) is_old: AtomicBool,
    /// Whether all that hyper was given has been written to the socket.
    is_flushed: AtomicBool,
    /// Notified when the client has closed its sending side.
    pub(crate) half_closed: Notify,
}

/// What a connection does, which decides how long it may be silent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Phase {
    /// A request's head is coming, or the connection is new.
    Head,
    /// A request is being served, and nothing of its answer was sent.
    Serving,
    /// The same for one that waits for records, perhaps for minutes.
    Waiting,
    /// Its answer is on its way.
    Answering,
    /// Between two requests.
    Idle,
    /// It speaks another protocol now, with its own sign of life.
    Upgraded,
    /// Its last bytes are sent.
    Closing,
}

impl Connection {
    pub(crate) fn new(accepted: listener::Connection) -> Self {
        Self {
            accepted,
            phase: AtomicU8::new(Phase::Head as u8),
            is_old: AtomicBool::new(false),
            is_flushed: AtomicBool::new(true),
            half_closed: Notify::new(),
        }
    }

    pub(crate) fn phase(&self) -> Phase {
        match self.phase.load(Ordering::Acquire) {
            0 => Phase::Head,
            1 => Phase::Serving,
            2 => Phase::Waiting,
            3 => Phase::Answering,
            4 => Phase::Idle,
            5 => Phase::Upgraded,
            _ => Phase::Closing,
        }
    }

    /// Returns once the client has closed its sending side. It may wait for more, or be gone: something that is sent to it
    /// soon tells.
    pub async fn half_closed(&self) {
        self.half_closed.notified().await;
    }

    /// Marks the current request as a long poll, so that an HTTP/1 connection can be parked until the response is ready.
    pub fn allow_parking(&self) {
        if self.phase() == Phase::Serving {
            self.enter(Phase::Waiting);
        }
    }

    /// Lets the next flush close the connection cleanly.
    pub fn close_after_flush(&self) {
        self.enter(Phase::Closing);
    }

    pub(crate) fn begin_request(&self, version: Version) {
        self.is_old
            .store(version < Version::HTTP_11, Ordering::Release);
        self.enter(Phase::Serving);
    }

    pub(crate) fn is_flushed(&self) -> bool {
        self.is_flushed.load(Ordering::Acquire)
    }

    pub(crate) fn set_flushed(&self, is_flushed: bool) {
        self.is_flushed.store(is_flushed, Ordering::Release);
    }

    pub(crate) fn enter(&self, phase: Phase) {
        self.phase.store(phase as u8, Ordering::Release);
        // hyper may have buffered an answer that the socket has not seen yet.
        self.set_flushed(false);
    }
}

impl Deref for Connection {
    type Target = listener::Connection;

    fn deref(&self) -> &Self::Target {
        &self.accepted
    }
}
