//! Conditional publishes. The condition is in `if_version`, or in the headers `If-Match` and `If-None-Match` (RFC 9110,
//! section 13.1).

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderValue, header};
use axum::response::Response;
use broker::{
    Acks, Condition, ConditionMisuse, KeyVersion, Publish, PublishError, Receipt, ValueDigest,
};
use bytes::Bytes;
use door::round::{MessageReceipt, no_receipt};
use http_api::{BulkReceipt, PartitionReceipt};
use memory::Reservation;
use model::{Record, TopicName};

use super::lines::{Chunk, LineBuffer};
use super::{AnyReceipt, PublishTarget};
use crate::door::Door;
use crate::error::HttpError;
use crate::reply::{self, Reply};

/// The condition in a request's headers, if any.
#[derive(Debug)]
pub(crate) struct Precondition(pub(crate) Option<Condition>);

/// Refuses a condition on a route that publishes, but cannot check one.
#[derive(Debug)]
pub(crate) struct NoPrecondition;

/// The options of a conditional publish.
#[derive(Debug)]
pub(super) struct ConditionalPublish {
    topic: TopicName,
    target: PublishTarget,
    condition: Condition,
    acks: Acks,
}

impl Precondition {
    /// Returns the condition of the headers, or that of the field or parameter `if_version`.
    pub(super) fn or_field(self, text: Option<&str>) -> Result<Option<Condition>, HttpError> {
        match (self.0, text) {
            (condition, None) => Ok(condition),
            (None, Some(text)) => parse(text).map(Some),
            (Some(_), Some(_)) => Err(several_conditions()),
        }
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Precondition {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, HttpError> {
        let mut matches = parts.headers.get_all(header::IF_MATCH).iter();
        let mut mismatches = parts.headers.get_all(header::IF_NONE_MATCH).iter();
        let condition = match (matches.next(), mismatches.next()) {
            (None, None) => return Ok(Self(None)),
            (Some(tag), None) if tag == "*" => Condition::Present,
            (Some(tag), None) => match entity_tags(tag).collect::<Vec<_>>()[..] {
                [only] => parse(only)?,
                _ => {
                    return Err(HttpError::invalid_request(
                        "a publish accepts only one version in If-Match",
                    ));
                }
            },
            (None, Some(tag)) if tag == "*" => Condition::Absent,
            (None, Some(_)) => {
                let why = "a publish accepts only '*' in If-None-Match";
                return Err(HttpError::invalid_request(why));
            }
            (Some(_), Some(_)) => return Err(several_conditions()),
        };
        match matches.chain(mismatches).next() {
            None => Ok(Self(Some(condition))),
            Some(_) => Err(several_conditions()),
        }
    }
}

impl<S: Send + Sync> FromRequestParts<S> for NoPrecondition {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, HttpError> {
        let why =
            "this route cannot check a condition; use POST /publish or POST /topics/TOPIC/records";
        match Precondition::from_request_parts(parts, state).await? {
            Precondition(None) => Ok(Self),
            Precondition(Some(_)) => Err(HttpError::invalid_request(why)),
        }
    }
}

impl ConditionalPublish {
    pub(super) const fn new(
        topic: TopicName,
        target: PublishTarget,
        condition: Condition,
        acks: Acks,
    ) -> Self {
        Self {
            topic,
            target,
            condition,
            acks,
        }
    }

    pub(super) async fn one(self, door: &Door, record: Record, mut memory: Reservation) -> Reply {
        if self.target.due.is_some() {
            return Err(misuse(ConditionMisuse::Delay));
        }
        door.budget().grow(&mut memory, record.size()).await?;

        let (mut receipts, version) = self.publish(door, vec![record]).await?;
        let receipt = receipts.pop().ok_or_else(no_receipt)?;
        let receipt = MessageReceipt::Published(self.topic, receipt, version);
        reply::ok(&AnyReceipt::from(receipt)).map(|it| with_etag(it, version))
    }

    /// Publishes all lines of an NDJSON body, or none.
    pub(super) async fn lines(
        self,
        door: &Door,
        request_id: Option<Bytes>,
        body: Bytes,
        mut memory: Reservation,
    ) -> Reply {
        let mut buffer = LineBuffer::default();
        buffer.push(&body);
        drop(body);
        let mut chunk = Chunk::new(1);
        chunk.request_id = request_id;
        chunk.extend(&buffer.take_rest(), &self.topic, self.target)?;

        let records = chunk.records.remove(&None).unwrap_or_default();
        if !chunk.delayed.is_empty() {
            return Err(misuse(ConditionMisuse::Delay));
        }
        if !chunk.records.is_empty() {
            return Err(misuse(ConditionMisuse::Partition));
        }
        door.budget().grow(&mut memory, chunk.record_bytes).await?;

        let (receipts, version) = self.publish(door, records).await?;
        let (first, last) = receipts
            .first()
            .zip(receipts.last())
            .ok_or_else(no_receipt)?;
        let count = receipts.len() as u64;
        let answer = BulkReceipt {
            topic: self.topic.to_string(),
            count,
            duplicates: first.duplicate.then_some(count),
            scheduled: None,
            partitions: vec![PartitionReceipt {
                partition: first.partition.0,
                count,
                first_offset: first.offset.get(),
                last_offset: last.offset.get(),
            }],
            version: version.map(|it| it.to_string()),
        };
        reply::ok(&answer).map(|it| with_etag(it, version))
    }

    /// Returns the receipts, and the version of the last record.
    async fn publish(
        &self,
        door: &Door,
        records: Vec<Record>,
    ) -> Result<(Vec<Receipt>, Option<KeyVersion>), HttpError> {
        let digest = records.last().and_then(ValueDigest::of);
        let publish = Publish {
            partition: self.target.partition,
            ..Publish::new(&self.topic, records)
        };
        let published = door.client().publish_if(publish, self.condition, self.acks);
        let receipts = published.await?;

        let last = receipts.last().zip(digest);
        let version = last.map(|(receipt, digest)| receipt.version(digest));
        Ok((receipts, version))
    }
}

/// Adds a version to a response as its entity tag.
pub(crate) fn with_etag(mut response: Response, version: Option<KeyVersion>) -> Response {
    if let Some(tag) = version.and_then(|it| HeaderValue::try_from(format!("\"{it}\"")).ok()) {
        response.headers_mut().insert(header::ETAG, tag);
    }
    response
}

pub(crate) fn misuse(why: ConditionMisuse) -> HttpError {
    PublishError::InvalidCondition(why).into()
}

/// Returns the texts of the entity tags in a header. Accepts weak tags too, because a proxy that compresses a response
/// weakens its tag.
pub(crate) fn entity_tags(header: &HeaderValue) -> impl Iterator<Item = &str> {
    let tags = header.to_str().unwrap_or_default().split(',');
    tags.map(|it| it.trim().trim_start_matches("W/").trim_matches('"'))
}

fn parse(text: &str) -> Result<Condition, HttpError> {
    let parsed = text.parse::<Condition>();
    parsed.map_err(|error| HttpError::invalid_request(error.to_string()))
}

fn several_conditions() -> HttpError {
    HttpError::invalid_request("give only one of 'if_version', If-Match and If-None-Match")
}
