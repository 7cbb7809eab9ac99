//! Unary and streaming responses, and the trailers that end a call.

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use axum_core::body::Body;
use bytes::Bytes;
use door::{Door, RequestCounter};
use futures_util::future::BoxFuture;
use futures_util::stream;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::Response;
use hyper::body::Frame;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use listener::{LimitError, UNCOUNTED_BYTES};
use listener_http::BodyProducer;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TryRecvError;

use crate::call::Deadline;
use crate::error::{GrpcError, status_of, trailers};

/// The longest time that a stream with heartbeats stays silent. Proxies close streams that are idle for about a minute,
/// and do not count HTTP/2 pings as activity.
pub(crate) const HEARTBEAT: Duration = Duration::from_secs(15);

pub(crate) type StreamingCall = BoxFuture<'static, Result<(), GrpcError>>;

/// The sender of a streaming response. It buffers one message beyond the HTTP/2 window, and so applies backpressure. Only the
/// call's own task may use it, because a send does not wake the task that polls the response body.
#[derive(Debug)]
pub struct ResponseSender {
    door: Door,
    frames: mpsc::Sender<Frame<Bytes>>,
}

/// Builds a trailers-only response for a call that fails before its first message.
pub(crate) fn refused(refusal: &GrpcError) -> Response<Body> {
    let mut response = response(Body::empty());
    response.headers_mut().extend(trailers(Some(refusal)));
    response
}

pub(crate) async fn single(door: &Door, message: Bytes) -> Result<Response<Body>, GrpcError> {
    let body = match message.len() {
        ..=UNCOUNTED_BYTES => Body::from(message),
        _ => Body::from_stream(stream::iter(door.budget().counted(message).await?)),
    };
    // Hide the length: it would become a `content-length` header, which some clients reject.
    let body = Body::from_stream(body.into_data_stream());
    Ok(response(Body::new(
        body.with_trailers(ready(Some(Ok(trailers(None))))),
    )))
}

/// Builds a streaming response. The call runs as its [`BodyProducer`], so that it progresses while the client is not reading.
pub(crate) fn streamed(
    door: &Door,
    calls: Arc<RequestCounter>,
    method: &'static str,
    deadline: Deadline,
    begin: impl FnOnce(ResponseSender) -> StreamingCall,
) -> Response<Body> {
    let (frames, mut sent) = mpsc::channel(1);
    let door = door.clone();
    let call = begin(ResponseSender {
        door: door.clone(),
        frames: frames.clone(),
    });

    let producer = BodyProducer::new(Box::pin(async move {
        let ended = tokio::select! {
            biased;
            ended = deadline.limit(call) => ended,
            () = frames.closed() => Err(GrpcError::cancelled()),
        };

        if let Err(refusal) = &ended {
            refusal.count_if_unauthenticated(&door);
        }
        calls.add(method, status_of(ended.as_ref().err()));
        let _ = frames
            .send(Frame::trailers(trailers(ended.as_ref().err())))
            .await;
    }));

    let body = stream::poll_fn(move |_| match sent.try_recv() {
        Ok(frame) => Poll::Ready(Some(Ok::<_, Infallible>(frame))),
        Err(TryRecvError::Empty) => Poll::Pending,
        Err(TryRecvError::Disconnected) => Poll::Ready(None),
    });
    let mut response = response(Body::new(StreamBody::new(body)));
    response.extensions_mut().insert(producer);
    response
}

impl ResponseSender {
    /// Waits for room in the send buffer, so that the caller encodes a message only when it can be sent. Cancel safe.
    pub(crate) async fn ready(&self) -> Result<(), GrpcError> {
        let room = self.frames.reserve().await;
        room.map(drop).map_err(|_| GrpcError::cancelled())
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.frames.capacity() > 0
    }

    /// Sends encoded messages. A large send fails if the client reads slowly while other clients need the memory.
    pub(crate) async fn send(&self, messages: Bytes) -> Result<(), GrpcError> {
        if messages.len() <= UNCOUNTED_BYTES {
            return self.send_piece(messages).await;
        }
        for piece in self.door.budget().counted_anyway(messages) {
            self.send_piece(piece.map_err(|_| LimitError::AnswerMemory)?)
                .await?;
        }
        Ok(())
    }

    async fn send_piece(&self, piece: Bytes) -> Result<(), GrpcError> {
        let sent = self.frames.send(Frame::data(piece)).await;
        sent.map_err(|_| GrpcError::cancelled())
    }
}

fn response(body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    headers.insert("grpc-accept-encoding", HeaderValue::from_static("gzip"));
    response
}
