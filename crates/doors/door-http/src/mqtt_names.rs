//! `/mqtt/publish` and `/mqtt/stream`: publishing to MQTT topic names and subscribing to MQTT topic filters, for
//! clients that speak only HTTP.

use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use broker::{MqttEvent, MqttFilterStream, MqttPublish, MqttQos, MqttRecord};
use bytes::Bytes;
use futures_util::FutureExt as _;
use http_api::{MqttPublishRequest, MqttPublishedAnswer, MqttStreamRequest};
use listener::{LimitError, PIECE_BYTES};
use listener_http::Connection;
use model::{ErrorCode, Header, Record};
use system::panics::contain;
use tokio::sync::mpsc;
use tokio::time::sleep;
use wire::mqtt::{Filter, check_name};

use crate::convert::{decode, headers};
use crate::door::Door;
use crate::error::HttpError;
use crate::event_source::EVENTS;
use crate::input::{Json, NoQuery, Reader};
use crate::publish::conditional::NoPrecondition;
use crate::record_text::{RecordText, TextPosition};
use crate::reply::{self, Reply};
use crate::stream::{begin_event, event, last_event_id};

/// Moves events from an MQTT session to an HTTP response. It runs as a separate task, because the session must keep running
/// while the client is not reading.
struct MqttEventForwarder {
    door: Door,
    connection: Arc<Connection>,
    follower: MqttFilterStream,
    pieces: mpsc::Sender<Bytes>,
    piece: Vec<u8>,
}

/// The reason for ending a stream. `None` if no error event can be sent to the client.
type EndReason = Option<HttpError>;

pub(crate) async fn publish(
    door: Door,
    _: NoQuery,
    _: NoPrecondition,
    Json(request, mut memory): Json<MqttPublishRequest>,
) -> Reply {
    check_name(&request.name).map_err(HttpError::invalid_request)?;
    let qos = match request.qos {
        Some(0) => MqttQos::AtMostOnce,
        Some(1) | None => MqttQos::AtLeastOnce,
        Some(2) => MqttQos::ExactlyOnce,
        Some(_) => return Err(HttpError::invalid_request("'qos' is 0, 1 or 2")),
    };

    let template = Record {
        key: Some(request.name.clone().into()),
        headers: headers(request.headers)?,
        ..Record::default()
    };

    // Each record gets its own copy of the name and the headers, so the records can be far larger than the body.
    let repeated = template.size() + template.headers.len() * size_of::<Header>();
    let lengths = request.messages.iter().map(|it| repeated + it.len());
    let bytes: usize = lengths.sum();
    if bytes > door.limits().body_bytes_max {
        let why =
            "these messages are too large for one request, with their name and headers; send fewer";
        return Err(HttpError::new(ErrorCode::BodyTooLarge, why));
    }
    door.budget().grow(&mut memory, bytes).await?;

    let mut payloads = Vec::new();
    for text in request.messages {
        payloads.push(decode("a message", text.into(), request.message_encoding)?);
    }

    let answer = MqttPublishedAnswer {
        name: request.name,
        published: payloads.len() as u64,
    };
    let publish = MqttPublish {
        template,
        payloads,
        qos,
        retain: request.retain,
        id: request.id,
    };
    door.client().publish_mqtt(publish).await?;
    reply::ok(&answer)
}

pub(crate) async fn stream(
    door: Door,
    _: NoQuery,
    reader: Reader,
    headers: HeaderMap,
    Json(request, _memory): Json<MqttStreamRequest>,
) -> Reply {
    if request.filters.is_empty() {
        return Err(HttpError::invalid_request("'filters' needs an MQTT filter"));
    }
    let filters = request
        .filters
        .iter()
        .map(|it| it.parse::<Filter>())
        .collect::<Result<_, _>>()
        .map_err(HttpError::invalid_request)?;
    let cursor = last_event_id(&headers)?.or(request.cursor);

    let slot = door.reader_slot()?;
    let follower = door
        .client()
        .follow_mqtt(filters, !request.skip_retained, cursor)
        .await?;

    let (pieces, mut receiver) = mpsc::channel(1);
    let pump = MqttEventForwarder {
        door,
        connection: reader.connection,
        follower,
        pieces,
        piece: Vec::new(),
    };
    tasks::spawn(contain(async move {
        pump.run().await;
        drop(slot);
    }));

    let pieces = futures_util::stream::poll_fn(move |cx| {
        receiver.poll_recv(cx).map(|it| it.map(Ok::<_, Infallible>))
    });
    let mut response = reply::plain(StatusCode::OK, EVENTS, Body::from_stream(pieces));
    // Disable response buffering in nginx and similar proxies.
    let unbuffered = HeaderValue::from_static("no");
    response
        .headers_mut()
        .insert("x-accel-buffering", unbuffered);
    Ok(response)
}

impl MqttEventForwarder {
    async fn run(mut self) {
        let door = self.door.clone();
        let ended = door.unless_closing(self.forward()).await;
        self.follower.close().await;
        if let Ok(Err(Some(error))) = ended {
            event(&mut self.piece, "error", None, &error.into_body());
            let _ = door
                .unless_closing(self.pieces.send(self.piece.into()))
                .await;
        }
    }

    async fn forward(&mut self) -> Result<Infallible, EndReason> {
        self.send(MqttEvent::Idle).await?;
        loop {
            let ready = poll_fn(|cx| self.follower.poll_event(cx)).now_or_never();
            let next = match ready {
                Some(next) => next,
                None if !self.piece.is_empty() => {
                    self.flush().await?;
                    continue;
                }
                None => tokio::select! {
                    biased;
                    next = poll_fn(|cx| self.follower.poll_event(cx)) => next,
                    () = self.pieces.closed() => return Err(None),
                    // Trigger a write, which reveals whether a half-closed client has disconnected.
                    () = self.connection.half_closed() => Ok(MqttEvent::Idle),
                    () = sleep(self.door.options().heartbeat) => Ok(MqttEvent::Idle),
                },
            };
            self.send(next.map_err(|it| Some(it.into()))?).await?;
        }
    }

    async fn send(&mut self, event: MqttEvent) -> Result<(), EndReason> {
        let id = self.follower.cursor(&event);
        match event {
            MqttEvent::Message(record) => {
                begin_event(&mut self.piece, "", id.as_deref());
                self.write(&record).await?;
            }
            MqttEvent::Live => {
                begin_event(&mut self.piece, "live", id.as_deref());
                self.piece.extend_from_slice(b"{}\n\n");
            }
            MqttEvent::Idle => {
                let id = id.map(|id| format!("id: {id}\n"));
                let block = format!(": heartbeat\n{}\n", id.unwrap_or_default());
                self.piece.extend_from_slice(block.as_bytes());
            }
        }
        Ok(())
    }

    /// Encodes a record at the client's pace.
    async fn write(&mut self, record: &MqttRecord) -> Result<(), EndReason> {
        let mut text = RecordText::new(&record.delivered, &mut None);
        if let Some(topic) = &record.topic {
            text = text.with_topic(topic);
        }
        let mut from = TextPosition::default();
        while let Some(rest) = text.write(from, &mut self.piece, PIECE_BYTES) {
            // An error event cannot be sent in the middle of a record, so the stream ends without one.
            self.flush().await.map_err(|_| None)?;
            from = rest;
        }
        self.piece.extend_from_slice(b"\n\n");
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), EndReason> {
        loop {
            let failure = poll_fn(|cx| match self.follower.drive(cx) {
                Ok(()) => Poll::Pending,
                Err(error) => Poll::Ready(error),
            });
            tokio::select! {
                biased;
                room = self.pieces.reserve() => {
                    room.map_err(|_| None)?.send(std::mem::take(&mut self.piece).into());
                    return Ok(());
                }
                error = failure => return Err(Some(error.into())),
                () = sleep(self.door.limits().slow_timeout) => {}
            }
            if self.follower.is_memory_short() {
                return Err(Some(LimitError::TooSlow.into()));
            }
        }
    }
}
