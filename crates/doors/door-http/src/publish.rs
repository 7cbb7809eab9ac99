//! The publish routes: one message as JSON, one as raw bytes, or many as NDJSON.

mod bulk;
pub(crate) mod conditional;
mod each;
mod idempotency_key;
mod kept_headers;
mod lines;
#[cfg(test)]
mod tests;

pub(crate) use lines::parse_line;
#[cfg(feature = "testing")]
pub(crate) use lines::{Chunk, LineBuffer};

use std::time::Duration;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::Response;
use broker::{
    Acks, DelayedMessage, DeliveryTime, KeyVersion, Operation, Publish, Resource, ValueDigest,
    set_id,
};
use door::round::MessageReceipt;
use http_api::{BulkReceipt, DeliverAt, PublishRequest, ScheduleReceipt};
use listener_http::BodyReader;
use memory::Reservation;
use model::{PartitionIndex, Record, TopicName};
use serde::Deserialize;

use self::conditional::{ConditionalPublish, Precondition};
use self::idempotency_key::IdempotencyKey;
use self::kept_headers::{id_in, kept_headers};
use crate::convert::{receipt, request_record};
use crate::door::Door;
use crate::error::HttpError;
use crate::input::{Json, Query, TopicParam, coding, media_type, topic_name};
use crate::reply::{self, Reply};

/// The common content types for NDJSON, which has no standard one. Any other type makes the body one message.
const NDJSON: [&str; 4] = [
    "application/x-ndjson",
    "application/ndjson",
    "application/jsonl",
    "application/x-jsonlines",
];

/// The `acks` parameter: `0`, `1` or `local`, `all`, or `copies=N`.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(try_from = "String")]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline, with = "String"))]
#[cfg_attr(feature = "schema", schemars(transform = http_api::schema::acks))]
pub(crate) struct AcksParam(Acks);

impl TryFrom<String> for AcksParam {
    type Error = &'static str;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        name.parse().map(Self)
    }
}

impl From<AcksParam> for Acks {
    fn from(AcksParam(acks): AcksParam) -> Self {
        acks
    }
}

/// The destination and delivery time that a publisher requests for a message.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PublishTarget {
    pub(crate) partition: Option<PartitionIndex>,
    pub(crate) due: Option<DeliveryTime>,
}

/// The acknowledgement of one message.
#[derive(Debug, serde::Serialize)]
#[serde(untagged)]
pub(crate) enum AnyReceipt {
    Published(http_api::Receipt),
    Scheduled(ScheduleReceipt),
}

impl PublishTarget {
    pub(crate) fn new(
        partition: Option<u32>,
        delay_ms: Option<u64>,
        deliver_at: Option<DeliverAt>,
    ) -> Result<Self, HttpError> {
        if delay_ms.is_some() && deliver_at.is_some() {
            let message = "give 'delay_ms' or 'deliver_at', not both";
            return Err(HttpError::invalid_request(message));
        }
        let after = delay_ms.map(|millis| DeliveryTime::After(Duration::from_millis(millis)));
        Ok(Self {
            partition: partition.map(PartitionIndex),
            due: after.or_else(|| Some(DeliveryTime::At(deliver_at?.timestamp()))),
        })
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PublishQuery {
    #[serde(default)]
    acks: AcksParam,
}

/// `POST /publish`: publishes one JSON message, and responds with a receipt once it is acknowledged.
pub(crate) async fn publish(
    door: Door,
    Query(query): Query<PublishQuery>,
    IdempotencyKey(id): IdempotencyKey,
    precondition: Precondition,
    Json(request, memory): Json<PublishRequest>,
) -> Reply {
    let topic = topic_name(&request.topic)?;
    let placement = PublishTarget::new(request.partition, request.delay_ms, request.deliver_at)?;
    let condition = precondition.or_field(request.if_version.as_deref())?;
    let mut record = request_record(request)?;
    set_id(&mut record, id)?;

    let acks = query.acks.into();
    match condition {
        None => respond_to_one(&door, topic, placement, record, memory, acks).await,
        Some(condition) => {
            let publish = ConditionalPublish::new(topic, placement, condition, acks);
            Box::pin(publish.one(&door, record, memory)).await
        }
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RecordsQuery {
    /// The key of a raw message. Not allowed with NDJSON.
    key: Option<String>,
    /// The target partition. For NDJSON, the default for lines that name none.
    partition: Option<u32>,
    #[serde(default)]
    acks: AcksParam,
    /// Delivers after this delay. For NDJSON, the default for lines that name no time.
    delay_ms: Option<u64>,
    /// Delivers at this time, instead of `delay_ms`: milliseconds since 1970, or an RFC 3339 time.
    deliver_at: Option<DeliverAt>,
    /// The request headers to keep as record headers, separated by commas, besides `content-type`, `traceparent` and
    /// `tracestate`. Credentials are refused. Not allowed with NDJSON.
    keep_headers: Option<String>,
    /// The request header that holds the message id. A repeat of the id succeeds, even with other contents, and is not
    /// stored. Not allowed with NDJSON.
    id_header: Option<String>,
    /// Publishes only if the key's newest message has this `version`, or with `absent` or `present` only if the key has no
    /// value or has one. Otherwise the status is 412. NDJSON lines must all have one key, and all or none are stored.
    if_version: Option<String>,
    /// With NDJSON: true to publish up to 1,000 lines independently. The response has a receipt or an error for each.
    each: Option<bool>,
}

impl RecordsQuery {
    fn check_for_lines(&self) -> Result<(), HttpError> {
        let why = if self.key.is_some() {
            "NDJSON lines carry their own keys: leave out 'key'"
        } else if self.keep_headers.is_some() || self.id_header.is_some() {
            "NDJSON lines carry their own headers and ids: leave out 'keep_headers' and 'id_header'"
        } else {
            return Ok(());
        };
        Err(HttpError::invalid_query(why))
    }
}

/// `POST /topics/{topic}/records`: the body is one message, whatever its type, unless it is NDJSON.
pub(crate) async fn records(
    door: Door,
    TopicParam(topic): TopicParam,
    Query(query): Query<RecordsQuery>,
    id: IdempotencyKey,
    precondition: Precondition,
    request: Request,
) -> Reply {
    let condition = precondition.or_field(query.if_version.as_deref())?;
    let (parts, body) = request.into_parts();
    let coding = coding(&parts.headers)?;
    let is_many = media_type(&parts.headers).is_some_and(|media| NDJSON.contains(&media.as_str()));

    let mut headers = if is_many {
        Vec::new()
    } else {
        kept_headers(&parts.headers, query.keep_headers.as_deref())?
    };
    let id_header = query.id_header.as_deref().filter(|_| !is_many);
    let named_id = id_header.map(|it| id_in(&parts.headers, it)).transpose()?;
    let (named_id, id_source) = named_id.unzip();
    headers.extend(id_source);
    drop(parts);

    let placement = PublishTarget::new(query.partition, query.delay_ms, query.deliver_at)?;
    let acks = query.acks.into();
    let limit = door.limits().body_bytes_max;
    if is_many {
        query.check_for_lines()?;
        let id = id.into_prefix()?;
        if query.each == Some(true) {
            if condition.is_some() || id.is_some() || acks == Acks::None {
                let why = "'each' excludes a condition, an Idempotency-Key and 'acks=0'";
                return Err(HttpError::invalid_query(why));
            }
            let (lines, memory) = BodyReader::whole(body, coding, door.budget(), limit).await?;
            let publish = each::publish_each(&door, topic, placement, acks, lines, memory);
            return Box::pin(publish).await;
        }
        if let Some(condition) = condition {
            let (lines, memory) = BodyReader::whole(body, coding, door.budget(), limit).await?;
            let publish = ConditionalPublish::new(topic, placement, condition, acks);
            return Box::pin(publish.lines(&door, id, lines, memory)).await;
        }
        let reader = BodyReader::pieces(body, coding, door.budget()).await?;
        let publish = bulk::publish_lines(&door, topic, placement, acks, id, reader);
        return Box::pin(publish).await;
    }

    let (value, memory) = BodyReader::whole(body, coding, door.budget(), limit).await?;
    let mut record = Record {
        key: query.key.map(Into::into),
        value: Some(value),
        headers,
        timestamp: None,
    };
    set_id(&mut record, named_id.or(id.0))?;
    match condition {
        None => respond_to_one(&door, topic, placement, record, memory, acks).await,
        Some(condition) => {
            let publish = ConditionalPublish::new(topic, placement, condition, acks);
            Box::pin(publish.one(&door, record, memory)).await
        }
    }
}

/// `HEAD /topics/{topic}/records`: some senders of webhooks check a URL in this way before they accept it.
pub(crate) async fn probe(door: Door, TopicParam(topic): TopicParam) -> Reply {
    (door.client()).check(Operation::Write, Resource::Topic(&topic))?;
    Ok(Response::default())
}

async fn respond_to_one(
    door: &Door,
    topic: TopicName,
    placement: PublishTarget,
    record: Record,
    memory: Reservation,
    acks: Acks,
) -> Reply {
    let published = publish_one(door, &topic, placement, record, memory, acks);
    match published.await? {
        Some(receipt) => reply::ok(&receipt),
        None => Ok(accepted(&topic, 1)),
    }
}

pub(crate) fn accepted(topic: &TopicName, count: u64) -> Response {
    let receipt = BulkReceipt {
        topic: topic.to_string(),
        count,
        duplicates: None,
        scheduled: None,
        partitions: Vec::new(),
        version: None,
    };
    reply::json(StatusCode::ACCEPTED, &receipt)
}

/// Publishes one record, holding `memory` until it is acknowledged. Returns no receipt with `acks=0`, unless the record
/// is scheduled for later delivery.
async fn publish_one(
    door: &Door,
    topic: &TopicName,
    placement: PublishTarget,
    record: Record,
    mut memory: Reservation,
    acks: Acks,
) -> Result<Option<AnyReceipt>, HttpError> {
    door.budget().grow(&mut memory, record.size()).await?;
    let PublishTarget { partition, due } = placement;
    if let Some(due) = due {
        let message = DelayedMessage {
            due,
            partition,
            record,
        };
        let first = door
            .client()
            .schedule(topic, vec![message], acks)
            .await?
            .pop();
        return Ok(first.map(|it| MessageReceipt::Scheduled(topic.clone(), it).into()));
    }

    let digest = ValueDigest::of(&record);
    let publish = Publish {
        topic: topic.clone(),
        partition,
        records: vec![record],
    };
    let receipts = door.client().publish(publish, acks).await?;
    Ok(receipts
        .first()
        .map(|first| published(topic, first, digest.map(|it| first.version(it)))))
}

fn published(
    topic: &TopicName,
    stored: &broker::Receipt,
    version: Option<KeyVersion>,
) -> AnyReceipt {
    AnyReceipt::Published(http_api::Receipt {
        version: version.map(|it| it.to_string()),
        ..receipt(topic, stored)
    })
}

impl From<MessageReceipt> for AnyReceipt {
    fn from(any: MessageReceipt) -> Self {
        match any {
            MessageReceipt::Published(topic, it, version) => published(&topic, &it, version),
            MessageReceipt::Scheduled(topic, it) => Self::Scheduled(ScheduleReceipt {
                topic: topic.to_string(),
                id: it.id,
                deliver_at: it.deliver_at.as_millis(),
                copies: it.copies,
                duplicate: it.duplicate,
            }),
        }
    }
}
