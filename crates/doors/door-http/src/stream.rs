//! `/topics/{topic}/stream`: server-sent events, one per record.
//!
//! The `id` of an event is a cursor: a browser gives it back as `Last-Event-ID`, others as `cursor`.
//! A stream begins with an id of its own, so that a client cut off before the first record does not
//! miss what is published meanwhile.

use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use broker::GroupError;
use bytes::Bytes;
use door::{Item, Subscription};
use futures_util::stream;
use http_api::{SocketFrame, record_answer};
use listener::PIECE_BYTES;
use listener_http::Connection;
use model::ErrorCode;
use serde::Serialize;

use crate::convert::{gap_answer, unavailable};
use crate::door::Door;
use crate::error::HttpError;
use crate::event_source::EVENTS;
use crate::follow::{FollowQuery, follow};
use crate::input::{Params, Reader, Topic};
use crate::paced::{Lost, Paced, Turn};
use crate::record_text::WHOLE_BYTES_MAX;
use crate::reply::{self, Reply};

/// How long a browser waits before it connects again.
const RETRY_MS: u32 = 1000;
const END_OF_EVENT: &[u8] = b"\n\n";

/// Streams a topic from `Last-Event-ID`, `cursor` or `from`, or else from the latest record on.
pub(crate) async fn stream(
    door: Door,
    Topic(topic): Topic,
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
    drop(headers);
    let mut response = if reader.is_head() {
        door.client().check_readable(&topic).await?;
        reply::head(EVENTS)
    } else {
        reader.check_kept(&door, &topic)?;
        let subscription = follow(&door, topic, query).await?;
        let client = Client {
            door,
            connection: reader.connection,
            turn: Turn::default(),
        };
        let begin = Step::Begin(client, subscription);
        let body = Body::from_stream(Box::pin(stream::unfold(begin, step)));
        reply::plain(StatusCode::OK, EVENTS, body)
    };
    // Proxies that would hold the stream back to fill a buffer.
    response
        .headers_mut()
        .insert("x-accel-buffering", HeaderValue::from_static("no"));
    Ok(response)
}

/// Where a stream stands.
enum Step {
    Begin(Client, Subscription),
    Follow(Client, Subscription),
    /// The client has yet to take a large record.
    Tell(Box<Paced>, Client, Subscription),
    End,
}

/// Who follows, and by which door.
struct Client {
    door: Door,
    connection: Arc<Connection>,
    turn: Turn,
}

impl Client {
    /// Waits for something to tell; false when it is time for a sign of life. One that has closed its side gets one at once,
    /// which tells whether it is there.
    async fn wait(&self, subscription: &mut Subscription) -> Result<bool, GroupError> {
        tokio::select! {
            biased;
            filled = subscription.fill(self.door.options().heartbeat) => filled,
            () = self.connection.half_closed() => Ok(false),
        }
    }
}

/// The next block of events. Streams end when the door closes and after an error.
async fn step(mut step: Step) -> Option<(Result<Bytes, Lost>, Step)> {
    loop {
        let (block, next) = match step {
            Step::Begin(client, subscription) => {
                let head = format!("retry: {RETRY_MS}\nid: {}\n\n", subscription.cursor());
                (Bytes::from(head), Step::Follow(client, subscription))
            }
            Step::Follow(mut client, mut subscription) => {
                let wait = client.wait(&mut subscription);
                match client.door.unless_closing(wait).await {
                    Err(_) => return None,
                    Ok(Err(error)) => {
                        let mut block = Vec::new();
                        event(
                            &mut block,
                            "error",
                            None,
                            &HttpError::from(error).into_body(),
                        );
                        (Bytes::from(block), Step::End)
                    }
                    Ok(Ok(true)) => match next_events(&client.door, &mut subscription) {
                        Events::Small(text) => (
                            client.turn.give(text).await,
                            Step::Follow(client, subscription),
                        ),
                        Events::Large(paced) => {
                            step = Step::Tell(paced, client, subscription);
                            continue;
                        }
                    },
                    Ok(Ok(false)) => {
                        // The topic may have become another one, from which the client is to continue.
                        let id = subscription.cheap_cursor().map(|id| format!("id: {id}\n"));
                        let block = format!(": heartbeat\n{}\n", id.unwrap_or_default());
                        (Bytes::from(block), Step::Follow(client, subscription))
                    }
                }
            }
            Step::Tell(mut paced, client, subscription) => match paced.next().await {
                Some(Ok(block)) => (block, Step::Tell(paced, client, subscription)),
                Some(Err(lost)) => return Some((Err(lost), Step::End)),
                None => {
                    step = Step::Follow(client, subscription);
                    continue;
                }
            },
            Step::End => return None,
        };
        return Some((Ok(block), next));
    }
}

/// Consecutive events.
enum Events {
    Small(Vec<u8>),
    /// The last one is a large record.
    Large(Box<Paced>),
}

/// About one piece of events. The rest stays with the follower, where it is counted and can be forgotten.
fn next_events(door: &Door, subscription: &mut Subscription) -> Events {
    let mut text = Vec::new();
    while text.len() < PIECE_BYTES
        && let Some((item, id)) = subscription.pop_with_cursor()
    {
        match item {
            Item::Record(record) if record.record.size() > WHOLE_BYTES_MAX => {
                begin_event(&mut text, "", id.as_deref());
                let paced = Paced::followed(door, subscription, text, record);
                return Events::Large(Box::new(paced.with_end(END_OF_EVENT.to_vec())));
            }
            Item::Record(record) => event(&mut text, "", id.as_deref(), &record_answer(&record)),
            Item::Gap(gap) => event(&mut text, "gap", id.as_deref(), &gap_answer(&gap)),
            Item::Unavailable(away) => {
                let unavailable = unavailable(&away);
                let frame = SocketFrame::Unavailable { unavailable };
                event(&mut text, "unavailable", id.as_deref(), &frame);
            }
        }
    }
    Events::Small(text)
}

/// Writes one event.
fn event(to: &mut Vec<u8>, name: &str, id: Option<&str>, data: &impl Serialize) {
    begin_event(to, name, id);
    if let Err(error) = serde_json::to_writer(&mut *to, data) {
        tracing::error!(%error, "an event cannot be written as JSON");
    }
    to.extend_from_slice(END_OF_EVENT);
}

/// Writes an event up to its data. JSON as written here has no line ends, so one `data` line holds it.
fn begin_event(to: &mut Vec<u8>, name: &str, id: Option<&str>) {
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

fn last_event_id(headers: &HeaderMap) -> Result<Option<String>, HttpError> {
    match headers.get("last-event-id").map(HeaderValue::to_str) {
        None | Some(Ok("")) => Ok(None),
        Some(Ok(id)) => Ok(Some(id.to_owned())),
        Some(Err(_)) => Err(HttpError::new(
            ErrorCode::InvalidCursor,
            "Last-Event-ID is not a cursor",
        )),
    }
}
