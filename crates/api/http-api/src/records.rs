//! Requests and responses for publishing, reading and committing.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::headers::Headers;
use crate::lists::{
    AllPartitions, Batches, Gaps, Records, Topics, UnavailableEntries, list, optional_assignment,
    shared_ids, topic_ids,
};
use crate::text::{condition_text, owned_text_or_null, text_or_null};
use crate::{DeliverAt, ErrorBody, ModeName, ScheduleReceipt, UnavailableAnswer};

/// The representation of bytes in a JSON string.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline, extend("default" = "utf8")))]
#[cfg_attr(feature = "schema", schemars(transform = crate::schema::plain_enum))]
pub enum Encoding {
    /// Plain text.
    #[default]
    Utf8,
    /// The standard base64 alphabet, with padding.
    Base64,
}

impl Encoding {
    pub fn is_utf8(&self) -> bool {
        *self == Self::Utf8
    }
}

/// The body of `POST /publish`: one message.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PublishRequest {
    /// The topic. It is created on first use, unless the node disables automatic creation.
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::topic_name))]
    pub topic: String,
    /// A string, or any other JSON, which is stored as text without whitespace. Null is a tombstone: it marks the key
    /// as deleted.
    #[serde(deserialize_with = "owned_text_or_null")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::any_json))]
    pub message: Option<String>,
    /// A string or any other JSON, stored like `message`. It selects the partition if `partition` is omitted, so
    /// messages with equal keys stay in order.
    #[serde(default, deserialize_with = "owned_text_or_null")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::any_json))]
    pub key: Option<String>,
    /// The message id, of up to 1,024 bytes: a string, or other JSON such as a number. A repeat within five minutes gets
    /// the first receipt, and is not stored. Readers see the id as the header `hark-id`.
    #[serde(default, deserialize_with = "owned_text_or_null")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::any_json))]
    pub id: Option<String>,
    #[serde(default, skip_serializing_if = "Headers::is_empty")]
    pub headers: Headers,
    /// The target partition. If omitted, the key selects it; messages without a key or id are spread.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<u32>,
    /// The message's creation time. Defaults to the node's current time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 0)))]
    pub timestamp: Option<i64>,
    /// Delivers the message after this delay, of up to 3,650 days. The response is then a `ScheduleReceipt`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay_ms: Option<u64>,
    /// Delivers the message at this time, instead of `delay_ms`: milliseconds since 1970, or an RFC 3339 time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deliver_at: Option<DeliverAt>,
    /// Publishes only if the key's newest message has this `version`, or with `absent` or `present` only if the key has no
    /// value or has one. Otherwise the status is 412.
    #[serde(default, deserialize_with = "condition_text")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub if_version: Option<String>,
    /// The encoding of `message`. `base64` uses the standard alphabet, with padding.
    #[serde(default, skip_serializing_if = "Encoding::is_utf8")]
    pub message_encoding: Encoding,
    /// The encoding of `key`. `base64` uses the standard alphabet, with padding.
    #[serde(default, skip_serializing_if = "Encoding::is_utf8")]
    pub key_encoding: Encoding,
}

/// One NDJSON line for `POST /topics/{topic}/records`, or one frame from a WebSocket client. The fields mean the same
/// as in [`PublishRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PublishLine<'a> {
    /// The topic. If present, it must equal the topic in the path.
    #[serde(default, borrow, skip_serializing_if = "Option::is_none")]
    pub topic: Option<Cow<'a, str>>,
    /// A string or any other JSON. Null marks the key as deleted.
    #[serde(borrow, deserialize_with = "text_or_null")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::any_json))]
    pub message: Option<Cow<'a, str>>,
    /// A string or any other JSON.
    #[serde(default, borrow, deserialize_with = "text_or_null")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::any_json))]
    pub key: Option<Cow<'a, str>>,
    /// The message id: a string, or other JSON such as a number.
    #[serde(default, borrow, deserialize_with = "text_or_null")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::any_json))]
    pub id: Option<Cow<'a, str>>,
    #[serde(default, skip_serializing_if = "Headers::is_empty")]
    pub headers: Headers,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 0)))]
    pub timestamp: Option<i64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deliver_at: Option<DeliverAt>,
    #[serde(default, skip_serializing_if = "Encoding::is_utf8")]
    pub message_encoding: Encoding,
    #[serde(default, skip_serializing_if = "Encoding::is_utf8")]
    pub key_encoding: Encoding,
}

/// The acknowledgement that one message is on disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Receipt {
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::topic_name))]
    pub topic: String,
    pub partition: u32,
    pub offset: u64,
    /// The message's timestamp, in milliseconds since 1970-01-01 UTC.
    #[cfg_attr(feature = "schema", schemars(range(min = 0)))]
    pub timestamp: i64,
    pub mode: ModeName,
    /// The epoch of the leader that accepted the message.
    pub epoch: u32,
    /// The number of replicas that have the message on disk.
    pub copies: u16,
    /// The ids of those replicas' nodes, sorted. Omitted if a node of an earlier release accepted the message.
    #[serde(
        default,
        skip_serializing_if = "<[u16]>::is_empty",
        with = "shared_ids"
    )]
    #[cfg_attr(feature = "schema", schemars(with = "Vec<u16>"))]
    pub nodes: Arc<[u16]>,
    /// True if this was a retry of a message or batch that is already stored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub duplicate: bool,
    /// The opaque version of a message with a key, for a conditional publish. Omitted for a batch or a transaction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

/// The response to `POST /producers`: the identity of an idempotent producer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ProducerAnswer {
    /// A producer id that is never issued twice.
    pub producer_id: u64,
    /// The producer epoch. Write it into every batch with the id.
    pub epoch: u16,
    /// The topic's metadata, if the request named a topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<ProducerTopic>,
}

/// The topic metadata that a producer needs to build batches.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ProducerTopic {
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::topic_name))]
    pub name: String,
    /// The topic id. Send it with every batch, so that a retry cannot reach a recreated topic of the same name.
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::topic_id))]
    pub id: String,
    /// The number of partitions.
    pub partitions: u32,
    /// The maximum size of a batch.
    pub max_message_bytes: u64,
    /// The topic's mode. Omitted by earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<ModeName>,
    /// True if this request created the topic.
    #[serde(default)]
    pub is_new: bool,
}

/// The acknowledgement that a whole batch is on disk. `offset` is the offset of the first record, and `timestamp` is
/// the newest timestamp in the batch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BatchReceipt {
    #[serde(flatten)]
    pub receipt: Receipt,
    /// The offset of the last record.
    pub last_offset: u64,
    /// The topic's number of partitions. Omitted unless the request has `topic_id`, and Kafka's `CreatePartitions` has added some.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition_count: Option<u32>,
}

/// The acknowledgement of many messages. They are all on disk, unless `acks` was 0.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BulkReceipt {
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::topic_name))]
    pub topic: String,
    /// The number of messages.
    pub count: u64,
    /// The number of those messages whose id was known, so that they were not stored again. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duplicates: Option<u64>,
    /// The number of those messages that are delayed, and so have no offset yet. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduled: Option<u64>,
    /// The offsets of the messages in each partition.
    #[serde(deserialize_with = "list::<AllPartitions, _, _>")]
    pub partitions: Vec<PartitionReceipt>,
    /// The version of the last message. Present only if the request has a condition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

/// One partition's share of a [`BulkReceipt`]. The offset range may include other publishers' messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PartitionReceipt {
    pub partition: u32,
    /// The number of messages appended to this partition.
    pub count: u64,
    pub first_offset: u64,
    pub last_offset: u64,
}

/// A message as delivered to a reader. A key or message that is not UTF-8 is encoded as base64.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "Record"))]
pub struct RecordAnswer<'a> {
    /// The topic. Present only if the request has several topics or a pattern.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<Cow<'a, str>>,
    pub partition: u32,
    pub offset: u64,
    /// The time that the publisher set, or else the time at which the node accepted the message.
    #[cfg_attr(feature = "schema", schemars(range(min = 0)))]
    pub timestamp: i64,
    pub key: Option<Cow<'a, str>>,
    /// The message. Null marks the key as deleted.
    pub message: Option<Cow<'a, str>>,
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub headers: Headers,
    /// The encoding of `key`. `base64` uses the standard alphabet, with padding.
    #[serde(default, skip_serializing_if = "Encoding::is_utf8")]
    pub key_encoding: Encoding,
    /// The encoding of `message`. `base64` uses the standard alphabet, with padding.
    #[serde(default, skip_serializing_if = "Encoding::is_utf8")]
    pub message_encoding: Encoding,
    /// The opaque version of a message with a key, for a conditional publish.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<Cow<'a, str>>,
}

/// A range of offsets, `from..to`, that can no longer be read. Each gap is reported once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "Gap"))]
pub struct GapAnswer {
    /// The topic. Present only if the request has several topics or a pattern.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    pub partition: u32,
    /// The first missing offset.
    pub from: u64,
    /// The offset at which reading resumes.
    pub to: u64,
    /// `deleted` (by retention or on request) or `damaged`.
    #[cfg_attr(feature = "schema", schemars(extend("enum" = ["deleted", "damaged"])))]
    pub reason: Cow<'static, str>,
}

/// The response to `GET /poll` and `POST /poll`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PollAnswer<'a> {
    /// The records, in offset order within each partition. Empty if the poll timed out.
    #[serde(deserialize_with = "list::<Records, _, _>")]
    pub records: Vec<RecordAnswer<'a>>,
    /// Offset ranges that were skipped because they can no longer be read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<Gaps, _, _>")]
    pub gaps: Vec<GapAnswer>,
    /// Partitions that cannot be read now. Their messages are delivered once their nodes are back.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<UnavailableEntries, _, _>")]
    pub unavailable: Vec<UnavailableAnswer>,
    /// The position after this response. Pass it to the next poll. In a group, that also commits these records.
    pub cursor: String,
    /// After `from=last-per-key`: true until the reader has a value of each key. Omitted if false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub snapshot: bool,
    /// In a group that reads one topic: the position before these records, for the `commit` of a transaction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// With `topic_ids=true`: the id that is read under the name of each topic. A change of mode gives a topic a new id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "topic_ids")]
    pub topic_ids: Option<BTreeMap<String, String>>,
    /// In a group: the generation, which identifies the rebalance that produced the assignment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<u32>,
    /// In a group: the consumer's partitions, by topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "optional_assignment")]
    pub assignment: Option<BTreeMap<String, Vec<u32>>>,
    /// Advice for a person, if a poll has started at the end and got no record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
}

/// The first line of the response to `GET /topics/{topic}/batches`. The record batches follow this line, in the order
/// of `batches`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BatchesAnswer {
    /// One entry for each partition that has data. Empty if the request timed out.
    #[serde(deserialize_with = "list::<Batches, _, _>")]
    pub batches: Vec<BatchesPart>,
    /// Offset ranges that were skipped because they can no longer be read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<Gaps, _, _>")]
    pub gaps: Vec<GapAnswer>,
    /// Partitions that cannot be read now. Their messages are delivered once their nodes are back.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<UnavailableEntries, _, _>")]
    pub unavailable: Vec<UnavailableAnswer>,
    /// The position after this response. Pass it to the next request.
    pub cursor: String,
}

/// One partition's share of a [`BatchesAnswer`]: a run of complete record batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BatchesPart {
    pub partition: u32,
    /// The first new offset. Batches are sent whole, so skip any records before this offset.
    pub from: u64,
    /// The total size of the partition's batches.
    #[cfg_attr(feature = "schema", schemars(range(min = 1)))]
    pub bytes: u64,
}

/// The response to `GET /topics/{topic}/last`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LastAnswer<'a> {
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::topic_name))]
    pub topic: String,
    /// The partitions that may have a newer message. If it is omitted, `record` is current: no newer message was
    /// acknowledged before the request began.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unavailable: Vec<UnavailableAnswer>,
    /// The newest message. Null if the topic is empty, or has no message with the requested key.
    pub record: Option<RecordAnswer<'a>>,
}

/// A frame sent to a WebSocket client. Receipts and errors arrive in the order of the client's publishes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub enum SocketFrame<'a> {
    /// A message from the topic.
    Record {
        record: RecordAnswer<'a>,
        /// The position after this frame. For topics with many partitions, only the last frame of a burst has one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        cursor: Option<String>,
    },
    /// A range of offsets that can no longer be read.
    Gap {
        gap: GapAnswer,
        /// The position after this frame. For topics with many partitions, only the last frame of a burst has one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        cursor: Option<String>,
    },
    /// The partitions that cannot be read now. Sent whenever the set changes; empty once all are readable again. A
    /// reader's first frame has an empty list and a `cursor`.
    Unavailable {
        #[serde(deserialize_with = "list::<UnavailableEntries, _, _>")]
        unavailable: Vec<UnavailableAnswer>,
        /// The position of the reader.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        cursor: Option<String>,
    },
    /// The acknowledgement of a message that the client published.
    Receipt { receipt: Receipt },
    /// The acknowledgement of a delayed message.
    Scheduled { receipt: ScheduleReceipt },
    /// A rejected publish, or an error that ends reading.
    Error { error: ErrorBody },
}

/// The body of `POST /subscribe`. With `group` and `consumer`, joins a group or changes the member's topics. Without
/// them, subscribes a node to topics of either mode.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SubscribeRequest {
    /// The group. It is created on first use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// The consumer name, unique in its group. A consumer that rejoins under the same name resumes its membership.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consumer: Option<String>,
    /// Without a group: the id or name of the node to subscribe. Defaults to the node that receives the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<crate::NodeRef>,
    /// A single topic. With a group, it may be several names and patterns, separated by commas. Set either this or
    /// `topics`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::topic_selection))]
    pub topic: Option<String>,
    /// Several topics. With a group, a pattern stands for the topics that match now. Set either this or `topic`.
    #[serde(default, deserialize_with = "list::<Topics, _, _>")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::topic_selection))]
    pub topics: Vec<String>,
    /// The time without a request after which the consumer is removed from the group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::session))]
    pub session_timeout_ms: Option<u64>,
}

/// The body of `POST /unsubscribe`. With `group` and `consumer`, leaves a group. Without them, unsubscribes a node.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct UnsubscribeRequest {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consumer: Option<String>,
    /// Without a group: the id or name of the node to unsubscribe. Defaults to the node that receives the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<crate::NodeRef>,
    /// Without a group: a single topic. Set either this or `topics`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::topic_name))]
    pub topic: Option<String>,
    /// Without a group: several topics. Set either this or `topic`.
    #[serde(default, deserialize_with = "list::<Topics, _, _>")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::topic_name))]
    pub topics: Vec<String>,
}

/// The body of `POST /commit`, which commits a group's offsets.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CommitRequest {
    pub group: String,
    /// The consumer name. It may be omitted only while the group has no members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consumer: Option<String>,
    /// The cursor of the last response that the consumer has finished processing.
    pub cursor: String,
}

/// The body of `POST /admin/groups/{group}/reset`, which resets the offsets of a group without members.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ResetRequest {
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::topic_name))]
    pub topic: String,
    /// The new position: `earliest`, `latest`, an offset, `@milliseconds` or an RFC 3339 time.
    pub from: String,
    /// The only partition to move. Defaults to all. Not for a queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<u32>,
    /// If true, nothing changes, and the response shows the group as it would be.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dry_run: Option<bool>,
}
