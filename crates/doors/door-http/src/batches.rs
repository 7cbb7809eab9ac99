//! Raw batches of idempotent producers: what was sent twice is there once.
//!
//! A publisher asks once for an identity, numbers its records in each partition from 0, and sends
//! the same bytes again for as long as it has no answer. The node recognises what it took before and
//! answers with the place of the original, also after a crash.

use axum::extract::Request;
use broker::{PublishError, check_records};
use http_api::ProducerAnswer;
use listener_http::BodyReader;
use model::limits::BATCH_BYTES_MAX;
use model::{ErrorCode, PartitionIndex, TopicId};
use serde::Deserialize;
use wire::{Batch, Compression};

use crate::convert::{batch_receipt, producer_topic};
use crate::door::Door;
use crate::error::HttpError;
use crate::input::{Query, Topic, coding, media_type, topic_name};
use crate::publish::{AcksName, taken};
use crate::reply::{self, Reply};

/// The type of a body that is a batch.
const OCTETS: &str = "application/octet-stream";

/// The parameters of a new producer.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ProducerQuery {
    topic: Option<String>,
}

/// `POST /producers`: a new identity. With `topic` also what a publisher to that
/// topic must know; the topic is created as by a first publish.
pub(crate) async fn producers(door: Door, Query(query): Query<ProducerQuery>) -> Reply {
    let (grant, topic) = match query.topic {
        Some(name) => {
            let new = door.client().new_producer_for(&topic_name(&name)?).await?;
            (new.grant, Some(producer_topic(&new.topic, new.is_new)))
        }
        None => (door.client().new_producer().await?, None),
    };
    reply::ok(&ProducerAnswer {
        producer_id: grant.id.0,
        epoch: grant.epoch.0,
        topic,
    })
}

/// The parameters of a batch.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct BatchQuery {
    partition: u32,
    topic_id: Option<String>,
    #[serde(default)]
    acks: AcksName,
}

/// `POST /topics/{topic}/batches`: the body is one Kafka RecordBatch v2, answered with a receipt
/// once it is on disk.
pub(crate) async fn append(
    door: Door,
    Topic(topic): Topic,
    Query(query): Query<BatchQuery>,
    request: Request,
) -> Reply {
    let (parts, body) = request.into_parts();
    let coding = coding(&parts.headers)?;
    if media_type(&parts.headers).is_some_and(|media| media != OCTETS) {
        let message = "a batch is bytes: send 'content-type: application/octet-stream'";
        return Err(HttpError::new(ErrorCode::UnsupportedMediaType, message));
    }
    drop(parts);
    let id = query.topic_id.as_deref().map(topic_id).transpose()?;
    let limit = door.limits().body_bytes_max.min(BATCH_BYTES_MAX);
    let (bytes, _memory) = BodyReader::whole(body, coding, door.budget(), limit).await?;
    let batch = Batch::parse_of_client(bytes, door.client().now());
    let batch = checked(&door, batch.map_err(PublishError::from)?).await?;
    let records = batch.header().record_count;
    let partition = PartitionIndex(query.partition);
    let acks = query.acks.into();
    let appended = door.client().append(&topic, id, partition, batch, acks);
    match appended.await? {
        Some(receipt) => reply::ok(&batch_receipt(&topic, &receipt, records)),
        None => Ok(taken(&topic, records.into())),
    }
}

/// The batch, once its records are known to be readable.
async fn checked(door: &Door, batch: Batch) -> Result<Batch, HttpError> {
    if batch.header().compression == Compression::None {
        check_records(&batch)?;
        return Ok(batch);
    }
    let check = move || check_records(&batch).map(|()| batch);
    let checked = door.budget().decompress(check).await;
    let checked = checked.map_err(|error| {
        tracing::error!(%error, "a batch could not be checked");
        HttpError::new(ErrorCode::InternalError, "the batch could not be checked")
    })?;
    Ok(checked?)
}

fn topic_id(text: &str) -> Result<TopicId, HttpError> {
    text.parse().map_err(|error: model::TopicIdError| {
        HttpError::new(ErrorCode::InvalidQuery, format!("query: topic_id: {error}"))
    })
}
