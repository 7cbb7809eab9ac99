//! Receives a call's messages within the memory budget. A slow upload fails when other clients need its memory.

use axum_core::body::Body;
use bytes::{Bytes, BytesMut};
use futures_util::FutureExt as _;
use hyper::HeaderMap;
use listener::{Budget, LimitError};
use listener_http::{BodyReader, gunzip};
use memory::Reservation;
use model::ErrorCode;
use model::limits::CURSOR_TEXT_BYTES_MAX;
use prost::Message;

use crate::error::{GrpcError, Status};
use crate::frames::{self, PREFIX_BYTES};

/// Maximum size of a request that is not a publish.
pub const SMALL_BYTES_MAX: usize = 2 * CURSOR_TEXT_BYTES_MAX;
const TRUNCATED: &str = "the request ended in the middle of a message";
const NOT_GZIP: &str = "a message is marked as compressed: it must be gzip, and the call must say 'grpc-encoding: gzip'";

#[derive(Debug)]
pub struct Payload {
    body: Body,
    is_gzip: bool,
    /// True if the call has the metadata `hark-heartbeat: true`.
    pub(crate) wants_heartbeats: bool,
}

#[derive(Debug)]
pub(crate) struct RequestStream<'a> {
    budget: &'a Budget,
    reader: BodyReader<'a>,
    buffer: BytesMut,
    /// The outcome of the body, once it has ended.
    end: Option<Result<(), LimitError>>,
    limit: usize,
    is_gzip: bool,
}

#[derive(Debug, Default)]
pub(crate) struct MessageBatch {
    pub(crate) all: Vec<Bytes>,
    pub(crate) memory: Reservation,
}

impl Payload {
    pub(crate) fn new(headers: &HeaderMap, body: Body) -> Result<Self, GrpcError> {
        let is_gzip = match headers.get("grpc-encoding").map(|it| it.as_bytes()) {
            None | Some(b"identity") => false,
            Some(b"gzip") => true,
            Some(_) => {
                let why = "messages are compressed with gzip, or not at all";
                return Err(GrpcError::new(ErrorCode::UnsupportedMediaType, why));
            }
        };
        let wants_heartbeats = match headers.get("hark-heartbeat").map(|it| it.as_bytes()) {
            None => false,
            Some(value) if value.eq_ignore_ascii_case(b"false") => false,
            Some(value) if value.eq_ignore_ascii_case(b"true") => true,
            Some(_) => return Err(GrpcError::request("'hark-heartbeat' is 'true' or 'false'")),
        };
        Ok(Self {
            body,
            is_gzip,
            wants_heartbeats,
        })
    }

    pub(crate) fn read(self, budget: &Budget, limit: usize) -> RequestStream<'_> {
        RequestStream {
            budget,
            reader: BodyReader::new(self.body, budget),
            buffer: BytesMut::new(),
            end: None,
            limit,
            is_gzip: self.is_gzip,
        }
    }

    /// Reads and decodes the single message of a unary or server-streaming call.
    pub async fn one<M: Message + Default>(
        self,
        budget: &Budget,
        limit: usize,
    ) -> Result<(M, Reservation), GrpcError> {
        let (bytes, memory) = Box::pin(self.one_undecoded(budget, limit)).await?;
        Ok((frames::decode(bytes)?, memory))
    }

    pub(crate) async fn one_undecoded(
        self,
        budget: &Budget,
        limit: usize,
    ) -> Result<(Bytes, Reservation), GrpcError> {
        let mut incoming = self.read(budget, limit);
        let why = "this method takes exactly one message";
        let not_one = || GrpcError::request(why).with_status(Status::Unimplemented);
        let MessageBatch { mut all, memory } = incoming.next(1, 0).await?.ok_or_else(not_one)?;
        // Wait for the end of the body, so that a call that the client abandons has no effect.
        match (all.pop(), incoming.next(1, 0).await?) {
            (Some(bytes), None) => Ok((bytes, memory)),
            _ => Err(not_one()),
        }
    }
}

impl RequestStream<'_> {
    /// Waits for a message, and returns it with the messages already received after it. Stops at `count` messages, or
    /// once they total `bytes`. Returns `None` at the end of the body.
    pub(crate) async fn next(
        &mut self,
        count: usize,
        bytes: usize,
    ) -> Result<Option<MessageBatch>, GrpcError> {
        loop {
            while self.has_room(bytes) && self.receive_untimed().now_or_never().is_some() {}
            let messages = self.take(count, bytes).await?;
            match self.end {
                _ if !messages.all.is_empty() => return Ok(Some(messages)),
                None => {
                    let piece = self.reader.next().await;
                    self.push(piece);
                }
                Some(Ok(())) if self.buffer.is_empty() => return Ok(None),
                Some(Err(LimitError::BodyBroken)) => return Err(GrpcError::cancelled()),
                Some(Ok(())) => return Err(GrpcError::new(ErrorCode::BodyIncomplete, TRUNCATED)),
                Some(Err(LimitError::InvalidGzip)) => {
                    return Err(GrpcError::new(ErrorCode::BodyIncomplete, NOT_GZIP));
                }
                Some(Err(error)) => return Err(error.into()),
            }
        }
    }

    /// Receives until `bytes` are buffered or the body ends, ignoring the body timeout. Cancel safe.
    pub(crate) async fn receive_ahead(&mut self, bytes: usize) {
        while self.has_room(bytes) {
            self.receive_untimed().await;
        }
    }

    /// Waits until responses have been sent. If the client does not read its responses, its further requests pile up in
    /// the HTTP/2 window. So while waiting, memory of the window's size is reserved as for an upload, and the send
    /// fails when other clients need that memory.
    pub(crate) fn unless_stalled(
        &self,
        send: impl Future<Output = Result<(), GrpcError>> + Send,
    ) -> impl Future<Output = Result<(), GrpcError>> + Send {
        let budget = self.budget;
        let is_wanted = self.reader.is_wanted();
        async move {
            let stalled = async {
                let limits = budget.limits();
                let mut window = budget.upload();
                let reserved = window.grow(limits.stream_window(), limits.memory_timeout);
                if reserved.await.is_ok() {
                    window.is_wanted().await;
                }
            };
            tokio::select! {
                biased;
                sent = send => sent,
                () = stalled => Err(LimitError::TooSlow.into()),
                () = is_wanted => Err(LimitError::TooSlow.into()),
            }
        }
    }

    fn has_room(&self, bytes: usize) -> bool {
        self.end.is_none() && self.buffer.len() < bytes
    }

    async fn receive_untimed(&mut self) {
        let piece = self.reader.next_untimed().await;
        self.push(piece);
    }

    fn push(&mut self, piece: Result<Option<Bytes>, LimitError>) {
        match piece {
            Ok(Some(piece)) => self.buffer.extend_from_slice(&piece),
            end => self.end = Some(end.map(drop)),
        }
    }

    /// Splits complete messages off the buffer. An error after the first message is deferred to the next call, so that
    /// the messages before it are processed.
    async fn take(&mut self, count: usize, bytes: usize) -> Result<MessageBatch, GrpcError> {
        let mut taken = MessageBatch::default();
        let mut received = 0;
        let mut size = 0;

        while taken.all.len() < count && (size < bytes || taken.all.is_empty()) {
            let frame = match frames::split(&mut self.buffer, self.limit) {
                Ok(Some(frame)) => frame,
                Err(refusal) if taken.all.is_empty() => return Err(refusal),
                Ok(None) | Err(_) => break,
            };

            received += PREFIX_BYTES + frame.bytes.len();
            let message = if frame.is_compressed {
                match Box::pin(self.expand(frame.bytes, &mut taken.memory)).await {
                    Some(message) => message,
                    None => break,
                }
            } else {
                frame.bytes
            };
            size += message.len();
            taken.all.push(message);
        }

        if received > 0 {
            taken.memory.add(self.reader.serve(received));
        }
        if self.buffer.is_empty() {
            // Free the buffer. Otherwise an idle stream would keep a buffer as large as its largest message.
            self.buffer = BytesMut::new();
        }
        Ok(taken)
    }

    /// Decompresses a message. On failure, ends the body with that error and returns `None`.
    async fn expand(&mut self, packed: Bytes, memory: &mut Reservation) -> Option<Bytes> {
        let expanded = if self.is_gzip {
            gunzip((packed, Reservation::default()), self.budget, self.limit).await
        } else {
            Err(LimitError::InvalidGzip)
        };
        let failed = |error| (self.end, self.buffer) = (Some(Err(error)), BytesMut::new());
        let (message, more) = expanded.map_err(failed).ok()?;
        memory.add(more);
        Some(message)
    }
}
