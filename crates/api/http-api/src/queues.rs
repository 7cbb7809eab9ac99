//! Requests and responses for the administration of queues.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::RecordAnswer;
use crate::admin::present;
use crate::lists::{IdleWorkers, Messages, list};
use crate::text::owned_text_or_null;

/// A consumer group shares partitions among its members. A queue leases single messages to its workers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline, transform = crate::schema::plain_enum))]
pub enum GroupKind {
    #[default]
    Consumer,
    Queue,
}

/// The body of `POST /admin/groups`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CreateGroupRequest {
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::group_name))]
    pub name: String,
    /// Must be `queue`: a consumer group is created by its first member.
    pub kind: GroupKind,
    /// The queue's topic. If omitted, the first take chooses it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::topic_name))]
    pub topic: Option<String>,
    /// The start position in `topic`, in any form that a poll accepts. Defaults to `earliest`.
    #[serde(default, deserialize_with = "owned_text_or_null")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config: Option<QueueConfigRequest>,
}

/// The body of `PATCH /admin/groups/{group}`. An omitted setting stays unchanged, and null restores its default.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct QueueConfigRequest {
    /// The duration of a lease, unless the take chooses one: 1 second to 12 hours. Defaults to 30 seconds.
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::nullable))]
    pub lease_ms: Option<Option<u64>>,
    /// The number of attempts after which a message has failed. Defaults to 10.
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::nullable))]
    pub max_attempts: Option<Option<u32>>,
    /// The delay after the first nack, which doubles with each attempt. Defaults to 1 second.
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::nullable))]
    pub retry_ms: Option<Option<u64>>,
    /// The longest delay after a nack. Defaults to 5 minutes.
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::nullable))]
    pub retry_max_ms: Option<Option<u64>>,
    /// True (the default) to lease the messages of each key in order, one at a time.
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::nullable))]
    pub key_order: Option<Option<bool>>,
    /// The dead-letter topic. Without one, failed messages stay in the queue and count towards `max_open`.
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::nullable))]
    pub failed_topic: Option<Option<String>>,
    /// True to deliver no messages. Answers are still accepted.
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::nullable))]
    pub paused: Option<Option<bool>>,
    /// The number of open messages at which the queue stops reading its topic: 1 to 1000000. Defaults to 100000.
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::nullable))]
    pub max_open: Option<Option<u32>>,
}

/// The settings of a queue, including defaults. They are described in [`QueueConfigRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct QueueConfigAnswer {
    pub lease_ms: u64,
    pub max_attempts: u32,
    pub retry_ms: u64,
    pub retry_max_ms: u64,
    pub key_order: bool,
    /// Null if there is none, or if the client may not describe it.
    pub failed_topic: Option<String>,
    pub paused: bool,
    pub max_open: u32,
}

/// The state of a queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "Queue"))]
pub struct QueueAnswer {
    /// Null before the first take, or if the client may not describe the topic.
    pub topic: Option<String>,
    pub config: QueueConfigAnswer,
    /// The number of messages that are neither leased, acknowledged nor failed, including those that are not open yet.
    /// Null if a partition's leader does not respond.
    pub backlog: Option<u64>,
    /// Open messages that the next take can get.
    pub ready: u64,
    /// Open messages behind another message with the same key.
    pub blocked: u64,
    pub leased: u64,
    /// Open messages in the delay before a retry.
    pub waiting: u64,
    /// Failed messages that a redrive would deliver again, including those in the failed topic.
    pub failed: u64,
    /// The number of takes that wait for a message.
    pub waiting_takes: u64,
    /// The `consumer` names of up to 100 of those takes. Omitted in lists, and if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<IdleWorkers, _, _>")]
    pub idle_workers: Vec<String>,
    /// True if `max_open` or the node's memory stops the queue from reading its topic.
    pub is_full: bool,
    pub totals: QueueTotalsAnswer,
}

/// Counters over the lifetime of a queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct QueueTotalsAnswer {
    pub acked: u64,
    pub nacked: u64,
    /// Leases that ended without an answer.
    pub expired: u64,
    pub failed: u64,
    /// Open messages whose records were deleted.
    pub lost: u64,
}

/// The response to `GET /admin/groups/{group}/messages`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct QueueMessagesAnswer<'a> {
    /// Oldest first. Failed messages in the failed topic follow those that are still in the queue.
    #[serde(deserialize_with = "list::<Messages, _, _>")]
    pub messages: Vec<QueueMessageAnswer<'a>>,
    /// The value of `after` for the next page. Omitted on the last page; an empty page may have one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// An open or failed message of a queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct QueueMessageAnswer<'a> {
    pub partition: u32,
    pub offset: u64,
    #[cfg_attr(feature = "schema", schemars(extend("enum" = ["ready", "blocked", "leased", "waiting", "failed"])))]
    pub state: Cow<'static, str>,
    /// The number of attempts so far.
    pub attempts: u32,
    /// The worker that has, or last had, the lease.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consumer: Option<String>,
    /// The cause of the latest failed attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The time until the lease or the retry delay ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remaining_ms: Option<u64>,
    /// True if the message has moved to the failed topic.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_failed_topic: bool,
    /// Omitted if the record was deleted, or cannot be read now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record: Option<RecordAnswer<'a>>,
    /// True if `truncate` cut the record's message, key or a header value.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub truncated: bool,
}

/// The parameters of `POST /admin/groups/{group}/redrive`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RedriveRequest {
    /// The maximum number of messages, oldest first. Defaults to all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max: Option<u64>,
    /// Up to 1000 failed or waiting messages to redrive, instead of the oldest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub messages: Option<ChosenMessages>,
}

/// The body of `POST /admin/groups/{group}/discard`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DiscardRequest {
    /// Up to 1000 open or failed messages. Leased ones stay.
    pub messages: ChosenMessages,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct ChosenMessages(
    #[serde(deserialize_with = "list::<Messages, _, _>")] pub Vec<MessagePosition>,
);

/// A message of a queue, as its list shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct MessagePosition {
    pub partition: u32,
    pub offset: u64,
}

/// The response to a redrive, or to discarding failed messages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RedriveAnswer {
    /// The number of messages that were redriven or discarded.
    pub count: u64,
    /// The number of failed messages that are left. A redrive stops at `max_open`, and after a few seconds.
    pub remaining: u64,
}
