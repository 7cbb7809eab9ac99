//! `GET /topics/{topic}/ws`: a WebSocket that streams a topic's records and accepts messages to publish.
//!
//! All data frames are text. The node sends records, gaps, receipts and errors; the client sends messages in the NDJSON
//! line format. With `from=none` the client only publishes. With several topics or a pattern, it only reads.
//!
//! Unacknowledged messages, prefetched records and the message size are all bounded. A client's message counts against
//! the request budget from its first byte until it is acknowledged. While a message waits for memory, the socket is not
//! read. Large records are sent as fragments, so that a slow client does not pin them in memory.

mod decoder;
mod handshake;
pub(crate) mod mqtt;
mod publishes;
mod socket;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use broker::{Delivered, GroupError, Operation, Resource, TopicSelection};
use door::{Delivery, Encoding, Subscription};
use futures_util::future::maybe_done;
use http_api::SocketFrame;
use listener::{Keepalive, LimitError, PIECE_BYTES};
use listener_http::Connection;
use listener_http::websocket::frame::{self, FrameError, FrameKind};
use model::{ErrorCode, TopicName};
use system::panics::contain;
use tokio::time::{Instant, sleep_until};

use crate::convert::{popped_gap, popped_record, unavailable_frame};
use crate::door::Door;
use crate::error::HttpError;
use crate::follow::{FollowQuery, follow};
use crate::input::{Query, Reader, TopicsParam};
use crate::paced::PacedResponse;
use crate::publish::AnyReceipt;
use crate::record_text::WHOLE_BYTES_MAX;
use crate::reply::Reply;

#[cfg(feature = "testing")]
pub(crate) use self::decoder::Decoder;
use self::decoder::Message;
use self::handshake::Handshake;
use self::publishes::{PendingPublishes, PublishProgress};
use self::socket::{ReadError, Socket};

/// Maximum number of records to send before receipts and incoming frames are handled.
const RECORDS_PER_TURN: usize = 64;
/// Number of heartbeat intervals in which a client must respond to a ping.
const PING_TIMEOUT_INTERVALS: u64 = 3;
/// Timeout for sending the last receipts, and for sending the close frame.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum length of the reason in a close frame (RFC 6455, section 5.5).
const CLOSE_REASON_BYTES_MAX: usize = 123;

const PUBLISH_ONLY: &str = "none";

static ENCODING: Encoding = Encoding {
    has_cursors: true,
    write: |to, item, cursor| {
        if let Ok(text) = json_of(&item_frame(None, item, cursor)) {
            frame::write(to, FrameKind::Text, true, &text);
        }
    },
};

pub(crate) async fn socket(
    door: Door,
    TopicsParam(topics): TopicsParam,
    Query(query): Query<FollowQuery>,
    Reader { connection, .. }: Reader,
    handshake: Handshake,
) -> Reply {
    let topic = match &topics {
        TopicSelection::One(topic) => Some(topic.clone()),
        TopicSelection::Several(_) => None,
    };
    let subscription = match (&query.cursor, query.from.as_deref()) {
        (None, Some(PUBLISH_ONLY)) => {
            let topic = topic.as_ref().ok_or_else(publishes::needs_one_topic)?;
            door.client()
                .check(Operation::Write, Resource::Topic(topic))?;
            None
        }
        _ => Some(follow(&door, topics, query).await?),
    };

    let (accept, upgraded) = handshake.into_parts();
    tasks::spawn(contain(async move {
        // An error means that the client disconnected before the upgrade.
        let Ok(upgraded) = upgraded.await else {
            return;
        };
        let session = Session {
            socket: Socket::new(upgraded, &door),
            publishes: PendingPublishes::new(door.clone(), topic.clone()),
            keepalive: Keepalive::new(PING_TIMEOUT_INTERVALS),
            next_ping: Instant::now() + door.options().heartbeat,
            door,
            connection,
        };
        session.run(topic.as_ref(), subscription).await;
    }));

    Ok(Handshake::answer(accept))
}

struct Session {
    door: Door,
    socket: Socket,
    publishes: PendingPublishes,
    keepalive: Keepalive,
    next_ping: Instant,
    /// Keeps the connection slot until the session ends.
    connection: Arc<Connection>,
}

enum Event {
    Received(Result<Message, ReadError>),
    Published(PublishProgress),
    PingDue,
    Closing,
}

/// The end of a session: the client has disconnected, or was sent a close frame.
struct SessionEnd;

impl Session {
    /// Serves the socket until it closes. A client that only publishes has no subscription.
    async fn run(mut self, topic: Option<&TopicName>, mut subscription: Option<Subscription>) {
        let start = subscription.as_ref().map(Subscription::cursor_text);
        if self.send_position(start).await.is_ok() {
            while let Ok(()) = self.forward_next(topic, &mut subscription).await {}
        }
        let Self {
            publishes,
            socket,
            connection,
            ..
        } = self;
        // Received messages are published even if the client has disconnected.
        drop((socket, subscription, connection));
        publishes.finish().await;
    }

    /// Sends a reader its position, so that it can resume there if it disconnects before the next record. The position
    /// is sent in an `unavailable` frame with an empty list. All clients know that kind of frame, whereas some would
    /// fail on a new kind.
    async fn send_position(&mut self, cursor: Option<String>) -> Result<(), SessionEnd> {
        if cursor.is_none() {
            return Ok(());
        }
        let unavailable = Vec::new();
        self.feed(&SocketFrame::Unavailable {
            unavailable,
            cursor,
        })
        .await?;
        self.socket.flush().await.map_err(|_| SessionEnd)
    }

    async fn forward_next(
        &mut self,
        topic: Option<&TopicName>,
        subscription: &mut Option<Subscription>,
    ) -> Result<(), SessionEnd> {
        let door = self.door.clone();
        let filled = self.handle_during(fill(subscription, &door, topic)).await?;
        let is_idle = matches!(filled, Ok(false));
        if let Err(error) = filled {
            let (code, why) = match error.code() {
                ErrorCode::NotAuthenticated | ErrorCode::NotAuthorized => {
                    (code::POLICY, "access was revoked or has expired")
                }
                _ => (code::ERROR, "reading the topic failed"),
            };
            self.feed_error(error.into()).await?;
            return self.close(code, why).await;
        }
        if let Some(subscription) = subscription {
            // The position is sent in an empty `unavailable` frame, which also reports that all partitions are
            // available. So send it only while they are.
            if is_idle && subscription.is_filtered() && !subscription.has_unavailable() {
                return self.send_position(Some(subscription.cursor_text())).await;
            }
            self.feed_records(subscription).await?;
        }
        self.socket.flush().await.map_err(|_| SessionEnd)
    }

    /// Handles events until `read` completes. The read is not restarted after each event, because it might then never
    /// complete for a client that sends faster than the node reads.
    async fn handle_during<T>(&mut self, read: impl Future<Output = T>) -> Result<T, SessionEnd> {
        let mut read = pin!(maybe_done(read));
        loop {
            let event = tokio::select! {
                () = &mut read => return read.take_output().ok_or(SessionEnd),
                event = self.next_event() => event,
            };
            // Keep polling the read while a write blocks. Otherwise the read could hold memory that other clients are
            // waiting for.
            let mut handled = pin!(self.handle(event));
            tokio::select! {
                biased;
                handled = &mut handled => handled?,
                () = &mut read => handled.await?,
            }
        }
    }

    async fn next_event(&mut self) -> Event {
        let may_read = self.publishes.has_capacity();
        if !may_read {
            // The socket is not being read, so a pong may be waiting there. Do not time the client out.
            self.keepalive.restart();
        }
        tokio::select! {
            message = self.socket.receive(), if may_read => Event::Received(message),
            Some(progress) = self.publishes.next() => Event::Published(progress),
            () = sleep_until(self.next_ping) => Event::PingDue,
            () = self.door.listener().closing() => Event::Closing,
        }
    }

    async fn handle(&mut self, event: Event) -> Result<(), SessionEnd> {
        match event {
            Event::Received(message) => self.on_message(message).await?,
            Event::Published(PublishProgress::Begun) => return Ok(()),
            Event::Published(PublishProgress::Done(outcome)) => self.feed_outcome(outcome).await?,
            Event::PingDue => self.ping().await?,
            Event::Closing => return self.close(code::AWAY, "the node is shutting down").await,
        }
        self.socket.flush().await.map_err(|_| SessionEnd)
    }

    async fn on_message(&mut self, message: Result<Message, ReadError>) -> Result<(), SessionEnd> {
        match message {
            Ok(Message::Text(text)) => {
                self.publishes.add(text);
                Ok(())
            }
            Ok(Message::Dropped) => {
                self.publishes.refuse(LimitError::TooSlow.into());
                Ok(())
            }
            Ok(Message::Binary) => {
                let message = "binary frames are not supported: send JSON as text";
                self.feed_error(HttpError::new(ErrorCode::UnsupportedMediaType, message))
                    .await
            }
            Ok(Message::Ping(payload)) => self.feed_frame(FrameKind::Pong, &payload).await,
            Ok(Message::Pong(payload)) => {
                if let Ok(Ok(position)) = str::from_utf8(&payload).map(str::parse) {
                    self.keepalive.confirm(position);
                }
                Ok(())
            }
            Ok(Message::Close(code)) => {
                // The client can still read, so send its outstanding receipts first.
                let receipts = async {
                    while let Some(progress) = self.publishes.next().await {
                        if let PublishProgress::Done(outcome) = progress {
                            self.feed_outcome(outcome).await?;
                        }
                    }
                    Ok(())
                };
                if let Ok(sent) = tokio::time::timeout(CLOSE_TIMEOUT, receipts).await {
                    sent?;
                }
                self.close(code.unwrap_or(code::NORMAL), "").await
            }
            Err(ReadError::Gone) => Err(SessionEnd),
            Err(ReadError::FrameError(fault)) => {
                let max = self.door.limits().body_bytes_max;
                match fault {
                    FrameError::TooLarge => {
                        let why = format!("a message has at most {max} bytes (the limit is fixed)");
                        self.close(code::SIZE, &why).await
                    }
                    FrameError::NotUtf8 => self.close(code::INVALID, "text must be UTF-8").await,
                    FrameError::Protocol(why) => self.close(code::PROTOCOL, why).await,
                }
            }
        }
    }

    async fn feed_outcome(
        &mut self,
        outcome: Result<AnyReceipt, HttpError>,
    ) -> Result<(), SessionEnd> {
        match outcome {
            Ok(AnyReceipt::Published(receipt)) => {
                self.feed(&SocketFrame::Receipt { receipt }).await
            }
            Ok(AnyReceipt::Scheduled(receipt)) => {
                self.feed(&SocketFrame::Scheduled { receipt }).await
            }
            Err(refusal) => self.feed_error(refusal).await,
        }
    }

    async fn feed_records(&mut self, subscription: &mut Subscription) -> Result<(), SessionEnd> {
        if let Some(frames) = subscription.pop_encoded(&ENCODING, PIECE_BYTES) {
            self.socket.feed_frames(&frames);
            return Ok(());
        }
        for _ in 0..RECORDS_PER_TURN {
            let Some((item, cursor)) = subscription.pop_with_cursor() else {
                break;
            };
            match item {
                Delivery::Record(record) if record.record.size() > WHOLE_BYTES_MAX => {
                    self.send_in_parts(subscription, record, cursor).await?;
                }
                item => {
                    self.feed(&item_frame(subscription.label(), &item, cursor))
                        .await?;
                }
            }
        }
        Ok(())
    }

    /// Sends a large record as fragments. Between two fragments, the record may be evicted and read again.
    async fn send_in_parts(
        &mut self,
        subscription: &Subscription,
        record: Delivered,
        cursor: Option<String>,
    ) -> Result<(), SessionEnd> {
        let end = match cursor {
            Some(cursor) => format!(",\"cursor\":\"{cursor}\"}}"),
            None => "}".to_owned(),
        };
        let begin = b"{\"record\":".to_vec();
        let paced = PacedResponse::followed(&self.door, subscription, begin, record);
        let mut paced = paced.ok_or(SessionEnd)?.with_end(end.into_bytes());
        let mut kind = FrameKind::Text;
        while let Some(part) = paced.next().await {
            let Ok(part) = part else {
                let why = "the record was deleted while it was sent; resume from the last cursor";
                return self.close(code::ERROR, why).await;
            };
            let fed = self.socket.feed(kind, false, &part).await;
            fed.map_err(|_| SessionEnd)?;
            kind = FrameKind::Continuation;
        }
        self.feed_frame(kind, b"").await
    }

    /// Sends a ping whose payload is the number of bytes sent so far. If the client is considered dead, closes the
    /// socket instead.
    async fn ping(&mut self) -> Result<(), SessionEnd> {
        self.next_ping = Instant::now() + self.door.options().heartbeat;
        let (received, sent) = self.socket.positions();
        if !self.keepalive.tick(received, sent) {
            let why = "the client does not respond to pings";
            return self.close(code::PROTOCOL, why).await;
        }
        self.feed_frame(FrameKind::Ping, sent.to_string().as_bytes())
            .await
    }

    async fn feed_error(&mut self, refusal: HttpError) -> Result<(), SessionEnd> {
        self.feed(&SocketFrame::Error {
            error: refusal.into_body(),
        })
        .await
    }

    async fn feed(&mut self, frame: &SocketFrame<'_>) -> Result<(), SessionEnd> {
        self.feed_frame(FrameKind::Text, &json_of(frame)?).await
    }

    async fn feed_frame(&mut self, kind: FrameKind, payload: &[u8]) -> Result<(), SessionEnd> {
        let fed = self.socket.feed(kind, true, payload).await;
        fed.map_err(|_| SessionEnd)
    }

    /// Sends a close frame, then discards input for a moment. Otherwise the kernel would reset the connection, and the
    /// client might lose the frame.
    async fn close(&mut self, code: u16, reason: &str) -> Result<(), SessionEnd> {
        let reason = reason.as_bytes();
        let reason = reason.get(..CLOSE_REASON_BYTES_MAX).unwrap_or(reason);
        let close_frame = async {
            let payload = [&code.to_be_bytes(), reason].concat();
            self.socket.feed(FrameKind::Close, true, &payload).await?;
            self.socket.flush().await?;
            self.connection.close_after_flush();
            self.socket.flush().await
        };
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, close_frame).await;
        Err(SessionEnd)
    }
}

fn item_frame<'a>(
    topic: Option<&'a TopicName>,
    item: &'a Delivery,
    cursor: Option<String>,
) -> SocketFrame<'a> {
    match item {
        Delivery::Record(record) => SocketFrame::Record {
            record: popped_record(topic, record),
            cursor,
        },
        Delivery::Gap(gap) => SocketFrame::Gap {
            gap: popped_gap(topic, gap),
            cursor,
        },
        Delivery::Unavailable(away) => unavailable_frame(away),
    }
}

fn json_of(frame: &SocketFrame<'_>) -> Result<Vec<u8>, SessionEnd> {
    serde_json::to_vec(frame).map_err(|error| {
        tracing::error!(%error, "a frame cannot be written as JSON");
        SessionEnd
    })
}

/// Waits until the subscription may have items. Returns false when a heartbeat is due. Fails if the client loses the
/// right to read the topic, or the right to write to it if the client only publishes.
async fn fill(
    subscription: &mut Option<Subscription>,
    door: &Door,
    topic: Option<&TopicName>,
) -> Result<bool, GroupError> {
    if let Some(subscription) = subscription {
        return subscription.fill(door.options().heartbeat).await;
    }
    let check = |topic| {
        door.client()
            .check(Operation::Write, Resource::Topic(topic))
    };
    let may_write = || topic.map_or(Ok(()), check);
    Err(door.client().until_denied(may_write).await.into())
}

/// Close codes (RFC 6455, section 7.4).
mod code {
    pub(super) const NORMAL: u16 = 1000;
    pub(super) const AWAY: u16 = 1001;
    pub(super) const PROTOCOL: u16 = 1002;
    pub(super) const INVALID: u16 = 1007;
    pub(super) const POLICY: u16 = 1008;
    pub(super) const SIZE: u16 = 1009;
    pub(super) const ERROR: u16 = 1011;
}
