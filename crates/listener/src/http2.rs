//! HTTP/2 on one connection. Each request runs in its own task, so the connection has no phases: it is idle while it has
//! no request, and pings tell whether its client is there.

use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum_core::body::Body;
use bytes::Bytes;
use futures_util::FutureExt as _;
use http_body_util::BodyExt as _;
use hyper::Request;
use hyper::body::{Body as HttpBody, Frame, Incoming, SizeHint};
use hyper::header::{HOST, HeaderValue};
use hyper::rt::Executor;
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use model::limits::{HTTP_HEAD_BYTES_MAX, HTTP2_STREAMS_MAX};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::connection::Phase;
use crate::socket::{LINGER, Socket};
use crate::{Handler, Limits, Reuse, UNCOUNTED_BYTES};

/// After this time without a frame the client is pinged, so that a dead one does not stay in its group.
const PING_AFTER: Duration = Duration::from_secs(15);
const PING_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a client without requests may take to agree to the end.
const FAREWELL_MAX: Duration = Duration::from_secs(1);

/// Serves a connection to its end.
pub(crate) async fn serve(socket: Box<Socket>, handler: Arc<dyn Handler>, reuse: Reuse) {
    let connection = Arc::clone(&socket.connection);
    connection.enter(Phase::Upgraded);
    let (listener, requests) = (&connection.listener, Requests::default());
    let service = service_fn(|request: Request<Incoming>| {
        let answer = handler.answer(
            with_host(request).map(|body| requests.body(body)),
            &connection,
        );
        answer.map(Ok::<_, Infallible>)
    });
    let builder = builder(requests.clone(), listener.limits());
    let mut http = pin!(builder.serve_connection(TokioIo::new(socket), service));
    let is_spent = async {
        match reuse {
            Reuse::KeepAlive => requests.idle_for(listener.limits().idle_timeout).await,
            Reuse::SingleRequest => requests.first(listener.limits().header_timeout).await,
        }
    };
    let ended = tokio::select! {
        biased;
        ended = &mut http => Some(ended),
        () = listener.closing() => None,
        () = is_spent => None,
    };
    let ended = match ended {
        Some(ended) => ended,
        None => {
            http.as_mut().graceful_shutdown();
            tokio::select! {
                biased;
                ended = &mut http => ended,
                () = requests.idle_for(FAREWELL_MAX) => Ok(()),
            }
        }
    };
    if let Err(error) = ended {
        // What a client does to its own connection is not worth a warning.
        tracing::debug!(%error, "a connection ended");
    }
}

fn builder(requests: Requests, limits: &Limits) -> Builder<Requests> {
    let window = u32::try_from(limits.stream_window()).unwrap_or(u32::MAX);
    let mut builder = Builder::new(requests);
    builder
        .timer(TokioTimer::new())
        .max_concurrent_streams(HTTP2_STREAMS_MAX)
        .max_header_list_size(HTTP_HEAD_BYTES_MAX as u32)
        .max_send_buf_size(UNCOUNTED_BYTES)
        .initial_stream_window_size(window)
        // Streams that are not read must not stop the others. The library also ends a connection on which more tiny
        // frames wait than this window has room for, at 512 bytes each.
        .initial_connection_window_size(window.saturating_mul(HTTP2_STREAMS_MAX))
        .keep_alive_interval(PING_AFTER)
        .keep_alive_timeout(PING_TIMEOUT);
    builder
}

/// Doors find the host where HTTP/1 has it (RFC 9113, section 8.3.1).
fn with_host<B>(mut request: Request<B>) -> Request<B> {
    let authority = request.uri().authority();
    if let Some(host) = authority.and_then(|it| HeaderValue::from_str(it.as_str()).ok()) {
        request.headers_mut().insert(HOST, host);
    }
    request
}

/// Runs the requests of one connection, and counts those under way.
#[derive(Debug, Clone, Default)]
struct Requests(watch::Sender<usize>);

/// A request under way, until this is dropped.
struct UnderWay(Requests);

/// The body of a request. What a door leaves unread is received and dropped for a while: the stream would be reset
/// otherwise, and some clients then lose the answer.
struct Lingering(Option<Incoming>, Requests);

impl Requests {
    fn body(&self, body: Incoming) -> Body {
        Body::new(Lingering(Some(body), self.clone()))
    }

    async fn idle_for(&self, time: Duration) {
        let mut count = self.0.subscribe();
        loop {
            // The sender lives as long as `self`.
            let _ = count.wait_for(|count| *count == 0).await;
            tokio::select! {
                () = sleep(time) => return,
                _ = count.changed() => {}
            }
        }
    }

    /// Returns once a request has begun, or the time is over.
    async fn first(&self, patience: Duration) {
        let mut count = self.0.subscribe();
        if *count.borrow() == 0 {
            let _ = timeout(patience, count.changed()).await;
        }
    }
}

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for Requests {
    fn execute(&self, request: F) {
        self.0.send_modify(|count| *count += 1);
        let under_way = UnderWay(self.clone());
        tokio::spawn(request.map(|()| drop(under_way)));
    }
}

impl Drop for UnderWay {
    fn drop(&mut self) {
        self.0.0.send_modify(|count| *count -= 1);
    }
}

impl HttpBody for Lingering {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        self.0
            .as_mut()
            .map_or(Poll::Ready(None), |body| Pin::new(body).poll_frame(cx))
    }

    fn is_end_stream(&self) -> bool {
        self.0.as_ref().is_none_or(Incoming::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.0.as_ref().map(Incoming::size_hint).unwrap_or_default()
    }
}

impl Drop for Lingering {
    fn drop(&mut self) {
        if let Some(mut body) = self.0.take().filter(|body| !body.is_end_stream()) {
            let rest = async move { while let Some(Ok(_)) = body.frame().await {} };
            self.1.execute(async { drop(timeout(LINGER, rest).await) });
        }
    }
}
