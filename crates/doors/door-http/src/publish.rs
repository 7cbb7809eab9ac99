//! The publish routes: one message as JSON, one as raw bytes, or many as NDJSON.

mod bulk;
mod idempotency_key;
mod lines;
#[cfg(test)]
mod tests;

pub(crate) use lines::parse_line;
#[cfg(feature = "testing")]
pub(crate) use lines::{Chunk, LineBuffer};

use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::Response;
use broker::{Acks, Publish, set_id};
use http_api::{BulkReceipt, PublishRequest};
use listener_http::BodyReader;
use memory::Hold;
use model::{ErrorCode, PartitionIndex, Record, TopicName};
use serde::Deserialize;

use self::idempotency_key::IdempotencyKey;
use crate::convert::{receipt, request_record};
use crate::door::Door;
use crate::error::HttpError;
use crate::input::{Json, Query, Topic, coding, media_type, topic_name};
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
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(inline, with = "String"))]
#[cfg_attr(test, schemars(transform = http_api::schema::acks))]
pub(crate) struct AcksName(Acks);

impl TryFrom<String> for AcksName {
    type Error = &'static str;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        name.parse().map(Self)
    }
}

impl From<AcksName> for Acks {
    fn from(AcksName(acks): AcksName) -> Self {
        acks
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct PublishQuery {
    #[serde(default)]
    acks: AcksName,
}

/// `POST /publish`: publishes one JSON message, and responds with a receipt once it is acknowledged.
pub(crate) async fn publish(
    door: Door,
    Query(query): Query<PublishQuery>,
    IdempotencyKey(id): IdempotencyKey,
    Json(request, memory): Json<PublishRequest>,
) -> Reply {
    let topic = topic_name(&request.topic)?;
    let partition = request.partition.map(PartitionIndex);
    let mut record = request_record(request)?;
    set_id(&mut record, id)?;
    let acks = query.acks.into();
    respond_to_one(&door, topic, partition, record, memory, acks).await
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct RecordsQuery {
    /// The key of a raw message. Not allowed with NDJSON.
    key: Option<String>,
    /// The target partition. For NDJSON, the default for lines that name none.
    partition: Option<u32>,
    #[serde(default)]
    acks: AcksName,
}

/// `POST /topics/{topic}/records`: the body is one message, whatever its type, unless it is NDJSON.
pub(crate) async fn records(
    door: Door,
    Topic(topic): Topic,
    Query(query): Query<RecordsQuery>,
    IdempotencyKey(id): IdempotencyKey,
    request: Request,
) -> Reply {
    let (parts, body) = request.into_parts();
    let coding = coding(&parts.headers)?;
    let is_many = media_type(&parts.headers).is_some_and(|media| NDJSON.contains(&media.as_str()));
    drop(parts);
    let partition = query.partition.map(PartitionIndex);
    let acks = query.acks.into();
    if is_many {
        if query.key.is_some() {
            let message = "NDJSON lines carry their own keys: leave out 'key'";
            return Err(HttpError::new(ErrorCode::InvalidQuery, message));
        }
        if id.is_some() {
            let message =
                "Idempotency-Key names one message: give each NDJSON line an 'id' instead";
            return Err(HttpError::new(ErrorCode::InvalidRequest, message));
        }
        let reader = BodyReader::pieces(body, coding, door.budget()).await?;
        return Box::pin(bulk::publish_lines(&door, topic, partition, acks, reader)).await;
    }
    let limit = door.limits().body_bytes_max;
    let (value, memory) = BodyReader::whole(body, coding, door.budget(), limit).await?;
    let mut record = Record {
        key: query.key.map(Into::into),
        value: Some(value),
        ..Record::default()
    };
    set_id(&mut record, id)?;
    respond_to_one(&door, topic, partition, record, memory, acks).await
}

async fn respond_to_one(
    door: &Door,
    topic: TopicName,
    partition: Option<PartitionIndex>,
    record: Record,
    memory: Hold,
    acks: Acks,
) -> Reply {
    let published = publish_one(door, &topic, partition, record, memory, acks);
    match published.await? {
        Some(receipt) => reply::ok(&receipt),
        None => Ok(accepted(&topic, 1)),
    }
}

pub(crate) fn accepted(topic: &TopicName, count: u64) -> Response {
    let accepted = BulkReceipt {
        topic: topic.to_string(),
        count,
        duplicates: None,
        partitions: Vec::new(),
    };
    reply::json(StatusCode::ACCEPTED, &accepted)
}

/// Publishes one record, holding `memory` until it is acknowledged. Returns no receipt for `acks=0`.
pub(crate) async fn publish_one(
    door: &Door,
    topic: &TopicName,
    partition: Option<PartitionIndex>,
    record: Record,
    mut memory: Hold,
    acks: Acks,
) -> Result<Option<http_api::Receipt>, HttpError> {
    door.budget().grow(&mut memory, record.size()).await?;
    let publish = Publish {
        topic: topic.clone(),
        partition,
        records: vec![record],
    };
    let receipts = door.client().publish(publish, acks).await?;
    Ok(receipts.first().map(|first| receipt(topic, first)))
}
