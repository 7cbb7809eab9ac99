//! Parks an HTTP/1 connection during a long poll, to save memory.
//!
//! hyper keeps two 8 KiB buffers per connection, which would be most of the cost of a long poll. So a waiting request
//! drops its hyper connection and keeps only the socket. When the response is ready, a new hyper connection is created.
//! It is fed a placeholder request with the same HTTP version and keep-alive setting, and sends the real response as
//! the response to that placeholder.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};

use axum_core::body::Body;
use bytes::Bytes;
use futures_util::future::{BoxFuture, MaybeDone, maybe_done};
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Frame, Incoming};
use hyper::header::{CONNECTION, UPGRADE};
use hyper::{Method, Request, Response, Version};
use parking_lot::Mutex;
use tokio::io::AsyncWrite as _;

use crate::Connection;
use crate::connection::Phase;
use crate::socket::Socket;

const KEEP_ALIVE_HEAD: &[u8] = b"GET / HTTP/1.1\r\n\r\n";
const CLOSE_HEAD: &[u8] = b"GET / HTTP/1.1\r\nconnection: close\r\n\r\n";
const HTTP_10_HEAD: &[u8] = b"GET / HTTP/1.0\r\n\r\n";

/// The request state of a socket. It outlives the hyper connections that serve the socket.
#[derive(Default)]
pub(crate) struct RequestState(Mutex<State>);

#[derive(Default)]
struct State {
    request: Option<InFlightRequest>,
    /// True if the last request was parked. The connection is then parked again when it becomes idle. Otherwise
    /// thousands of long polls that complete at once would all keep their new hyper buffers.
    parks_when_idle: bool,
    has_served: bool,
}

/// A request whose response hyper has not taken yet.
struct InFlightRequest {
    response: MaybeDone<BoxFuture<'static, Response<Body>>>,
    placeholder: Option<&'static [u8]>,
    /// The number of body bytes that the door has not read yet. A new hyper connection would parse those bytes as the
    /// next request.
    unread: Option<Arc<AtomicU64>>,
}

impl RequestState {
    /// Starts handling a request, unless it is the placeholder for a parked request.
    pub(crate) fn begin(
        &self,
        request: Request<Incoming>,
        response: impl FnOnce(Request<Body>) -> BoxFuture<'static, Response<Body>>,
    ) {
        let mut state = self.0.lock();
        if state.request.is_some() {
            return;
        }
        let placeholder = placeholder_for(&request);
        let length = request.body().size_hint().lower();
        let unread = (length > 0).then(|| Arc::new(AtomicU64::new(length)));
        let request = request.map(|body| match &unread {
            Some(unread) => counting_down(body, Arc::clone(unread)),
            None => Body::new(body),
        });
        state.parks_when_idle = false;
        state.has_served = true;
        state.request = Some(InFlightRequest {
            response: maybe_done(response(request)),
            placeholder,
            unread,
        });
    }

    /// Polls for the response, and hands it to hyper.
    pub(crate) fn poll_response(&self, cx: &mut Context<'_>) -> Poll<Response<Body>> {
        ready!(self.poll_ready(cx));
        let request = self.0.lock().request.take();
        let response = request.and_then(|mut it| Pin::new(&mut it.response).take_output());
        response.map_or(Poll::Pending, Poll::Ready)
    }

    /// Returns whether hyper can be dropped: its output is flushed, and a long poll is waiting or has just ended.
    pub(crate) fn may_park(&self, connection: &Connection) -> bool {
        let state = self.0.lock();
        let is_needless = match &state.request {
            Some(request) => connection.phase() == Phase::Waiting && request.can_resume(),
            None => connection.phase() == Phase::Idle && state.parks_when_idle,
        };
        is_needless && connection.is_flushed()
    }

    /// Returns whether shutdown may close the connection at once, because no request is in progress. hyper's graceful
    /// shutdown could hang in this state: a new hyper connection mistakes a stray line break for the start of its first
    /// request, and waits for the rest.
    pub(crate) fn is_between_requests(&self, connection: &Connection) -> bool {
        let is_quiet = matches!(connection.phase(), Phase::Head | Phase::Idle);
        is_quiet && connection.is_flushed() && self.0.lock().has_served
    }

    /// Waits, without a hyper connection, until the response is ready or the next request begins. Returns `None` if the
    /// connection has ended.
    pub(crate) async fn parked(&self, socket: &mut Socket) -> Option<()> {
        let placeholder = self.0.lock().request.as_ref().and_then(|it| it.placeholder);
        self.0.lock().parks_when_idle = placeholder == Some(KEEP_ALIVE_HEAD);
        let Some(placeholder) = placeholder else {
            if socket.connection.is_closing() {
                return None;
            }
            let has_begun = |first: &[u8]| first.first().map(drop);
            return socket.look_ahead(has_begun).await;
        };
        poll_fn(|cx| match self.poll_ready(cx) {
            Poll::Ready(()) => Poll::Ready(Some(())),
            // Flushing detects a disconnected client.
            Poll::Pending => match ready!(Pin::new(&mut *socket).poll_flush(cx)) {
                Ok(()) => Poll::Pending,
                Err(_) => Poll::Ready(None),
            },
        })
        .await?;
        socket.connection.enter(Phase::Serving);
        socket.unread(placeholder);
        Some(())
    }

    fn poll_ready(&self, cx: &mut Context<'_>) -> Poll<()> {
        match &mut self.0.lock().request {
            Some(request) => Pin::new(&mut request.response).poll(cx),
            None => Poll::Pending,
        }
    }
}

impl InFlightRequest {
    fn can_resume(&self) -> bool {
        let is_read = |unread: &Arc<AtomicU64>| unread.load(Ordering::Acquire) == 0;
        self.placeholder.is_some() && self.unread.as_ref().is_none_or(is_read)
    }
}

/// Returns the head of a placeholder request, for which hyper frames the response in the same way as for `request`.
/// Returns `None` for unusual requests, which are not parked.
fn placeholder_for(request: &Request<Incoming>) -> Option<&'static [u8]> {
    let is_usual = matches!(*request.method(), Method::GET | Method::POST)
        && !request.headers().contains_key(UPGRADE)
        && request.body().size_hint().exact().is_some();
    let mut options = request.headers().get_all(CONNECTION).iter();
    let keeps_alive = match (options.next(), options.next()) {
        _ if !is_usual => return None,
        (None, _) => request.version() == Version::HTTP_11,
        (Some(option), None) if option.as_bytes().eq_ignore_ascii_case(b"close") => false,
        (Some(option), None) if option.as_bytes().eq_ignore_ascii_case(b"keep-alive") => true,
        _ => return None,
    };
    match (request.version(), keeps_alive) {
        (Version::HTTP_11, true) => Some(KEEP_ALIVE_HEAD),
        (Version::HTTP_11, false) => Some(CLOSE_HEAD),
        (Version::HTTP_10, false) => Some(HTTP_10_HEAD),
        _ => None,
    }
}

fn counting_down(body: Incoming, unread: Arc<AtomicU64>) -> Body {
    Body::new(body.inspect_frame(move |frame: &Frame<Bytes>| {
        let bytes = frame.data_ref().map_or(0, Bytes::len);
        unread.fetch_sub(bytes as u64, Ordering::Release);
    }))
}
