//! The routes for idempotent producers, which publish raw record batches.
//!
//! A producer requests an id once, numbers its records in each partition from 0, and resends a batch unchanged until it
//! gets a response. The node detects duplicates, even after a crash, and responds with the offset of the original.

use axum::extract::Request;
use broker::{DeadLetterSources, ExpectedTopic, PublishError, check_records};
use http_api::{NO_REDIRECT_HEADER, ProducerAnswer};
use listener_http::BodyReader;
use model::limits::BATCH_BYTES_MAX;
use model::{ErrorCode, PartitionIndex, TopicId};
use serde::Deserialize;
use wire::{Batch, Compression};

use crate::convert::{batch_receipt, producer_topic};
use crate::door::Door;
use crate::error::HttpError;
use crate::input::{Query, TopicParam, coding, media_type, topic_name};
use crate::publish::conditional::NoPrecondition;
use crate::publish::{AcksParam, accepted};
use crate::reply::{self, Reply};

pub const OCTETS: &str = "application/octet-stream";

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ProducerQuery {
    /// The topic that the producer will publish to.
    #[cfg_attr(feature = "schema", schemars(transform = http_api::schema::topic_name))]
    topic: Option<String>,
}

/// `POST /producers`: allocates a producer id. With `topic`, also describes that topic, and creates it as a first
/// publish would.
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

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BatchQuery {
    /// The target partition.
    partition: u32,
    /// The expected topic id, so that a retry cannot reach a recreated topic of the same name. If it is set, a missing
    /// topic is not created.
    #[cfg_attr(feature = "schema", schemars(transform = http_api::schema::topic_id))]
    topic_id: Option<String>,
    #[serde(default)]
    acks: AcksParam,
}

/// `POST /topics/{topic}/batches`: appends one Kafka RecordBatch v2, and responds with its receipt.
pub(crate) async fn append(
    door: Door,
    TopicParam(topic): TopicParam,
    Query(query): Query<BatchQuery>,
    _: NoPrecondition,
    request: Request,
) -> Reply {
    let (parts, body) = request.into_parts();
    let coding = coding(&parts.headers)?;
    if media_type(&parts.headers).is_some_and(|media| media != OCTETS) {
        let message = "a batch is bytes: send 'content-type: application/octet-stream'";
        return Err(HttpError::new(ErrorCode::UnsupportedMediaType, message));
    }
    let may_redirect = !parts.headers.contains_key(NO_REDIRECT_HEADER);
    drop(parts);

    let id = query.topic_id.as_deref().map(topic_id).transpose()?;
    let limit = door.limits().body_bytes_max.min(BATCH_BYTES_MAX);
    let (bytes, _memory) = BodyReader::whole(body, coding, door.budget(), limit).await?;
    let batch = Batch::parse_of_client(bytes, door.client().now());
    let (batch, copies) = checked(&door, batch.map_err(PublishError::from)?).await?;
    door.client().check_failed_copies(&topic, &copies).await?;

    let records = batch.header().record_count;
    let partition = PartitionIndex(query.partition);
    let acks = query.acks.into();
    let expected = match id {
        Some(id) if !may_redirect => ExpectedTopic::Exactly(id),
        id => id.into(),
    };
    let appended = door
        .client()
        .append(&topic, expected, partition, batch, acks)
        .await;

    if matches!(
        (&appended, expected),
        (Err(PublishError::Superseded), ExpectedTopic::Exactly(_))
    ) {
        let message = format!(
            "topic '{topic}' has changed its mode or partitions; get its new id and partitions from POST /producers"
        );
        return Err(HttpError::new(ErrorCode::TopicChanged, message));
    }

    match appended? {
        Some(receipt) => {
            let partitions = id.and_then(|id| door.client().grown_partitions(&topic, id));
            reply::ok(&batch_receipt(&topic, &receipt, records, partitions))
        }
        None => Ok(accepted(&topic, records.into())),
    }
}

async fn checked(door: &Door, batch: Batch) -> Result<(Batch, DeadLetterSources), HttpError> {
    let is_compressed = batch.header().compression != Compression::None;
    let check = move || check_records(&batch).map(|copies| (batch, copies));
    if !is_compressed {
        return Ok(check()?);
    }
    let checked = door.budget().decompress(check).await;
    let checked = checked.map_err(|error| {
        tracing::error!(%error, "a batch could not be checked");
        HttpError::internal("the batch could not be checked")
    })?;
    Ok(checked?)
}

fn topic_id(text: &str) -> Result<TopicId, HttpError> {
    text.parse().map_err(|error: model::TopicIdError| {
        HttpError::invalid_query(format!("query: topic_id: {error}"))
    })
}
