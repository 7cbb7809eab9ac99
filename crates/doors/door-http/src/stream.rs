//! `/topics/{topic}/stream`: server-sent events, one per record.
//!
//! An event's `id` is a cursor. To resume, browsers send it in `Last-Event-ID`, and other clients in `cursor`. A stream
//! starts with an event that has only an `id`, so that a client that disconnects before the first record misses
//! nothing.

use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use broker::{GroupError, TopicSelection};
use bytes::Bytes;
use door::{Delivery, Encoding, Subscription};
use futures_util::stream;
use listener::PIECE_BYTES;
use listener_http::Connection;
use model::{ErrorCode, TopicName};
use serde::Serialize;

use crate::convert::{popped_gap, popped_record, unavailable_frame};
use crate::cors::is_browser;
use crate::door::Door;
use crate::error::HttpError;
use crate::event_source::{EVENTS, accepts_only_events};
use crate::follow::{FollowQuery, follow};
use crate::input::{Params, Reader, TopicsParam};
use crate::paced::{PacedResponse, RecordsLostError};
use crate::poll::{START_HINT, multi_topic};
use crate::record_text::WHOLE_BYTES_MAX;
use crate::reply::{self, Reply};

const RETRY_MS: u32 = 1000;
const END_OF_EVENT: &[u8] = b"\n\n";

static ENCODING: Encoding = Encoding {
    has_cursors: true,
    write: |to, item, id| write_item(to, None, item, id.as_deref()),
};

/// Streams topics from `Last-Event-ID`, `cursor` or `from`, or by default from their ends.
pub(crate) async fn stream(
    door: Door,
    TopicsParam(topics): TopicsParam,
    reader: Reader,
    headers: HeaderMap,
    Params(mut query): Params<FollowQuery>,
) -> Reply {
    if let Some(id) = last_event_id(&headers)? {
        query = FollowQuery {
            cursor: Some(id),
            from: None,
            ..query
        };
    }
    let is_event_source = accepts_only_events(&headers) && is_browser(&headers);
    drop(headers);

    let mut response = if reader.is_head() {
        match &topics {
            TopicSelection::One(topic) => {
                door.client().check_readable(topic).await?;
                reply::head(EVENTS)
            }
            TopicSelection::Several(topics) => multi_topic::head(&door, topics, EVENTS).await?,
        }
    } else {
        match &topics {
            TopicSelection::One(topic) => reader.check_stored_locally(&door, topic)?,
            TopicSelection::Several(topics) => reader.check_named_stored_locally(&door, topics)?,
        }

        let starts_at_end = query.cursor.is_none() && query.from.is_none();
        let subscription = follow(&door, topics, query).await?;
        let client = StreamClient {
            door,
            connection: reader.connection,
            is_event_source,
            starts_at_end,
        };
        let begin = StreamState::Begin(client, subscription);
        let body = Body::from_stream(Box::pin(stream::unfold(begin, step)));
        reply::plain(StatusCode::OK, EVENTS, body)
    };

    // Disable response buffering in nginx and similar proxies.
    response
        .headers_mut()
        .insert("x-accel-buffering", HeaderValue::from_static("no"));
    Ok(response)
}

enum StreamState {
    Begin(StreamClient, Subscription),
    Follow(StreamClient, Subscription),
    /// A large record is being sent in chunks.
    SendLarge(Box<PacedResponse>, StreamClient, Subscription),
    End,
}

struct StreamClient {
    door: Door,
    connection: Arc<Connection>,
    /// True for a browser's `EventSource`. It passes an id to its script only as part of an event, so its stream begins
    /// with an empty `unavailable` event.
    is_event_source: bool,
    /// True if the request names no start. The stream then says so in a comment, for a person who reads it with curl.
    starts_at_end: bool,
}

impl StreamClient {
    /// Waits for items. Returns false when a heartbeat is due. A half-closed client gets a heartbeat at once, which
    /// reveals whether it has disconnected.
    async fn wait(&self, subscription: &mut Subscription) -> Result<bool, GroupError> {
        tokio::select! {
            biased;
            filled = subscription.fill(self.door.options().heartbeat) => filled,
            () = self.connection.half_closed() => Ok(false),
        }
    }
}

/// Returns the next block of events. The stream ends at shutdown and after an error.
async fn step(mut step: StreamState) -> Option<(Result<Bytes, RecordsLostError>, StreamState)> {
    loop {
        let (block, next) = match step {
            StreamState::Begin(client, subscription) => {
                let mut head = format!("retry: {RETRY_MS}\nid: {}\n", subscription.cursor_text());
                if client.starts_at_end {
                    head.extend([": ", START_HINT, "\n"]);
                }
                head.push('\n');

                let mut head = head.into_bytes();
                if client.is_event_source {
                    event(&mut head, "unavailable", None, &unavailable_frame(&[]));
                }
                (Bytes::from(head), StreamState::Follow(client, subscription))
            }
            StreamState::Follow(client, mut subscription) => {
                let wait = client.wait(&mut subscription);
                match client.door.unless_closing(wait).await {
                    Err(_) => return None,
                    Ok(Err(error)) => {
                        let mut block = Vec::new();
                        let error = HttpError::from(error).into_body();
                        event(&mut block, "error", None, &error);
                        (Bytes::from(block), StreamState::End)
                    }
                    Ok(Ok(true)) => match next_events(&client.door, &mut subscription) {
                        Events::Small(text) => (text, StreamState::Follow(client, subscription)),
                        Events::Large(paced) => {
                            step = StreamState::SendLarge(paced, client, subscription);
                            continue;
                        }
                    },
                    Ok(Ok(false)) => {
                        // Send the cursor with the heartbeat, so that if the topic was recreated, the client resumes in
                        // the new topic.
                        let id = if subscription.is_filtered() {
                            Some(subscription.cursor_text())
                        } else {
                            subscription.cheap_cursor()
                        };
                        let id = id.map(|id| format!("id: {id}\n"));
                        let block = format!(": heartbeat\n{}\n", id.unwrap_or_default());
                        (
                            Bytes::from(block),
                            StreamState::Follow(client, subscription),
                        )
                    }
                }
            }
            StreamState::SendLarge(mut paced, client, subscription) => match paced.next().await {
                Some(Ok(block)) => (block, StreamState::SendLarge(paced, client, subscription)),
                Some(Err(lost)) => return Some((Err(lost), StreamState::End)),
                None => {
                    step = StreamState::Follow(client, subscription);
                    continue;
                }
            },
            StreamState::End => return None,
        };

        return Some((Ok(block), next));
    }
}

enum Events {
    Small(Bytes),
    /// Any number of small events, followed by one large record that is sent in chunks.
    Large(Box<PacedResponse>),
}

/// Serializes about one chunk of events. The rest stay in the subscription, where they can be evicted.
fn next_events(door: &Door, subscription: &mut Subscription) -> Events {
    if let Some(events) = subscription.pop_encoded(&ENCODING, PIECE_BYTES) {
        return Events::Small(events);
    }
    let mut text = Vec::new();
    while text.len() < PIECE_BYTES
        && let Some((item, id)) = subscription.pop_with_cursor()
    {
        match item {
            Delivery::Record(record) if record.record.size() > WHOLE_BYTES_MAX => {
                begin_event(&mut text, "", id.as_deref());
                let Some(paced) = PacedResponse::followed(door, subscription, text, record) else {
                    return Events::Small(Bytes::new());
                };
                return Events::Large(Box::new(paced.with_end(END_OF_EVENT.to_vec())));
            }
            item => write_item(&mut text, subscription.label(), &item, id.as_deref()),
        }
    }
    // Chunks that wait for a slow client are not counted against the budget, so drop their spare capacity.
    Events::Small(text.into_boxed_slice().into())
}

fn write_item(to: &mut Vec<u8>, topic: Option<&TopicName>, item: &Delivery, id: Option<&str>) {
    match item {
        Delivery::Record(record) => event(to, "", id, &popped_record(topic, record)),
        Delivery::Gap(gap) => event(to, "gap", id, &popped_gap(topic, gap)),
        Delivery::Unavailable(away) => event(to, "unavailable", id, &unavailable_frame(away)),
    }
}

pub(crate) fn event(to: &mut Vec<u8>, name: &str, id: Option<&str>, data: &impl Serialize) {
    begin_event(to, name, id);
    if let Err(error) = serde_json::to_writer(&mut *to, data) {
        tracing::error!(%error, "an event cannot be written as JSON");
    }
    to.extend_from_slice(END_OF_EVENT);
}

/// Writes an event's fields up to `data: `. Compact JSON has no newlines, so one `data` line suffices.
pub(crate) fn begin_event(to: &mut Vec<u8>, name: &str, id: Option<&str>) {
    for (field, value) in [
        ("id: ", id),
        ("event: ", Some(name).filter(|it| !it.is_empty())),
    ] {
        if let Some(value) = value {
            to.extend_from_slice(field.as_bytes());
            to.extend_from_slice(value.as_bytes());
            to.push(b'\n');
        }
    }
    to.extend_from_slice(b"data: ");
}

pub(crate) fn last_event_id(headers: &HeaderMap) -> Result<Option<String>, HttpError> {
    match headers.get("last-event-id").map(HeaderValue::to_str) {
        None | Some(Ok("")) => Ok(None),
        Some(Ok(id)) => Ok(Some(id.to_owned())),
        Some(Err(_)) => Err(HttpError::new(
            ErrorCode::InvalidCursor,
            "Last-Event-ID is not a cursor",
        )),
    }
}
