//! HTTP/2 on one connection. The connection's task works in turns: it reads a bounded number of frames, handles them,
//! and yields. Each request gets its own task.
//!
//! The `h2` library is driven directly: see `docs/decisions/2026-12-26-http2.md`.

mod authority;
mod filter;
mod requests;
mod response;
mod transport;
mod upload;

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use h2::server::{Builder, SendResponse};
use h2::{Ping, PingPong, Reason, RecvStream};
use hyper::Request;
use hyper::header::{CONTENT_TYPE, HOST, HeaderValue};
use listener::{Keepalive, LINGER, Limits, UNCOUNTED_BYTES};
use model::limits::{HTTP_HEAD_BYTES_MAX, HTTP2_STREAMS_MAX};
use system::panics::contain;
use tokio::time::{Interval, MissedTickBehavior, interval, sleep, timeout};

pub use self::filter::FrameFilter;
use self::requests::RequestTracker;
pub use self::requests::StreamingSlot;
pub use self::response::BodyProducer;
use self::response::Chunk;
use self::transport::{FRAMES_PER_TURN, TrafficMeter, Transport};
use self::upload::Upload;
use crate::connection::Phase;
use crate::socket::Socket;
use crate::{Connection, ConnectionReuse, Handler};

/// Number of ping intervals in which a client must respond. Short, so that a dead consumer leaves its group soon.
const PING_TIMEOUT_INTERVALS: u64 = 2;
/// Time for a client without requests to react to GOAWAY.
const GOAWAY_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of stream errors after which the connection is closed. The limit is needed because RST_STREAM frames pile
/// up if the client does not read.
const STREAM_ERRORS_MAX: usize = 16_384;

/// Serves an HTTP/2 connection until it ends. The future is boxed, so that the crates that accept connections do not
/// compile it again.
pub(crate) fn serve(
    socket: Box<Socket>,
    handler: Arc<dyn Handler>,
    reuse: ConnectionReuse,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        if let Err(error) = run(socket, handler, reuse).await {
            tracing::debug!(%error, "a connection ended");
        }
    })
}

async fn run(
    socket: Box<Socket>,
    handler: Arc<dyn Handler>,
    reuse: ConnectionReuse,
) -> Result<(), h2::Error> {
    let connection = Arc::clone(&socket.connection);
    connection.enter(Phase::Upgraded);
    let limits = connection.listener.limits();

    let requests = RequestTracker::new();
    let meter = Arc::new(TrafficMeter::default());
    let transport = Transport::new(socket, Arc::clone(&meter));
    let mut h2 = builder(limits).handshake(transport).await?;
    let mut dead = pin!(until_dead(h2.ping_pong(), &meter, limits.ping_interval));

    let mut sweeps = interval(LINGER);
    sweeps.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut server = Server {
        h2,
        uploads: FuturesUnordered::new(),
        sweeps,
        handler,
        connection: &connection,
        requests: &requests,
        meter: &meter,
    };

    let is_spent = async {
        match reuse {
            ConnectionReuse::KeepAlive => requests.idle_for(limits.idle_timeout).await,
            ConnectionReuse::SingleRequest => requests.first(limits.header_timeout).await,
        }
    };
    let is_dead = {
        // Unlike `select!`, this polls only the futures that were woken.
        let mut ends = FuturesUnordered::from_iter([
            dead.as_mut().map(|()| true).boxed(),
            connection.closing().map(|()| false).boxed(),
            is_spent.map(|()| false).boxed(),
        ]);
        tokio::select! {
            biased;
            ended = server.serve() => return ended,
            Some(is_dead) = ends.next() => is_dead,
        }
    };
    if is_dead {
        return server.abort().await;
    }

    server.h2.graceful_shutdown();
    tokio::select! {
        biased;
        ended = server.serve() => ended,
        () = dead => server.abort().await,
        () = requests.idle_for(GOAWAY_TIMEOUT) => Ok(()),
    }
}

fn builder(limits: &Limits) -> Builder {
    let window = narrow(limits.stream_window());
    let mut builder = Builder::new();
    builder
        .max_concurrent_streams(HTTP2_STREAMS_MAX)
        .max_header_list_size(narrow(HTTP_HEAD_BYTES_MAX))
        .max_send_buffer_size(UNCOUNTED_BYTES)
        .initial_window_size(window)
        // Make the connection window as large as all stream windows together, so that an unread stream never blocks
        // another.
        .initial_connection_window_size(window.saturating_mul(HTTP2_STREAMS_MAX))
        .max_local_error_reset_streams(Some(STREAM_ERRORS_MAX))
        // Effectively disable two flood limits of `h2`. That is safe, because `Server::poll_turn` empties the queues
        // that they guard after at most `FRAMES_PER_TURN` frames.
        .max_pending_accept_reset_streams(4 * FRAMES_PER_TURN)
        .data_frame_budget(usize::MAX);
    builder
}

fn narrow(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

/// Pings the client periodically, and returns when the client is considered dead.
async fn until_dead(pings: Option<PingPong>, meter: &TrafficMeter, interval: Duration) {
    let Some(mut pings) = pings else {
        return pending().await;
    };
    let mut keepalive = Keepalive::new(PING_TIMEOUT_INTERVALS);
    // While a ping is unanswered, the number of bytes that were sent before it.
    let mut unanswered = None;
    loop {
        sleep(interval).await;
        let mut now = Context::from_waker(Waker::noop());
        if let Some(position) = unanswered.take_if(|_| pings.poll_pong(&mut now).is_ready()) {
            keepalive.confirm(position);
        }
        let sent = meter.sent_to_slow_reader();
        if !keepalive.tick(meter.activity(), sent) {
            return;
        }
        if unanswered.is_none() && pings.send_ping(Ping::opaque()).is_ok() {
            unanswered = Some(sent);
        }
    }
}

struct Server<'a> {
    h2: h2::server::Connection<Transport, Chunk>,
    uploads: FuturesUnordered<Upload>,
    sweeps: Interval,
    handler: Arc<dyn Handler>,
    connection: &'a Arc<Connection>,
    requests: &'a RequestTracker,
    meter: &'a TrafficMeter,
}

impl Server<'_> {
    /// Runs until the connection ends. Cancel safe.
    async fn serve(&mut self) -> Result<(), h2::Error> {
        poll_fn(|cx| self.poll_turn(cx)).await
    }

    /// Ends the connection without waiting for its requests.
    async fn abort(&mut self) -> Result<(), h2::Error> {
        self.h2.abrupt_shutdown(Reason::NO_ERROR);
        timeout(GOAWAY_TIMEOUT, self.serve())
            .await
            .unwrap_or(Ok(()))
    }

    /// Reads up to `FRAMES_PER_TURN` frames, then drains all new requests and body data from `h2`.
    fn poll_turn(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), h2::Error>> {
        self.meter.begin_turn();
        // Use a no-op waker, so that the uploads do not wake this task for data that it is about to drain anyway.
        // Otherwise each DATA frame would cause another, needless call of this function.
        let mut no_waker = Context::from_waker(Waker::noop());
        self.poll_uploads(&mut no_waker);
        while let Poll::Ready(accepted) = self.h2.poll_accept(cx) {
            let Some((request, mut respond)) = accepted.transpose()? else {
                return Poll::Ready(Ok(()));
            };
            // Spawn no task for a request that the client has already cancelled.
            if respond.poll_reset(cx).is_pending() {
                self.accept(request, respond);
            }
        }
        self.poll_uploads(&mut no_waker);
        self.poll_uploads(cx);
        while !self.uploads.is_empty() && self.sweeps.poll_tick(cx).is_ready() {
            self.uploads.iter().for_each(Upload::check_linger);
        }
        Poll::Pending
    }

    fn poll_uploads(&mut self, cx: &mut Context<'_>) {
        while let Poll::Ready(Some(())) = self.uploads.poll_next_unpin(cx) {}
    }

    fn accept(&mut self, request: Request<RecvStream>, respond: SendResponse<Chunk>) {
        let (mut parts, stream) = request.into_parts();
        // Copy `:authority` to `host`, where doors look for it (RFC 9113, section 8.3.1).
        let authority = parts.uri.authority();
        if let Some(host) = authority.and_then(|it| HeaderValue::from_str(it.as_str()).ok()) {
            parts.headers.insert(HOST, host);
        }
        let content_type = parts.headers.get(CONTENT_TYPE);
        if content_type.is_some_and(|it| it.as_bytes().starts_with(b"application/grpc")) {
            self.meter.expect_prompt_reads();
        }
        let guard = Arc::new(self.requests.begin());
        let (body, upload) = upload::split(stream, &parts.headers, &guard);
        self.uploads.extend(upload);
        parts.extensions.insert(StreamingSlot(Arc::clone(&guard)));
        let method = parts.method.clone();
        let request = Request::from_parts(parts, body);
        let response = self.handler.handle(request, self.connection);
        tokio::spawn(contain(response::send(response, method, respond, guard)));
    }
}
