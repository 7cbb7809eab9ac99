//! Streams a page of a queue's messages, whose JSON can be six times as large as their records.
//!
//! Unlike a poll's response (`paced.rs`), a page that is evicted from memory is not read again, and its client is
//! disconnected. The listed positions would not find the records: a failed message is listed at its original position,
//! although its record may be a copy in the topic for failed messages.

use std::collections::VecDeque;
use std::iter::from_fn;

use axum::body::Body;
use broker::Delivered;
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http_api::{QueueMessageAnswer, QueueMessagesAnswer};
use listener::PIECE_BYTES;

use crate::door::Door;
use crate::error::HttpError;
use crate::record_text::{RecordText, TextPosition};
use crate::reply::{self, Reply, to_json};

const BEGIN: &[u8] = b"{\"messages\":[";

/// The unsent remainder of a page.
struct UnsentPage {
    parts: VecDeque<Part>,
    /// The part that is being sent, and the progress within it.
    current: Option<(RecordText, TextPosition)>,
}

enum Part {
    Json(Vec<u8>),
    Record(Delivered),
}

/// Responds with a [`QueueMessagesAnswer`]. Each element of `messages` is a pair: a message without its `record` field,
/// and the record to send in that field.
pub async fn respond(
    door: Door,
    messages: Vec<(QueueMessageAnswer<'static>, Option<Delivered>)>,
    next: Option<String>,
) -> Reply {
    let page = UnsentPage::new(messages, next)?;
    let bytes = page.parts.iter().map(Part::bytes).sum();
    let page = door.budget().count(page, bytes).await?;
    let pieces = from_fn(move || {
        let piece = page.with(UnsentPage::next_piece);
        piece.ok_or_else(|| door.budget().cut_off()).transpose()
    });
    // Yield between pieces, so that a fast client does not occupy the worker thread for a whole page.
    let pieces = stream::iter(pieces).then(async |piece| {
        tokio::task::consume_budget().await;
        piece
    });
    reply::encoded(Body::from_stream(pieces))
}

impl UnsentPage {
    fn new(
        messages: Vec<(QueueMessageAnswer<'_>, Option<Delivered>)>,
        next: Option<String>,
    ) -> Result<Self, HttpError> {
        let mut parts = VecDeque::new();
        let mut json = BEGIN.to_vec();
        for (index, (message, record)) in messages.into_iter().enumerate() {
            json.extend((index > 0).then_some(b','));
            json.extend(to_json(&message)?);
            if let Some(record) = record {
                json.pop();
                json.extend(b",\"record\":");
                let before = std::mem::replace(&mut json, b"}".to_vec());
                parts.extend([Part::Json(before), Part::Record(record)]);
            }
        }
        let messages = Vec::new();
        let empty = to_json(&QueueMessagesAnswer { messages, next })?;
        json.extend(empty.iter().skip(BEGIN.len()));
        parts.push_back(Part::Json(json));
        let current = None;
        Ok(Self { parts, current })
    }

    fn next_piece(&mut self) -> Option<Bytes> {
        let mut piece = Vec::new();
        while piece.len() < PIECE_BYTES
            && let Some((text, from)) = self.current.take().or_else(|| self.next_part())
        {
            let rest = text.write(from, &mut piece, PIECE_BYTES);
            self.current = rest.map(|from| (text, from));
        }
        (!piece.is_empty()).then(|| piece.into())
    }

    fn next_part(&mut self) -> Option<(RecordText, TextPosition)> {
        let text = match self.parts.pop_front()? {
            Part::Json(json) => RecordText::of_bytes(json.into()),
            Part::Record(record) => RecordText::new(&record, &mut None),
        };
        Some((text, TextPosition::default()))
    }
}

impl Part {
    fn bytes(&self) -> usize {
        match self {
            Self::Json(json) => json.len(),
            Self::Record(it) => it.record.size(),
        }
    }
}
