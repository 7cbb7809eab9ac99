//! Publishes a WebSocket client's messages, and returns their outcomes in order.

use std::future::ready;
use std::sync::Arc;

use broker::Acks;
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use memory::Hold;
use model::{ErrorCode, TopicName};

use crate::door::Door;
use crate::error::HttpError;
use crate::input::json_text;
use crate::publish::{AnyReceipt, parse_line, publish_one};

/// Maximum number of unacknowledged messages per client.
const MESSAGES_MAX: usize = 64;
/// Total size of unacknowledged messages at which the socket is no longer read.
const BYTES_MAX: usize = 4 << 20;

/// The unacknowledged messages of one client, in order of arrival.
pub(super) struct Publishes {
    door: Door,
    /// `None` if the socket follows several topics, and so cannot publish.
    topic: Option<TopicName>,
    waiting: Option<WaitingMessage>,
    in_flight: FuturesOrdered<BoxFuture<'static, Done>>,
    bytes: usize,
    /// Held while a delayed message is scheduled, so that messages due at the same time keep their order.
    scheduling: Arc<tokio::sync::Mutex<()>>,
}

struct WaitingMessage {
    text: Bytes,
    memory: BoxFuture<'static, Result<Hold, HttpError>>,
}

struct Done {
    outcome: Result<AnyReceipt, HttpError>,
    bytes: usize,
}

pub(super) enum Progress {
    /// A message that waited for memory is now being published, so the socket can be read again.
    Begun,
    /// The outcome of the oldest message.
    Done(Result<AnyReceipt, HttpError>),
}

impl Publishes {
    pub(super) fn new(door: Door, topic: Option<TopicName>) -> Self {
        Self {
            door,
            topic,
            waiting: None,
            in_flight: FuturesOrdered::new(),
            bytes: 0,
            scheduling: Arc::default(),
        }
    }

    pub(super) fn has_capacity(&self) -> bool {
        self.waiting.is_none() && self.in_flight.len() < MESSAGES_MAX && self.bytes < BYTES_MAX
    }

    /// Publishes a message once there is memory for it.
    pub(super) fn add(&mut self, text: Bytes) {
        let (door, bytes) = (self.door.clone(), text.len());
        let memory = Box::pin(async move { Ok(door.budget().reserve(bytes).await?) });
        self.waiting = Some(WaitingMessage { text, memory });
    }

    /// Queues an error for a message, behind the outcomes of all earlier messages.
    pub(super) fn refuse(&mut self, refusal: HttpError) {
        let outcome = Err(refusal);
        let refused = Done { outcome, bytes: 0 };
        self.in_flight.push_back(Box::pin(ready(refused)));
    }

    /// Waits for the next change. Returns `None` if there are no messages. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<Progress> {
        tokio::select! {
            (text, memory) = has_memory(&mut self.waiting), if self.waiting.is_some() => {
                self.publish(text, memory);
                Some(Progress::Begun)
            }
            Some(done) = self.in_flight.next() => {
                self.bytes = self.bytes.saturating_sub(done.bytes);
                Some(Progress::Done(done.outcome))
            }
            else => None,
        }
    }

    /// Publishes all remaining messages, and discards their receipts.
    pub(super) async fn finish(mut self) {
        while self.next().await.is_some() {}
    }

    fn publish(&mut self, text: Bytes, memory: Result<Hold, HttpError>) {
        let Some(topic) = self.topic.clone() else {
            return self.refuse(needs_one_topic());
        };
        let door = self.door.clone();
        let (bytes, scheduling) = (text.len(), Arc::clone(&self.scheduling));
        self.bytes += bytes;
        let parsed = memory.and_then(|memory| {
            let line = json_text(&text)?;
            Ok((parse_line(line, &text, &topic)?, memory))
        });
        self.in_flight.push_back(Box::pin(async move {
            let outcome = match parsed {
                Ok(((placement, record), memory)) => {
                    let _turn = match placement.due {
                        Some(_) => Some(scheduling.lock().await),
                        None => None,
                    };
                    let acks = Acks::Usual;
                    let published = publish_one(&door, &topic, placement, record, memory, acks);
                    let without =
                        || HttpError::new(ErrorCode::InternalError, "there is no receipt");
                    published.await.and_then(|it| it.ok_or_else(without))
                }
                Err(refusal) => Err(refusal),
            };
            Done { outcome, bytes }
        }));
    }
}

pub(super) fn needs_one_topic() -> HttpError {
    let message = "publishing needs a socket for one topic, without a pattern";
    HttpError::new(ErrorCode::InvalidRequest, message)
}

/// Waits until the waiting message has its memory. Never completes if no message is waiting.
async fn has_memory(waiting: &mut Option<WaitingMessage>) -> (Bytes, Result<Hold, HttpError>) {
    let Some(next) = waiting else {
        return std::future::pending().await;
    };
    let memory = next.memory.as_mut().await;
    let text = std::mem::take(&mut next.text);
    *waiting = None;
    (text, memory)
}
