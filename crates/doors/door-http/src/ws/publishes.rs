//! The messages that a WebSocket client has sent, from their arrival until their receipts.

use std::future::ready;

use broker::Acks;
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use http_api::Receipt;
use memory::Hold;
use model::{ErrorCode, TopicName};

use crate::door::Door;
use crate::error::HttpError;
use crate::input::json_text;
use crate::publish::{parse_line, publish_one};

/// Messages of one client that may wait for their receipts.
const MESSAGES_MAX: usize = 64;
/// While messages of this size wait, no other is read.
const BYTES_MAX: usize = 4 << 20;

/// Messages of one client, in the order in which they came.
pub(super) struct Publishes {
    door: Door,
    topic: TopicName,
    /// The one that waits for memory.
    waiting: Option<Waiting>,
    under_way: FuturesOrdered<BoxFuture<'static, Done>>,
    /// Size of those under way.
    bytes: usize,
}

/// A message, and the memory for it to come.
struct Waiting {
    text: Bytes,
    memory: BoxFuture<'static, Result<Hold, HttpError>>,
}

/// What became of a message of this size.
struct Done {
    outcome: Result<Receipt, HttpError>,
    bytes: usize,
}

/// What has happened to the messages.
pub(super) enum Progress {
    /// One has its memory, so others can be read.
    Begun,
    /// What the client is to be told of the next one.
    Done(Result<Receipt, HttpError>),
}

impl Publishes {
    pub(super) fn new(door: Door, topic: TopicName) -> Self {
        Self {
            door,
            topic,
            waiting: None,
            under_way: FuturesOrdered::new(),
            bytes: 0,
        }
    }

    /// Whether another message may come.
    pub(super) fn has_capacity(&self) -> bool {
        self.waiting.is_none() && self.under_way.len() < MESSAGES_MAX && self.bytes < BYTES_MAX
    }

    /// Publishes a message once there is memory for it.
    pub(super) fn add(&mut self, text: Bytes) {
        let (door, bytes) = (self.door.clone(), text.len());
        let memory = Box::pin(async move { Ok(door.budget().reserve(bytes).await?) });
        self.waiting = Some(Waiting { text, memory });
    }

    /// Refuses a message. Receipts and refusals come in the order of the messages, so this one waits its turn too.
    pub(super) fn refuse(&mut self, refusal: HttpError) {
        let outcome = Err(refusal);
        let refused = Done { outcome, bytes: 0 };
        self.under_way.push_back(Box::pin(ready(refused)));
    }

    /// Waits for what happens next; `None` when there are no messages. May be dropped while it waits.
    pub(super) async fn next(&mut self) -> Option<Progress> {
        tokio::select! {
            (text, memory) = has_memory(&mut self.waiting), if self.waiting.is_some() => {
                self.publish(text, memory);
                Some(Progress::Begun)
            }
            Some(done) = self.under_way.next() => {
                self.bytes = self.bytes.saturating_sub(done.bytes);
                Some(Progress::Done(done.outcome))
            }
            else => None,
        }
    }

    /// Publishes all that has come. The client no longer waits for the receipts.
    pub(super) async fn finish(mut self) {
        while self.next().await.is_some() {}
    }

    fn publish(&mut self, text: Bytes, memory: Result<Hold, HttpError>) {
        let (door, topic) = (self.door.clone(), self.topic.clone());
        let bytes = text.len();
        self.bytes += bytes;
        let parsed = memory.and_then(|memory| {
            let line = json_text(&text)?;
            Ok((parse_line(line, &text, &topic)?, memory))
        });
        self.under_way.push_back(Box::pin(async move {
            let outcome = match parsed {
                Ok(((partition, record), memory)) => {
                    let acks = Acks::Usual;
                    let published = publish_one(&door, &topic, partition, record, memory, acks);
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

/// Waits for the memory of the waiting message. Without one, this never returns.
async fn has_memory(waiting: &mut Option<Waiting>) -> (Bytes, Result<Hold, HttpError>) {
    let Some(next) = waiting else {
        return std::future::pending().await;
    };
    let memory = next.memory.as_mut().await;
    let text = std::mem::take(&mut next.text);
    *waiting = None;
    (text, memory)
}
