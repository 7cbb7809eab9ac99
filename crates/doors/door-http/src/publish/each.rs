//! Publishes the lines of an NDJSON body as separate messages, each with its own receipt or error.
//!
//! A client library uses this to send the concurrent publishes of its application in one request.

use broker::Acks;
use bytes::Bytes;
use door::round::{self, Message, MessageReceipt};
use http_api::{LineResult, LineResults};
use memory::Reservation;
use model::TopicName;

use super::lines::{LineBuffer, lines};
use super::{AnyReceipt, PublishTarget, parse_line};
use crate::door::Door;
use crate::error::HttpError;
use crate::input::json_text;
use crate::reply::{self, Reply};

/// Maximum number of lines. It bounds the response, which is not streamed.
const LINES_MAX: usize = 1_000;

pub(super) async fn publish_each(
    door: &Door,
    topic: TopicName,
    default: PublishTarget,
    acks: Acks,
    body: Bytes,
    mut memory: Reservation,
) -> Reply {
    let mut buffer = LineBuffer::default();
    buffer.push(&body);
    drop(body);
    let block = buffer.take_rest();

    let mut messages = Vec::new();
    for line in lines(&block).filter(|it| !it.trim_ascii().is_empty()) {
        if messages.len() == LINES_MAX {
            let why = format!("'each' takes at most {LINES_MAX} lines (the limit is fixed)");
            return Err(HttpError::invalid_request(why));
        }
        let parsed = json_text(line).and_then(|it| parse_line(it.trim_ascii(), &block, &topic));
        messages.push(parsed.map(|(named, record)| Message {
            topic: topic.clone(),
            partition: named.partition.or(default.partition),
            acks,
            due: named.due.or(default.due),
            record,
        }));
    }
    let size = messages.iter().flatten().map(Message::size).sum();
    door.budget().grow(&mut memory, size).await?;

    let outcomes = round::publish(door.client(), messages).await;
    let results = outcomes.into_iter().map(line_result).collect();
    reply::ok(&LineResults { results })
}

fn line_result(outcome: Result<MessageReceipt, HttpError>) -> LineResult {
    match outcome.map(AnyReceipt::from) {
        Ok(AnyReceipt::Published(receipt)) => LineResult::Published { receipt },
        Ok(AnyReceipt::Scheduled(receipt)) => LineResult::Scheduled { receipt },
        Err(refusal) => LineResult::Failed {
            error: refusal.into_body(),
        },
    }
}
