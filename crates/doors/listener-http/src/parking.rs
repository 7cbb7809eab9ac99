//! Parks a connection while its request waits for records.
//!
//! hyper keeps two buffers of 8 KiB for each connection, which is most of what a long poll would cost. So a waiting
//! request gives up its hyper connection and keeps only the socket. Once the answer is ready, a new hyper connection reads
//! a stand-in for the request's head, and sends the answer in the way that the client has asked for.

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

/// What a connection is doing. It outlives the hyper connections that serve it.
#[derive(Default)]
pub(crate) struct Exchange(Mutex<State>);

#[derive(Default)]
struct State {
    request: Option<InFlight>,
    /// Whether the last request was parked. Thousands of them may be answered at once, and all are idle after that.
    parks_when_idle: bool,
    has_served: bool,
}

/// A request whose answer hyper has not taken yet.
struct InFlight {
    answer: MaybeDone<BoxFuture<'static, Response<Body>>>,
    stand_in: Option<&'static [u8]>,
    /// The bytes of its body that the door has not read. A new hyper connection would take them for the next request.
    unread: Option<Arc<AtomicU64>>,
}

impl Exchange {
    /// Starts to answer a request, unless it is the stand-in for a parked one.
    pub(crate) fn begin(
        &self,
        request: Request<Incoming>,
        answer: impl FnOnce(Request<Body>) -> BoxFuture<'static, Response<Body>>,
    ) {
        let mut state = self.0.lock();
        if state.request.is_some() {
            return;
        }
        let stand_in = stand_in_for(&request);
        let length = request.body().size_hint().lower();
        let unread = (length > 0).then(|| Arc::new(AtomicU64::new(length)));
        let request = request.map(|body| match &unread {
            Some(unread) => counting_down(body, Arc::clone(unread)),
            None => Body::new(body),
        });
        state.parks_when_idle = false;
        state.has_served = true;
        state.request = Some(InFlight {
            answer: maybe_done(answer(request)),
            stand_in,
            unread,
        });
    }

    /// Hands the answer to hyper.
    pub(crate) fn poll_answer(&self, cx: &mut Context<'_>) -> Poll<Response<Body>> {
        ready!(self.poll_ready(cx));
        let request = self.0.lock().request.take();
        let answer = request.and_then(|mut it| Pin::new(&mut it.answer).take_output());
        answer.map_or(Poll::Pending, Poll::Ready)
    }

    /// Whether hyper holds nothing but unparsed input, and is not needed for a while.
    pub(crate) fn may_park(&self, connection: &Connection) -> bool {
        let state = self.0.lock();
        let is_needless = match &state.request {
            Some(request) => connection.phase() == Phase::Waiting && request.can_resume(),
            None => connection.phase() == Phase::Idle && state.parks_when_idle,
        };
        is_needless && connection.is_flushed()
    }

    /// Whether a listener that closes may end the connection at once. A new hyper connection would take a stray line break
    /// for the start of its first request, and wait for the rest.
    pub(crate) fn is_between_requests(&self, connection: &Connection) -> bool {
        let is_quiet = matches!(connection.phase(), Phase::Head | Phase::Idle);
        is_quiet && connection.is_flushed() && self.0.lock().has_served
    }

    /// Waits until there is work for hyper again. `None` if the connection is over.
    pub(crate) async fn parked(&self, socket: &mut Socket) -> Option<()> {
        let stand_in = self.0.lock().request.as_ref().and_then(|it| it.stand_in);
        self.0.lock().parks_when_idle = stand_in == Some(KEEP_ALIVE_HEAD);
        let Some(stand_in) = stand_in else {
            if socket.connection.listener.is_closing() {
                return None;
            }
            let has_begun = |first: &[u8]| first.first().map(drop);
            return socket.look_ahead(has_begun).await;
        };
        poll_fn(|cx| match self.poll_ready(cx) {
            Poll::Ready(()) => Poll::Ready(Some(())),
            // A flush finds out whether the client is gone.
            Poll::Pending => match ready!(Pin::new(&mut *socket).poll_flush(cx)) {
                Ok(()) => Poll::Pending,
                Err(_) => Poll::Ready(None),
            },
        })
        .await?;
        socket.connection.enter(Phase::Serving);
        socket.unread(stand_in);
        Some(())
    }

    fn poll_ready(&self, cx: &mut Context<'_>) -> Poll<()> {
        match &mut self.0.lock().request {
            Some(request) => Pin::new(&mut request.answer).poll(cx),
            None => Poll::Pending,
        }
    }
}

impl InFlight {
    fn can_resume(&self) -> bool {
        let is_read = |unread: &Arc<AtomicU64>| unread.load(Ordering::Acquire) == 0;
        self.stand_in.is_some() && self.unread.as_ref().is_none_or(is_read)
    }
}

/// A head that hyper answers in the same way as this request. Unusual requests have none, and are not parked.
fn stand_in_for(request: &Request<Incoming>) -> Option<&'static [u8]> {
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
