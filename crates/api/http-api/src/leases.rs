//! Requests and responses for the workers of a queue.

use serde::{Deserialize, Serialize};

use crate::lists::{Acks, Gaps, LeaseResults, Leases, Records, UnavailableEntries, list};
use crate::text::owned_text_or_null;
use crate::{ErrorBody, GapAnswer, RecordAnswer, UnavailableAnswer};

/// The body of `POST /take`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TakeRequest {
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::topic_name))]
    pub topic: String,
    /// The queue's name. The first take creates the queue.
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::group_name))]
    pub group: String,
    /// The worker's name, which operators see beside its leases. It need not be unique.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consumer: Option<String>,
    /// The maximum number of records. Defaults to 1. Values above 1000 count as 1000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 1)))]
    pub max: Option<usize>,
    /// The maximum time to wait for a record. Defaults to 30000. Values above 300000 count as 300000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// The duration of the leases, from 1 second to 12 hours. Defaults to the queue's `lease_ms`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_ms: Option<u64>,
    /// The start position of a new queue, in any form that a poll accepts. Defaults to `earliest`.
    #[serde(default, deserialize_with = "owned_text_or_null")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// Leases to acknowledge first, which saves a request and a write to disk. At most 1000.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<Acks, _, _>")]
    pub ack: Vec<String>,
    /// A poll's filter, which a take refuses with the reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(skip))]
    pub key: Option<String>,
    /// Refused like `key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(skip))]
    pub key_prefix: Option<String>,
}

/// The response to `POST /take`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TakeAnswer<'a> {
    /// The leased records. Empty if the take timed out.
    #[serde(deserialize_with = "list::<Records, _, _>")]
    pub records: Vec<LeasedRecordAnswer<'a>>,
    /// One result for each lease in `ack`, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<LeaseResults, _, _>")]
    pub results: Vec<LeaseResultAnswer>,
    /// Offset ranges that were deleted before the queue finished them. Each is reported to one worker.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<Gaps, _, _>")]
    pub gaps: Vec<GapAnswer>,
    /// Partitions that cannot be read now. Their messages are delivered once their nodes are back.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<UnavailableEntries, _, _>")]
    pub unavailable: Vec<UnavailableAnswer>,
    /// True if the topic does not exist yet. Check its name if that is unexpected.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_topic: bool,
}

/// A message that is leased to a worker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "LeasedRecord"))]
pub struct LeasedRecordAnswer<'a> {
    #[serde(flatten)]
    pub record: RecordAnswer<'a>,
    /// Opaque text that identifies this delivery in an answer.
    pub lease: String,
    /// The time after which the message is delivered again, unless the worker answers or extends the lease.
    pub lease_ms: u64,
    /// The number of this attempt, from 1.
    pub attempt: u32,
}

/// The body of `POST /ack`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct AckRequest {
    /// The queue's name.
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::group_name))]
    pub group: String,
    /// The `lease` of each record. At most 1000.
    #[serde(deserialize_with = "list::<Leases, _, _>")]
    pub leases: Vec<String>,
}

/// The body of `POST /nack`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NackRequest {
    /// The queue's name.
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::group_name))]
    pub group: String,
    /// The `lease` of each record. At most 1000.
    #[serde(deserialize_with = "list::<Leases, _, _>")]
    pub leases: Vec<String>,
    /// The delay before the next attempt, up to 7 days. Defaults to the queue's backoff, or to 0 if `count` is false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay_ms: Option<u64>,
    /// False to give the messages back without using an attempt. Defaults to true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<bool>,
    /// The cause of the failure, for operators. Above 512 bytes, it loses its middle.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The body of `POST /extend`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ExtendRequest {
    /// The queue's name.
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::group_name))]
    pub group: String,
    /// The `lease` of each record. At most 1000.
    #[serde(deserialize_with = "list::<Leases, _, _>")]
    pub leases: Vec<String>,
    /// The duration from now, from 1 second to 12 hours. Defaults to the current duration of each lease.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_ms: Option<u64>,
}

/// The body of `POST /reject`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RejectRequest {
    /// The queue's name.
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::group_name))]
    pub group: String,
    /// The `lease` of each record. At most 1000.
    #[serde(deserialize_with = "list::<Leases, _, _>")]
    pub leases: Vec<String>,
    /// The cause of the failure, for operators. Above 512 bytes, it loses its middle.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The response to `POST /ack`, `/nack`, `/extend` and `/reject`. If the queue refuses all leases, the response is the
/// error of the first one instead.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LeasesAnswer {
    /// One result for each lease, in order.
    #[serde(deserialize_with = "list::<LeaseResults, _, _>")]
    pub results: Vec<LeaseResultAnswer>,
}

/// The outcome of an answer for one lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct LeaseResultAnswer {
    /// True if the answer is on disk.
    pub ok: bool,
    /// `lease_lost` or `invalid_lease`, if the answer had no effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<Box<ErrorBody>>,
}
