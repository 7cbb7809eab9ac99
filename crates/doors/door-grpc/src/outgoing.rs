//! Answers: one message, or a stream of them, and the trailers that end a call.

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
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
use tokio::sync::mpsc;

use crate::call::Deadline;
use crate::error::{GrpcError, status_of, trailers};

/// Longest silence of a stream with heartbeats. Proxies end idle streams after about a minute, and pings do not count.
pub(crate) const HEARTBEAT: Duration = Duration::from_secs(15);

/// What a stream does until it ends.
pub(crate) type Conversation = BoxFuture<'static, Result<(), GrpcError>>;

/// The way to the client of a stream. It takes one message ahead of HTTP/2's window, which is the flow control.
#[derive(Debug)]
pub(crate) struct Outgoing {
    door: Door,
    frames: mpsc::Sender<Frame<Bytes>>,
}

/// The answer to a call that fails before it has one.
pub(crate) fn refused(refusal: &GrpcError) -> Response<Body> {
    let mut response = response(Body::empty());
    response.headers_mut().extend(trailers(Some(refusal)));
    response
}

/// The answer that is one encoded message.
pub(crate) async fn single(door: &Door, message: Bytes) -> Result<Response<Body>, GrpcError> {
    let body = match message.len() {
        ..=UNCOUNTED_BYTES => Body::from(message),
        _ => Body::from_stream(stream::iter(door.budget().counted(message).await?)),
    };
    // Without its length: that would become a header, which some clients refuse.
    let body = Body::from_stream(body.into_data_stream());
    Ok(response(Body::new(
        body.with_trailers(ready(Some(Ok(trailers(None))))),
    )))
}

/// The answer that is a stream. It runs in its own task, so that it goes on while its client takes nothing.
pub(crate) fn streamed(
    door: &Door,
    calls: Arc<RequestCounter>,
    method: &'static str,
    deadline: Deadline,
    begin: impl FnOnce(Outgoing) -> Conversation,
) -> Response<Body> {
    let ((frames, mut sent), door) = (mpsc::channel(1), door.clone());
    let conversation = begin(Outgoing {
        door: door.clone(),
        frames: frames.clone(),
    });
    tokio::spawn(async move {
        let ended = tokio::select! {
            biased;
            ended = deadline.limit(conversation) => ended,
            () = frames.closed() => Err(GrpcError::cancelled()),
        };
        if let Err(refusal) = &ended {
            refusal.count_if_unauthenticated(&door);
        }
        calls.add(method, status_of(ended.as_ref().err()));
        // The client may be gone.
        let _ = frames
            .send(Frame::trailers(trailers(ended.as_ref().err())))
            .await;
    });
    let body = stream::poll_fn(move |cx| sent.poll_recv(cx).map(|it| it.map(Ok::<_, Infallible>)));
    response(Body::new(StreamBody::new(body)))
}

impl Outgoing {
    /// Waits until the client can take a message, so that none is encoded before. May be dropped.
    pub(crate) async fn ready(&self) -> Result<(), GrpcError> {
        let room = self.frames.reserve().await;
        room.map(drop).map_err(|_| GrpcError::cancelled())
    }

    /// Sends encoded messages. A large one fails if its client is slow while others need the memory.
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
