//! HTTP/1 on one connection: hyper parses the requests, and a door's handler responds.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum_core::body::Body;
use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt as _, Collected};
use hyper::body::{Body as HttpBody, Frame, Incoming, SizeHint};
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use listener::LimitError;
use model::limits::HTTP_HEAD_BYTES_MAX;
use tokio::io::AsyncWriteExt as _;

use crate::connection::Phase;
use crate::parking::RequestState;
use crate::socket::Socket;
use crate::{Connection, ConnectionReuse, Handler};

/// Maximum size of hyper's read buffer. It must hold a request head, and it bounds the chunks of a body.
const BUFFER_BYTES_MAX: usize = 64 * 1024;

pub(crate) async fn serve(
    mut socket: Box<Socket>,
    handler: Arc<dyn Handler>,
    reuse: ConnectionReuse,
) {
    let exchange = Arc::new(RequestState::default());
    while let Some(parked) = start_hyper(socket, &exchange, &handler, reuse).await {
        socket = parked;
        if exchange.parked(&mut socket).await.is_none() {
            if socket.connection.is_closing() {
                // Linger, so that the last response arrives before the process exits.
                let _ = socket.shutdown().await;
            }
            return;
        }
    }
}

/// Boxes the future of [`run_hyper`], so that its memory is freed while the connection is parked (see `parking.rs`).
/// Boxing also keeps other crates from compiling the future again.
fn start_hyper<'a>(
    socket: Box<Socket>,
    exchange: &'a Arc<RequestState>,
    handler: &'a Arc<dyn Handler>,
    reuse: ConnectionReuse,
) -> BoxFuture<'a, Option<Box<Socket>>> {
    Box::pin(run_hyper(socket, exchange, handler, reuse))
}

/// Serves requests until the connection ends, and then returns `None`. Returns the socket if hyper is dropped earlier:
/// to park the connection, or because the listener closes between two requests.
async fn run_hyper(
    socket: Box<Socket>,
    exchange: &Arc<RequestState>,
    handler: &Arc<dyn Handler>,
    reuse: ConnectionReuse,
) -> Option<Box<Socket>> {
    let connection = Arc::clone(&socket.connection);
    let service = service_fn(|request: Request<Incoming>| {
        connection.enter(Phase::Serving);
        exchange.begin(request, |request| handler.handle(request, &connection));
        poll_fn(|cx| exchange.poll_response(cx))
            .map(|response| Ok::<_, Infallible>(TrackedBody::of(response, &connection)))
    });

    let keeps_alive = reuse == ConnectionReuse::KeepAlive && !connection.is_closing();
    let mut http = builder(keeps_alive)
        .serve_connection(TokioIo::new(socket), service)
        .with_upgrades();

    let ended = poll_fn(|cx| match http.poll_unpin(cx) {
        Poll::Pending if exchange.may_park(&connection) => Poll::Ready(None),
        polled => polled.map(Some),
    });
    let ended = tokio::select! {
        biased;
        ended = ended => ended,
        () = connection.closing() => {
            if exchange.is_between_requests(&connection) {
                None
            } else {
                Pin::new(&mut http).graceful_shutdown();
                Some((&mut http).await)
            }
        },
    };

    match ended {
        None => {
            let parts = http.into_parts()?;
            let mut socket = parts.io.into_inner();
            socket.unread(&parts.read_buf);
            return Some(socket);
        }
        Some(Ok(())) => {}
        Some(Err(error)) => tracing::debug!(%error, "a connection ended"),
    }
    None
}

fn builder(keeps_alive: bool) -> Builder {
    let mut builder = Builder::new();
    builder
        .keep_alive(keeps_alive)
        .max_buf_size(BUFFER_BYTES_MAX)
        .max_header_size(HTTP_HEAD_BYTES_MAX)
        // Respond to clients that only closed their sending side. `half_closed` detects real disconnects.
        .half_close(true)
        // `Socket` enforces the header timeout itself, because it knows the connection's phase.
        .header_read_timeout(None);
    builder
}

/// Serializes the handler's refusal without hyper. `head` is the part of the request that was read, and may be empty.
pub(crate) fn refusal(handler: &dyn Handler, why: LimitError, head: &[u8]) -> Vec<u8> {
    let (parts, body) = handler.refuse(why, &headers_in(head)).into_parts();
    let body = body.collect().now_or_never().and_then(Result::ok);
    let body = body.map(Collected::to_bytes).unwrap_or_default();
    let status = parts.status;
    let length = body.len();
    let mut bytes = format!("HTTP/1.1 {status}\r\ncontent-length: {length}\r\n").into_bytes();
    for (name, value) in &parts.headers {
        bytes.extend([name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat());
    }
    bytes.extend_from_slice(b"\r\n");
    if !head.starts_with(b"HEAD ") {
        bytes.extend_from_slice(&body);
    }
    bytes
}

fn headers_in(head: &[u8]) -> HeaderMap {
    let text = String::from_utf8_lossy(head);
    let lines = text.lines().skip(1).take_while(|line| !line.is_empty());
    let field = |(name, value): (&str, &str)| {
        let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
        Some((name, HeaderValue::from_str(value.trim()).ok()?))
    };
    let mut headers = HeaderMap::new();
    for (name, value) in lines.filter_map(|line| line.split_once(':').and_then(field)) {
        headers.append(name, value);
    }
    headers
}

/// A response body that marks the connection idle as soon as hyper has taken its last frame. Waiting for the body to be
/// dropped would be too late: by then hyper already waits for the next request.
struct TrackedBody {
    body: Body,
    responding: Option<ResponseGuard>,
}

struct ResponseGuard(Arc<Connection>);

impl TrackedBody {
    fn of(response: Response<Body>, connection: &Arc<Connection>) -> Response<Self> {
        connection.enter(match response.status() {
            StatusCode::SWITCHING_PROTOCOLS => Phase::Upgraded,
            _ => Phase::Responding,
        });
        let responding = ResponseGuard(Arc::clone(connection));
        response.map(|body| Self {
            responding: (!body.is_end_stream()).then_some(responding),
            body,
        })
    }
}

impl Drop for ResponseGuard {
    fn drop(&mut self) {
        if self.0.phase() == Phase::Responding {
            self.0.enter(Phase::Idle);
        }
    }
}

impl HttpBody for TrackedBody {
    type Data = Bytes;
    type Error = axum_core::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum_core::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        if matches!(frame, Poll::Ready(None)) || self.body.is_end_stream() {
            self.responding = None;
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
