//! `GET /topics/{topic}/ws`: a WebSocket that is sent the topic's records and takes messages for it.
//!
//! Text frames both ways: records, gaps, receipts and errors to the client, publish lines from it. With `from=none` no
//! records come.
//! All is bounded: what waits for its receipt, what was read ahead, and the size of a message. Messages of clients share
//! the memory of requests, from their first bytes until they are on disk. While one waits for memory, no other is read
//! from its client. Large records are sent in parts, so that the rest need not be in memory while a client takes its time.

mod decoder;
mod frame;
mod handshake;
mod publishes;
mod socket;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use broker::{Delivered, GroupError, Operation, Resource};
use door::{Item, Subscription};
use futures_util::future::maybe_done;
use http_api::{Receipt, SocketFrame, record_answer};
use listener::{Keepalive, LimitError};
use listener_http::Connection;
use model::{ErrorCode, TopicName};
use tokio::time::{Instant, sleep_until};

use crate::convert::{gap_answer, unavailable};
use crate::door::Door;
use crate::error::HttpError;
use crate::follow::{FollowQuery, follow};
use crate::input::{Query, Topic};
use crate::paced::Paced;
use crate::record_text::WHOLE_BYTES_MAX;
use crate::reply::Reply;

#[cfg(feature = "testing")]
pub(crate) use self::decoder::Decoder;
use self::decoder::Message;
use self::frame::{Fault, Kind};
use self::handshake::Handshake;
use self::publishes::{Progress, Publishes};
use self::socket::{End, Socket};

/// Records sent before receipts and incoming frames get their turn.
const RECORDS_PER_TURN: usize = 64;
/// Heartbeat intervals in which a client must answer a ping.
const PING_TIMEOUT_INTERVALS: u64 = 3;
/// Timeout for sending the last receipts, and for sending the close frame.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest reason of a close frame (RFC 6455, section 5.5).
const CLOSE_REASON_BYTES_MAX: usize = 123;

/// The value of `from` for a client that only publishes.
const NOWHERE: &str = "none";

/// Opens the socket, once the place to begin is known.
pub(crate) async fn socket(
    door: Door,
    Topic(topic): Topic,
    Query(query): Query<FollowQuery>,
    Extension(connection): Extension<Arc<Connection>>,
    handshake: Handshake,
) -> Reply {
    let subscription = match (&query.cursor, query.from.as_deref()) {
        (None, Some(NOWHERE)) => {
            door.client()
                .check(Operation::Write, Resource::Topic(&topic))?;
            None
        }
        _ => Some(follow(&door, topic.clone(), query).await?),
    };
    let (accept, upgraded) = handshake.into_parts();
    tokio::spawn(async move {
        // An error means that the client did not wait for the answer.
        let Ok(upgraded) = upgraded.await else {
            return;
        };
        let conversation = Conversation {
            socket: Socket::new(upgraded, &door),
            publishes: Publishes::new(door.clone(), topic.clone()),
            keepalive: Keepalive::new(PING_TIMEOUT_INTERVALS),
            next_ping: Instant::now() + door.options().heartbeat,
            door,
            connection,
        };
        conversation.run(&topic, subscription).await;
    });
    Ok(Handshake::answer(accept))
}

struct Conversation {
    door: Door,
    socket: Socket,
    publishes: Publishes,
    keepalive: Keepalive,
    next_ping: Instant,
    /// Counts against the connection limit until the conversation ends.
    connection: Arc<Connection>,
}

/// An event that does not come from the topic.
enum Event {
    Received(Result<Message, End>),
    Published(Progress),
    PingDue,
    Closing,
}

/// The end of the conversation: the client is gone, or was sent a close frame.
struct Over;

impl Conversation {
    /// Serves the socket to its end. A client that only publishes has no follower.
    async fn run(mut self, topic: &TopicName, mut subscription: Option<Subscription>) {
        while let Ok(()) = self.forward_next(topic, &mut subscription).await {}
        let Self {
            publishes,
            socket,
            connection,
            ..
        } = self;
        // Messages that have arrived are published even if their client is gone.
        drop((socket, subscription, connection));
        publishes.finish().await;
    }

    /// Reads the topic once, and sends the result.
    async fn forward_next(
        &mut self,
        topic: &TopicName,
        subscription: &mut Option<Subscription>,
    ) -> Result<(), Over> {
        let door = self.door.clone();
        let filled = self.handle_during(fill(subscription, &door, topic)).await?;
        if let Err(error) = filled {
            let (code, why) = match error.code() {
                ErrorCode::NotAuthenticated | ErrorCode::NotAuthorized => {
                    (code::POLICY, "the right has ended")
                }
                _ => (code::ERROR, "reading cannot go on"),
            };
            self.feed_error(error.into()).await?;
            return self.close(code, why).await;
        }
        if let Some(subscription) = subscription {
            self.feed_records(subscription).await?;
        }
        self.socket.flush().await.map_err(|_| Over)
    }

    /// Handles events until `read` completes. Restarting the read after each event would starve a client that sends
    /// faster than the node reads.
    async fn handle_during<T>(&mut self, read: impl Future<Output = T>) -> Result<T, Over> {
        let mut read = pin!(maybe_done(read));
        loop {
            let event = tokio::select! {
                () = &mut read => return read.take_output().ok_or(Over),
                event = self.next_event() => event,
            };
            // The read is polled during a blocked write too: suspended, it could hold memory that others wait for.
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
            // The answer to a ping may be among the unread input.
            self.keepalive.restart();
        }
        tokio::select! {
            message = self.socket.receive(), if may_read => Event::Received(message),
            Some(progress) = self.publishes.next() => Event::Published(progress),
            () = sleep_until(self.next_ping) => Event::PingDue,
            () = self.door.listener().closing() => Event::Closing,
        }
    }

    async fn handle(&mut self, event: Event) -> Result<(), Over> {
        match event {
            Event::Received(message) => self.on_message(message).await?,
            Event::Published(Progress::Begun) => return Ok(()),
            Event::Published(Progress::Done(outcome)) => self.feed_outcome(outcome).await?,
            Event::PingDue => self.ping().await?,
            Event::Closing => return self.close(code::AWAY, "the node is shutting down").await,
        }
        self.socket.flush().await.map_err(|_| Over)
    }

    async fn on_message(&mut self, message: Result<Message, End>) -> Result<(), Over> {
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
            Ok(Message::Ping(payload)) => self.feed_frame(Kind::Pong, &payload).await,
            Ok(Message::Pong(payload)) => {
                if let Ok(Ok(position)) = str::from_utf8(&payload).map(str::parse) {
                    self.keepalive.confirm(position);
                }
                Ok(())
            }
            Ok(Message::Close(code)) => {
                // It may still read its receipts.
                let receipts = async {
                    while let Some(progress) = self.publishes.next().await {
                        if let Progress::Done(outcome) = progress {
                            self.feed_outcome(outcome).await?;
                        }
                    }
                    Ok(())
                };
                if let Ok(told) = tokio::time::timeout(CLOSE_TIMEOUT, receipts).await {
                    told?;
                }
                self.close(code.unwrap_or(code::NORMAL), "").await
            }
            Err(End::Gone) => Err(Over),
            Err(End::Fault(fault)) => {
                let max = self.door.limits().body_bytes_max;
                match fault {
                    Fault::TooLarge => {
                        let why = format!("a message has at most {max} bytes (the limit is fixed)");
                        self.close(code::SIZE, &why).await
                    }
                    Fault::NotUtf8 => self.close(code::INVALID, "text must be UTF-8").await,
                    Fault::Protocol(why) => self.close(code::PROTOCOL, why).await,
                }
            }
        }
    }

    async fn feed_outcome(&mut self, outcome: Result<Receipt, HttpError>) -> Result<(), Over> {
        match outcome {
            Ok(receipt) => self.feed(&SocketFrame::Receipt { receipt }).await,
            Err(refusal) => self.feed_error(refusal).await,
        }
    }

    async fn feed_records(&mut self, subscription: &mut Subscription) -> Result<(), Over> {
        for _ in 0..RECORDS_PER_TURN {
            let Some((item, cursor)) = subscription.pop_with_cursor() else {
                break;
            };
            let frame = match item {
                Item::Record(record) if record.record.size() > WHOLE_BYTES_MAX => {
                    self.send_in_parts(subscription, record, cursor).await?;
                    continue;
                }
                Item::Record(ref record) => SocketFrame::Record {
                    record: record_answer(record),
                    cursor,
                },
                Item::Gap(ref gap) => SocketFrame::Gap {
                    gap: gap_answer(gap),
                    cursor,
                },
                Item::Unavailable(ref away) => SocketFrame::Unavailable {
                    unavailable: unavailable(away),
                },
            };
            self.feed(&frame).await?;
        }
        Ok(())
    }

    /// Sends a large record. While its client takes one part, the node may forget the rest and read it again.
    async fn send_in_parts(
        &mut self,
        subscription: &Subscription,
        record: Delivered,
        cursor: Option<String>,
    ) -> Result<(), Over> {
        let end = match cursor {
            Some(cursor) => format!(",\"cursor\":\"{cursor}\"}}"),
            None => "}".to_owned(),
        };
        let begin = b"{\"record\":".to_vec();
        let paced = Paced::followed(&self.door, subscription, begin, record);
        let mut paced = paced.with_end(end.into_bytes());
        let mut kind = Kind::Text;
        while let Some(part) = paced.next().await {
            let Ok(part) = part else {
                let why = "the record was deleted while it was sent; go on with the last cursor";
                return self.close(code::ERROR, why).await;
            };
            let fed = self.socket.feed(kind, false, &part).await;
            fed.map_err(|_| Over)?;
            kind = Kind::Continuation;
        }
        self.feed_frame(kind, b"").await
    }

    /// Sends a ping with the output position as its payload, or closes the socket of a dead client.
    async fn ping(&mut self) -> Result<(), Over> {
        self.next_ping = Instant::now() + self.door.options().heartbeat;
        let (received, sent) = self.socket.positions();
        if !self.keepalive.tick(received, sent) {
            let why = "the client answers no pings";
            return self.close(code::PROTOCOL, why).await;
        }
        self.feed_frame(Kind::Ping, sent.to_string().as_bytes())
            .await
    }

    async fn feed_error(&mut self, refusal: HttpError) -> Result<(), Over> {
        self.feed(&SocketFrame::Error {
            error: refusal.into_body(),
        })
        .await
    }

    async fn feed(&mut self, frame: &SocketFrame<'_>) -> Result<(), Over> {
        let text = serde_json::to_vec(frame).map_err(|error| {
            tracing::error!(%error, "a frame cannot be written as JSON");
            Over
        })?;
        self.feed_frame(Kind::Text, &text).await
    }

    async fn feed_frame(&mut self, kind: Kind, payload: &[u8]) -> Result<(), Over> {
        let fed = self.socket.feed(kind, true, payload).await;
        fed.map_err(|_| Over)
    }

    /// Sends a close frame. Further input is discarded for a moment: otherwise the kernel would reset the connection,
    /// and the client might lose the frame.
    async fn close(&mut self, code: u16, reason: &str) -> Result<(), Over> {
        let reason = reason.as_bytes();
        let reason = reason.get(..CLOSE_REASON_BYTES_MAX).unwrap_or(reason);
        let farewell = async {
            let payload = [&code.to_be_bytes(), reason].concat();
            self.socket.feed(Kind::Close, true, &payload).await?;
            self.socket.flush().await?;
            self.connection.close_after_flush();
            self.socket.flush().await
        };
        // The connection ends either way.
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, farewell).await;
        Err(Over)
    }
}

/// Waits until the follower may have items. Fails when the client loses its right to read or, if it only publishes, to write.
async fn fill(
    subscription: &mut Option<Subscription>,
    door: &Door,
    topic: &TopicName,
) -> Result<(), GroupError> {
    if let Some(subscription) = subscription {
        return subscription.fill(door.options().heartbeat).await.map(drop);
    }
    let may_write = || {
        door.client()
            .check(Operation::Write, Resource::Topic(topic))
    };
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
