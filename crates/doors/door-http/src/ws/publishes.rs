//! Publishes a WebSocket client's messages in [rounds](round), and returns their outcomes in order.

use std::collections::VecDeque;

use broker::Acks;
use bytes::Bytes;
use door::round::{self, Message, MessageReceipt};
use futures_util::future::{BoxFuture, OptionFuture};
use memory::Reservation;
use model::TopicName;

use crate::door::Door;
use crate::error::HttpError;
use crate::input::json_text;
use crate::publish::{AnyReceipt, parse_line};

/// Maximum number of unacknowledged messages per client.
const MESSAGES_MAX: usize = 64;
/// Total size of unacknowledged messages at which the socket is no longer read.
const BYTES_MAX: usize = 4 << 20;

type ParsedMessage = Result<(Message, Reservation), HttpError>;
type Outcomes = VecDeque<Result<MessageReceipt, HttpError>>;

/// The unacknowledged messages of one client. Each moves from `waiting` through `next_round` and `round` to `outcomes`.
pub(super) struct PendingPublishes {
    door: Door,
    /// `None` if the socket follows several topics, and so cannot publish.
    topic: Option<TopicName>,
    /// The message that waits for memory.
    waiting: Option<BoxFuture<'static, ParsedMessage>>,
    next_round: Vec<ParsedMessage>,
    round: Option<BoxFuture<'static, Outcomes>>,
    outcomes: Outcomes,
    /// The size of each message in bytes, oldest first.
    sizes: VecDeque<usize>,
}

pub(super) enum PublishProgress {
    /// Memory has been reserved for a waiting message, so the socket can be read again.
    Begun,
    /// The outcome of the oldest message.
    Done(Result<AnyReceipt, HttpError>),
}

impl PendingPublishes {
    pub(super) fn new(door: Door, topic: Option<TopicName>) -> Self {
        Self {
            door,
            topic,
            waiting: None,
            next_round: Vec::new(),
            round: None,
            outcomes: Outcomes::new(),
            sizes: VecDeque::new(),
        }
    }

    pub(super) fn has_capacity(&self) -> bool {
        self.waiting.is_none()
            && self.sizes.len() < MESSAGES_MAX
            && self.sizes.iter().sum::<usize>() < BYTES_MAX
    }

    /// Publishes a message once there is memory for it.
    pub(super) fn add(&mut self, text: Bytes) {
        self.sizes.push_back(text.len());
        self.waiting = Some(Box::pin(parse(self.door.clone(), self.topic.clone(), text)));
    }

    /// Queues an error for a message, behind the outcomes of all earlier messages.
    pub(super) fn refuse(&mut self, refusal: HttpError) {
        self.sizes.push_back(0);
        self.next_round.push(Err(refusal));
    }

    /// Waits for the next change. Returns `None` if there are no messages. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<PublishProgress> {
        loop {
            if let Some(outcome) = self.outcomes.pop_front() {
                self.sizes.pop_front();
                return Some(PublishProgress::Done(outcome.map(AnyReceipt::from)));
            }
            if self.round.is_none() && !self.next_round.is_empty() {
                let messages = std::mem::take(&mut self.next_round);
                self.round = Some(Box::pin(publish(self.door.clone(), messages)));
            }
            tokio::select! {
                Some(parsed) = OptionFuture::from(self.waiting.as_mut()) => {
                    self.waiting = None;
                    self.next_round.push(parsed);
                    return Some(PublishProgress::Begun);
                }
                Some(outcomes) = OptionFuture::from(self.round.as_mut()) => (self.round, self.outcomes) = (None, outcomes),
                else => return None,
            }
        }
    }

    /// Publishes all remaining messages, and discards their receipts.
    pub(super) async fn finish(mut self) {
        while self.next().await.is_some() {}
    }
}

pub(super) fn needs_one_topic() -> HttpError {
    let message = "publishing needs a socket for one topic, without a pattern";
    HttpError::invalid_request(message)
}

async fn parse(door: Door, topic: Option<TopicName>, text: Bytes) -> ParsedMessage {
    let topic = topic.ok_or_else(needs_one_topic)?;
    let mut memory = door.budget().reserve(text.len()).await?;
    let (placement, record) = parse_line(json_text(&text)?, &text, &topic)?;
    door.budget().grow(&mut memory, record.size()).await?;
    let message = Message {
        topic,
        partition: placement.partition,
        acks: Acks::Usual,
        due: placement.due,
        record,
    };
    Ok((message, memory))
}

async fn publish(door: Door, parsed: Vec<ParsedMessage>) -> Outcomes {
    let split = |parsed| match parsed {
        Ok((message, memory)) => (Ok(message), Some(memory)),
        Err(refusal) => (Err(refusal), None),
    };
    let (messages, _memory): (_, Vec<_>) = parsed.into_iter().map(split).unzip();
    round::publish(door.client(), messages).await.into()
}
