//! Requests and responses for scheduled messages.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

use model::{StartAt, Timestamp, parse_start};
use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use crate::lists::{ScheduledMessages, list};
use crate::{Encoding, Headers};

const TIMES: &str = "milliseconds since 1970, or a time such as 2027-01-31T12:00:00Z";

/// The delivery time of a scheduled message, in milliseconds since 1970. It can also be parsed from an RFC 3339 time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct DeliverAt(pub u64);

/// The acknowledgement that a delayed message is on disk. It has no offset until it is delivered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ScheduleReceipt {
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::topic_name))]
    pub topic: String,
    /// The publisher's id, or else a random one. Readers see it as the header `hark-id`.
    pub id: String,
    /// The time at which the message is due.
    #[cfg_attr(feature = "schema", schemars(range(min = 0)))]
    pub deliver_at: i64,
    /// The number of replicas that have the message on disk.
    pub copies: u16,
    /// True if this message was scheduled already, and was not stored again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub duplicate: bool,
}

/// The response to `GET /topics/{topic}/scheduled`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ScheduledAnswer<'a> {
    /// The messages, soonest first. A page of large messages may have fewer than `max`.
    #[serde(deserialize_with = "list::<ScheduledMessages, _, _>")]
    pub messages: Vec<ScheduledMessageAnswer<'a>>,
    /// The number of the topic's scheduled messages on all pages.
    pub total: u64,
    /// The `after` of the following page. Omitted on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// True if a node that may hold messages of this gossip topic did not respond.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub incomplete: bool,
}

/// A message that waits for its time. A key or message that is not UTF-8 is encoded as base64.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "ScheduledMessage"))]
pub struct ScheduledMessageAnswer<'a> {
    pub id: String,
    /// The time at which the message is due.
    #[cfg_attr(feature = "schema", schemars(range(min = 0)))]
    pub deliver_at: i64,
    /// The partition, if the publisher chose one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<u32>,
    /// The creation time, if the publisher set one. Otherwise the message gets the time of its delivery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 0)))]
    pub timestamp: Option<i64>,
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
}

impl DeliverAt {
    /// Converts the time to a [`Timestamp`]. Saturates at the latest possible time.
    pub fn timestamp(self) -> Timestamp {
        Timestamp::from_millis(self.0.try_into().unwrap_or(i64::MAX)).unwrap_or_default()
    }
}

impl FromStr for DeliverAt {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match parse_start(text, Timestamp::default()) {
            Some(StartAt::Offset(millis)) => Ok(Self(millis.get())),
            // Require a date or an `@` timestamp. `parse_start` also accepts ages such as `10m`, which would be in the
            // past.
            Some(StartAt::Time(time)) if text.contains(['-', '@']) => {
                Ok(Self(time.as_millis().unsigned_abs()))
            }
            _ => Err(format!("write {TIMES}")),
        }
    }
}

impl<'de> Deserialize<'de> for DeliverAt {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(DeliverAtVisitor)
    }
}

struct DeliverAtVisitor;

impl Visitor<'_> for DeliverAtVisitor {
    type Value = DeliverAt;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(TIMES)
    }

    fn visit_u64<E: Error>(self, millis: u64) -> Result<DeliverAt, E> {
        Ok(DeliverAt(millis))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<DeliverAt, E> {
        let invalid = |_| E::custom(format!("'deliver_at' is {TIMES}"));
        text.parse().map_err(invalid)
    }
}

#[cfg(feature = "schema")]
impl schemars::JsonSchema for DeliverAt {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "DeliverAt".into()
    }

    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        schemars::json_schema!({"type": ["integer", "string"], "minimum": 0})
    }
}
