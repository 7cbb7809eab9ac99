//! The state of one connection, shared by its socket and the requests on it.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use hyper::Version;
use tls::Subject;
use tokio::sync::{Notify, OwnedSemaphorePermit};

use crate::Listener;

/// A client's connection. It counts against the limit until its last reference is dropped.
#[derive(Debug)]
pub struct Connection {
    pub(crate) listener: Listener,
    /// Where the connection comes from.
    pub client: SocketAddr,
    /// Whether it uses TLS.
    pub is_encrypted: bool,
    /// The certificate that the client has shown, and TLS has verified.
    pub certificate: Option<Subject>,
    phase: AtomicU8,
    /// Whether the request is of HTTP/1.0, which knows no interim answers.
    pub(crate) is_old: AtomicBool,
    /// Whether all that hyper was given has been written to the socket.
    is_flushed: AtomicBool,
    /// Notified when the client has closed its sending side.
    pub(crate) half_closed: Notify,
    _permit: OwnedSemaphorePermit,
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
    pub(crate) fn new(
        listener: Listener,
        client: SocketAddr,
        permit: OwnedSemaphorePermit,
    ) -> Self {
        Self {
            listener,
            client,
            is_encrypted: false,
            certificate: None,
            phase: AtomicU8::new(Phase::Head as u8),
            is_old: AtomicBool::new(false),
            is_flushed: AtomicBool::new(true),
            half_closed: Notify::new(),
            _permit: permit,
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
