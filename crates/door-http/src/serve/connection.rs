//! One connection: its seat, its phases, and the service that hyper calls.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::task::{Context, Poll};

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::response::IntoResponse;
use bytes::Bytes;
use hyper::body::{Frame, Incoming, SizeHint};
use hyper::server::conn::http1;
use hyper::service::Service;
use hyper::{Request, Response, StatusCode, Version};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use tokio::net::TcpStream;
use tokio::sync::{Notify, OwnedSemaphorePermit};

use super::io::TimedIo;
use crate::counted::{counted, is_large};
use crate::door::Door;
use crate::event_source::{come_back, takes_only_events};
use crate::origins::ByLink;
use crate::{origins, quiet, route};

/// Serves one connection to its end.
pub(super) async fn serve(
    http: Arc<http1::Builder>,
    stream: TcpStream,
    seat: Arc<Seat>,
    router: Router,
) {
    let io = TokioIo::new(TimedIo::new(stream, Arc::clone(&seat)));
    let app = App {
        router: TowerToHyperService::new(router),
        seat: Arc::clone(&seat),
    };
    let mut connection = std::pin::pin!(http.serve_connection(io, app).with_upgrades());
    let served = tokio::select! {
        served = connection.as_mut() => served,
        () = seat.door.closing() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = served {
        // Whatever a client does to its own connection is no event of the node's.
        tracing::debug!(%error, "a connection ended");
    }
}

/// A connection's place among the limited number of them, held until its last part has ended.
pub(crate) struct Seat {
    pub(super) door: Door,
    /// Where the connection comes from.
    pub(crate) client: SocketAddr,
    phase: AtomicU8,
    /// Whether the request is of HTTP/1.0, which knows no interim answers.
    pub(super) is_old: AtomicBool,
    /// Notified when the client has closed its sending side.
    pub(super) half_closed: Notify,
    _permit: OwnedSemaphorePermit,
}

/// What a connection does, which decides how long it may be silent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Phase {
    /// A request's head is coming, or the connection is new.
    Head,
    /// A request is being served, and nothing of its answer was sent.
    Serving,
    /// Its answer is on its way.
    Answering,
    /// Between two requests.
    Idle,
    /// It speaks another protocol now, with its own sign of life.
    Upgraded,
    /// The last word of that protocol is said.
    Farewell,
}

impl Seat {
    pub(super) fn new(door: Door, client: SocketAddr, permit: OwnedSemaphorePermit) -> Self {
        door.metrics().connection_opened();
        Self {
            door,
            client,
            phase: AtomicU8::new(Phase::Head as u8),
            is_old: AtomicBool::new(false),
            half_closed: Notify::new(),
            _permit: permit,
        }
    }

    pub(super) fn phase(&self) -> Phase {
        match self.phase.load(Ordering::Acquire) {
            0 => Phase::Head,
            1 => Phase::Serving,
            2 => Phase::Answering,
            3 => Phase::Idle,
            4 => Phase::Upgraded,
            _ => Phase::Farewell,
        }
    }

    /// Returns once the client has closed its sending side. It may wait for more, or be gone: something that is sent to it
    /// soon tells.
    pub(crate) async fn half_closed(&self) {
        self.half_closed.notified().await;
    }

    /// What is written is the last: the next flush ends the connection in good order.
    pub(crate) fn say_farewell(&self) {
        self.enter(Phase::Farewell);
    }

    pub(super) fn enter(&self, phase: Phase) {
        self.phase.store(phase as u8, Ordering::Release);
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.door.metrics().connection_closed();
    }
}

impl std::fmt::Debug for Seat {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Seat")
            .field("phase", &self.phase())
            .finish_non_exhaustive()
    }
}

/// The router, with the phases kept.
struct App {
    router: TowerToHyperService<Router>,
    seat: Arc<Seat>,
}

impl Service<Request<Incoming>> for App {
    type Response = Response<TrackedBody>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn call(&self, request: Request<Incoming>) -> Self::Future {
        let is_old = request.version() < Version::HTTP_11;
        self.seat.is_old.store(is_old, Ordering::Release);
        self.seat.enter(Phase::Serving);
        let served = Served(Arc::clone(&self.seat));
        let (mut parts, body) = request.into_parts();
        let takes_only_events = takes_only_events(&parts.headers);
        let ByLink(by_link) = ByLink::new(&parts.method, &parts.headers);
        let label = route::label(parts.uri.path());
        let door = &self.seat.door;
        let origins = &door.options().origins;
        let answer = match route::check(&parts, door.hosts(), origins) {
            Ok(()) => {
                let door = door.for_request(self.seat.client, &parts);
                parts.extensions.insert(door);
                parts.extensions.insert(Arc::clone(&self.seat));
                let request = Request::from_parts(parts, Body::new(body));
                Ok(self.router.call(request))
            }
            Err(refusal) => {
                let mut response = refusal.into_response();
                origins::allow(&mut response, &parts.headers, origins);
                // Boxed, for every request that waits has room for it.
                Err(Box::new(response))
            }
        };
        Box::pin(async move {
            let response = match answer {
                Ok(answer) if by_link => Box::pin(quiet::answer(answer)).await?,
                Ok(answer) => answer.await?,
                Err(refused) => *refused,
            };
            let door = &served.0.door;
            let response = match is_large(&response) {
                true => Box::pin(counted(door, response)).await,
                false => response,
            };
            door.metrics().answered(label, response.status());
            Ok(served.finish(match takes_only_events {
                true => come_back(response),
                false => response,
            }))
        })
    }
}

/// Ends the serving of a request when it is dropped.
struct Served(Arc<Seat>);

impl Served {
    /// There is an answer; the request is over once it is sent.
    fn finish(self, response: axum::response::Response) -> Response<TrackedBody> {
        self.0.enter(match response.status() {
            StatusCode::SWITCHING_PROTOCOLS => Phase::Upgraded,
            _ => Phase::Answering,
        });
        response.map(|body| TrackedBody::new(body, self))
    }
}

impl Drop for Served {
    fn drop(&mut self) {
        if matches!(self.0.phase(), Phase::Serving | Phase::Answering) {
            self.0.enter(Phase::Idle);
        }
    }
}

/// An answer's body: once all of it was taken or it is given up, the request is over. It must not
/// end later, by being dropped: hyper has begun to wait for the next request by then.
struct TrackedBody {
    body: Body,
    served: Option<Served>,
}

impl TrackedBody {
    fn new(body: Body, served: Served) -> Self {
        let is_empty = body.is_end_stream();
        Self {
            body,
            served: (!is_empty).then_some(served),
        }
    }
}

impl HttpBody for TrackedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        if matches!(frame, Poll::Ready(None)) || self.body.is_end_stream() {
            self.served = None;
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
