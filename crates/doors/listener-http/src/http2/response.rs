//! Sends the response to one request, within the client's flow-control windows.

use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use axum_core::body::Body;
use bytes::{Buf, Bytes};
use futures_util::future::{BoxFuture, join};
use h2::server::SendResponse;
use h2::{Reason, SendStream};
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Frame};
use hyper::header::{CONTENT_LENGTH, DATE, HeaderMap, HeaderValue};
use hyper::{Method, Response};
use model::Clock as _;
use parking_lot::Mutex;
use system::SystemClock;
use tokio::task::coop::unconstrained;

use super::requests::RequestGuard;

/// Connection-specific HTTP/1 headers, which HTTP/2 forbids (RFC 9113, section 8.2.2).
const CONNECTION_HEADERS: [&str; 5] = [
    "connection",
    "keep-alive",
    "proxy-connection",
    "transfer-encoding",
    "upgrade",
];

/// A response extension with the future that produces the body of an HTTP/2 response. The future runs in the task that
/// sends the response.
///
/// The producer is polled before each poll of the body, so the body needs no waker. The producer also runs while the
/// client is not reading. It must complete once the body is dropped.
#[derive(Clone)]
pub struct BodyProducer(Arc<Mutex<Option<BoxFuture<'static, ()>>>>);

/// Data in `h2`'s send buffer. Its request counts as in progress until the data is written.
pub(super) struct Chunk {
    bytes: Bytes,
    _guard: Arc<RequestGuard>,
    /// Shared by the chunks of one response. Its reference count tells `send_body` whether any chunk is still
    /// unwritten.
    _unwritten: Arc<()>,
}

/// Waits for the response and sends it. Stops when the client cancels the request.
pub(super) async fn send(
    response: BoxFuture<'static, Response<Body>>,
    method: Method,
    mut respond: SendResponse<Chunk>,
    guard: Arc<RequestGuard>,
) {
    let sent = async {
        let response = tokio::select! {
            biased;
            response = response => response,
            reset = poll_fn(|cx| respond.poll_reset(cx)) => return reset.map(drop),
        };

        let (mut parts, body) = response.into_parts();
        complete_headers(&mut parts.headers, &body);
        let is_end = body.is_end_stream() || method == Method::HEAD;
        let producer = parts.extensions.remove().and_then(BodyProducer::take);
        let stream = respond.send_response(Response::from_parts(parts, ()), is_end);

        let sending = async {
            if is_end {
                stream.map(drop)
            } else {
                send_body(body, stream?, &guard).await
            }
        };
        match producer {
            // Exempt the sending from tokio's cooperative budget. A busy producer may use up the task's budget, but its
            // frames must still be sent.
            Some(producer) => join(producer, unconstrained(sending)).await.1,
            None => sending.await,
        }
    };

    if let Err(error) = sent.await {
        tracing::debug!(%error, "a response was not sent completely");
        respond.send_reset(Reason::INTERNAL_ERROR);
    }
}

fn complete_headers(headers: &mut HeaderMap, body: &Body) {
    for name in CONNECTION_HEADERS {
        headers.remove(name);
    }
    let now = Duration::from_millis(SystemClock::new().wall().as_millis().unsigned_abs());
    if let Ok(date) = HeaderValue::try_from(httpdate::fmt_http_date(UNIX_EPOCH + now)) {
        headers.insert(DATE, date);
    }
    if let Some(length) = body.size_hint().exact().filter(|_| !body.is_end_stream()) {
        headers
            .entry(CONTENT_LENGTH)
            .or_insert_with(|| length.into());
    }
}

async fn send_body(
    mut body: Body,
    mut stream: SendStream<Chunk>,
    guard: &Arc<RequestGuard>,
) -> Result<(), h2::Error> {
    let unwritten = Arc::new(());
    let chunk = |bytes| Chunk {
        bytes,
        _guard: Arc::clone(guard),
        _unwritten: Arc::clone(&unwritten),
    };

    loop {
        let frame = tokio::select! {
            biased;
            reset = poll_fn(|cx| stream.poll_reset(cx)) => return reset.map(drop),
            frame = body.frame() => frame,
        };

        match frame.map(|frame| frame.map(Frame::into_data)) {
            None => return stream.send_data(chunk(Bytes::new()), true),
            Some(Err(_)) => {
                stream.send_reset(Reason::INTERNAL_ERROR);
                return Ok(());
            }
            // Some clients limit the number of empty frames.
            Some(Ok(Ok(bytes))) if bytes.is_empty() => {}
            Some(Ok(Ok(bytes))) => {
                // Wait for capacity only if an earlier chunk is still unwritten. Asking for capacity wakes this task
                // even if there is room, so one chunk may always be queued in `h2` without asking.
                if Arc::strong_count(&unwritten) > 1 {
                    wait_for_capacity(&mut stream).await?;
                }
                stream.send_data(chunk(bytes), body.is_end_stream())?;
                if body.is_end_stream() {
                    return Ok(());
                }
            }
            Some(Ok(Err(frame))) => {
                return stream.send_trailers(frame.into_trailers().unwrap_or_default());
            }
        }
    }
}

/// Waits until the flow-control windows and the send buffer have room. Reserves only one byte, because reserved
/// capacity is withheld from other streams.
async fn wait_for_capacity(stream: &mut SendStream<Chunk>) -> Result<(), h2::Error> {
    stream.reserve_capacity(1);
    while stream.capacity() == 0 {
        let granted = poll_fn(|cx| stream.poll_capacity(cx)).await;
        granted.ok_or(Reason::CANCEL)??;
    }
    Ok(())
}

impl BodyProducer {
    pub fn new(producer: BoxFuture<'static, ()>) -> Self {
        Self(Arc::new(Mutex::new(Some(producer))))
    }

    fn take(self) -> Option<BoxFuture<'static, ()>> {
        self.0.lock().take()
    }
}

impl fmt::Debug for BodyProducer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BodyProducer").finish_non_exhaustive()
    }
}

impl Buf for Chunk {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
    }
}
