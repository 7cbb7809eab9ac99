//! `GET /topics/{topic}/ws`: a WebSocket that is sent the topic's records and takes messages for it.
//!
//! Text frames both ways: records, gaps, receipts and errors to the client, publish lines from it. With `from=none` no
//! records come.
//! All is bounded: what waits for its receipt, what was read ahead, and the size of a message. Messages of clients share
//! the memory of requests, from their first bytes until they are on disk. While one waits for memory, no other is read
//! from its client. Large records are sent in parts, so that the rest need not be in memory while a client takes its time.

mod frame;
mod handshake;
mod publishes;
mod socket;

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Extension;
use broker::{Delivered, GroupError, Operation, Resource};
use door::{Follower, Item};
use http_api::{Receipt, SocketFrame, record_answer};
use listener::{Connection, LimitError};
use model::TopicName;

use crate::convert::{gap_answer, unavailable};
use crate::door::Door;
use crate::error::{Code, Refusal};
use crate::follow::{FollowQuery, follow};
use crate::input::{Query, Topic};
use crate::paced::Paced;
use crate::record_text::WHOLE_BYTES_MAX;
use crate::reply::Reply;

#[cfg(feature = "testing")]
pub(crate) use self::frame::Decoder;
use self::frame::{Fault, Kind, Message};
use self::handshake::Handshake;
use self::publishes::{Progress, Publishes};
use self::socket::{End, Socket};

/// Records sent before receipts and incoming frames get their turn.
const RECORDS_PER_TURN: usize = 64;
/// Heartbeats without a sign of life after which a client counts as gone.
const SILENT_HEARTBEATS_MAX: u32 = 3;
/// How long a client may take to hear why the conversation is over.
const FAREWELL_MAX: Duration = Duration::from_secs(5);
/// Longest reason of a close frame (RFC 6455, section 5.5).
const CLOSE_REASON_BYTES_MAX: usize = 123;

/// Where a client begins that only publishes.
const NOWHERE: &str = "none";

/// Opens the socket, once the place to begin is known.
pub(crate) async fn socket(
    door: Door,
    Topic(topic): Topic,
    Query(query): Query<FollowQuery>,
    Extension(connection): Extension<Arc<Connection>>,
    handshake: Handshake,
) -> Reply {
    let follower = match (&query.cursor, query.from.as_deref()) {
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
            door,
            topic,
            follower,
            heard: Instant::now(),
            connection,
        };
        conversation.run().await;
    });
    Ok(Handshake::answer(accept))
}

struct Conversation {
    door: Door,
    topic: TopicName,
    /// Absent when the client only publishes.
    follower: Option<Follower>,
    socket: Socket,
    publishes: Publishes,
    /// When the client was last heard of.
    heard: Instant,
    /// The connection counts until the end of the conversation.
    connection: Arc<Connection>,
}

/// What the loop waits for.
enum Event {
    Received(Result<Message, End>),
    Published(Progress),
    Followed(Result<bool, GroupError>),
    Closing,
}

/// The conversation is over: the client is gone or was told so.
struct Over;

impl Conversation {
    async fn run(mut self) {
        while let Ok(()) = self.handle_next().await {}
        let Self {
            publishes,
            socket,
            follower,
            connection,
            ..
        } = self;
        // The connection ends now. What has come is published, also when its client is gone.
        drop((socket, follower, connection));
        publishes.finish().await;
    }

    async fn handle_next(&mut self) -> Result<(), Over> {
        match self.next_event().await {
            Event::Received(message) => self.on_message(message).await?,
            // Nothing to send yet.
            Event::Published(Progress::Begun) => return Ok(()),
            Event::Published(Progress::Done(outcome)) => self.feed_outcome(outcome).await?,
            Event::Followed(Ok(true)) => self.feed_records().await?,
            Event::Followed(Ok(false)) => self.on_silence().await?,
            Event::Followed(Err(error)) => {
                let (code, why) = match error.fault() {
                    broker::Fault::Login | broker::Fault::Denied => {
                        (code::POLICY, "the right has ended")
                    }
                    _ => (code::ERROR, "reading cannot go on"),
                };
                self.feed_error(error.into()).await?;
                return self.close(code, why).await;
            }
            Event::Closing => {
                return self.close(code::AWAY, "the node is shutting down").await;
            }
        }
        self.socket.flush().await.map_err(|_| Over)
    }

    async fn next_event(&mut self) -> Event {
        let may_read = self.publishes.has_capacity();
        if !may_read {
            // It is not the client that is silent: nobody listens.
            self.heard = Instant::now();
        }
        let heartbeat = self.door.options().heartbeat;
        tokio::select! {
            message = self.socket.receive(), if may_read => Event::Received(message),
            Some(progress) = self.publishes.next() => Event::Published(progress),
            followed = fill(&mut self.follower, &self.door, &self.topic, heartbeat) => Event::Followed(followed),
            () = self.door.listener().closing() => Event::Closing,
        }
    }

    async fn on_message(&mut self, message: Result<Message, End>) -> Result<(), Over> {
        self.heard = Instant::now();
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
                self.feed_error(Refusal::new(Code::UnsupportedType, message))
                    .await
            }
            Ok(Message::Ping(payload)) => self.feed_frame(Kind::Pong, &payload).await,
            Ok(Message::Pong) => Ok(()),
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
                if let Ok(told) = tokio::time::timeout(FAREWELL_MAX, receipts).await {
                    told?;
                }
                // A client that is sent no answer must take the end for a fault.
                let code =
                    code.filter(|code| matches!(code, 1000..=1003 | 1007..=1014 | 3000..=4999));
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
                    Fault::NotUtf8 => self.close(code::INVALID, "a text message is UTF-8").await,
                    Fault::Protocol(why) => self.close(code::PROTOCOL, why).await,
                }
            }
        }
    }

    async fn feed_outcome(&mut self, outcome: Result<Receipt, Refusal>) -> Result<(), Over> {
        match outcome {
            Ok(receipt) => self.feed(&SocketFrame::Receipt { receipt }).await,
            Err(refusal) => self.feed_error(refusal).await,
        }
    }

    async fn feed_records(&mut self) -> Result<(), Over> {
        for _ in 0..RECORDS_PER_TURN {
            let Some((item, cursor)) = self.follower.as_mut().and_then(Follower::pop_with_cursor)
            else {
                break;
            };
            let frame = match item {
                Item::Record(record) if record.record.size() > WHOLE_BYTES_MAX => {
                    self.send_in_parts(record, cursor).await?;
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
        record: Delivered,
        cursor: Option<String>,
    ) -> Result<(), Over> {
        let Some(follower) = &self.follower else {
            return Ok(());
        };
        let end = match cursor {
            Some(cursor) => format!(",\"cursor\":\"{cursor}\"}}"),
            None => "}".to_owned(),
        };
        let begin = b"{\"record\":".to_vec();
        let paced = Paced::followed(&self.door, follower, begin, record);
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

    /// Pings, so that the client's answer shows that it lives.
    async fn on_silence(&mut self) -> Result<(), Over> {
        if self.heard.elapsed() > self.door.options().heartbeat * SILENT_HEARTBEATS_MAX {
            let why = "the client answers no pings";
            return self.close(code::PROTOCOL, why).await;
        }
        self.feed_frame(Kind::Ping, b"").await
    }

    async fn feed_error(&mut self, refusal: Refusal) -> Result<(), Over> {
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

    /// Says why the conversation is over. What the client still sends is read and thrown away for a moment: otherwise
    /// the system would reset the connection, and the client might not hear the reason.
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
        // A client that takes nothing is left to itself.
        let _ = tokio::time::timeout(FAREWELL_MAX, farewell).await;
        Err(Over)
    }
}

/// Waits for something to send; false when the wait is over first. Fails when the client may no longer read or, if it only
/// publishes, write.
async fn fill(
    follower: &mut Option<Follower>,
    door: &Door,
    topic: &TopicName,
    wait: Duration,
) -> Result<bool, GroupError> {
    if let Some(follower) = follower {
        return follower.fill(wait).await;
    }
    let may_write = || {
        door.client()
            .check(Operation::Write, Resource::Topic(topic))
    };
    match tokio::time::timeout(wait, door.client().until_denied(may_write)).await {
        Ok(denied) => Err(denied.into()),
        Err(_) => Ok(false),
    }
}

/// Why a WebSocket is closed (RFC 6455, section 7.4).
mod code {
    pub(super) const NORMAL: u16 = 1000;
    pub(super) const AWAY: u16 = 1001;
    pub(super) const PROTOCOL: u16 = 1002;
    pub(super) const INVALID: u16 = 1007;
    pub(super) const POLICY: u16 = 1008;
    pub(super) const SIZE: u16 = 1009;
    pub(super) const ERROR: u16 = 1011;
}
