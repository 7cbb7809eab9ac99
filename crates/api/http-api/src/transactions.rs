//! Requests and responses for transactions.

use std::fmt;

use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use crate::lists::{
    AllPartitions, Leases, ListField as _, Receipts, TransactionGroups, TransactionMessages,
    Transactions, list, too_many,
};
use crate::{PublishRequest, Receipt};

/// The maximum number of headers in all messages of a transaction. It bounds memory use: a header that takes four bytes
/// in JSON takes about thirty times as much once parsed.
const HEADERS_MAX: usize = 50_000;

/// The body of `POST /transactions`. All of it takes effect, or nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TransactRequest {
    /// Up to 1,024 bytes. A repeat within five minutes gets the first receipts, and changes nothing.
    pub id: String,
    /// Up to 10,000 messages, for topics in leader mode. They can have no `id` and no delay.
    #[serde(default, deserialize_with = "messages")]
    pub messages: Vec<PublishRequest>,
    /// The messages of a group that the transaction has processed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<TransactCommit>,
    /// The messages of a queue that the transaction has processed, instead of `commit`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ack: Option<TransactAck>,
}

/// A commit that succeeds only if no other consumer has committed the same messages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TransactCommit {
    pub group: String,
    /// The `from` of the poll's response.
    pub from: String,
    /// The `cursor` of the poll's response.
    pub cursor: String,
}

/// Acks that succeed only if no other worker has received or finished the same messages since.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TransactAck {
    /// The queue.
    pub group: String,
    #[serde(deserialize_with = "list::<Leases, _, _>")]
    pub leases: Vec<String>,
}

/// The acknowledgement that a transaction is committed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TransactAnswer {
    pub id: String,
    /// One for each message, in order.
    #[serde(deserialize_with = "list::<Receipts, _, _>")]
    pub receipts: Vec<Receipt>,
    /// True if an earlier request with this id had committed the transaction.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub duplicate: bool,
}

/// The response to `GET /admin/transactions`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TransactionsAnswer {
    /// The transactions that readers may be waiting for, oldest first.
    #[serde(deserialize_with = "list::<Transactions, _, _>")]
    pub transactions: Vec<TransactionAnswer>,
    /// True if a coordinator did not respond, or had too many to list.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub incomplete: bool,
}

/// An unfinished transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "Transaction"))]
pub struct TransactionAnswer {
    /// The producer's transactional id, or `request ID` for one of `POST /transactions`.
    pub id: String,
    /// `open`, or `committing` or `aborting` while the outcome is on its way to the partitions.
    pub state: String,
    pub age_ms: u64,
    /// The age at which an open transaction is aborted.
    pub timeout_ms: u64,
    #[serde(deserialize_with = "list::<AllPartitions, _, _>")]
    pub partitions: Vec<TransactionPartition>,
    /// The groups and queues in which it commits or acknowledges messages.
    #[serde(deserialize_with = "list::<TransactionGroups, _, _>")]
    pub groups: Vec<String>,
}

/// A partition that a transaction writes to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TransactionPartition {
    pub topic: String,
    pub partition: u32,
}

/// The body of `POST /admin/transactions/abort`, and its response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct AbortTransaction {
    /// The transactional id.
    pub id: String,
}

fn messages<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<PublishRequest>, D::Error> {
    deserializer.deserialize_seq(MessagesVisitor)
}

struct MessagesVisitor;

impl<'de> Visitor<'de> for MessagesVisitor {
    type Value = Vec<PublishRequest>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a sequence")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
        let mut messages = Vec::new();
        let mut headers = 0;
        while let Some(message) = list.next_element::<PublishRequest>()? {
            headers += message
                .headers
                .0
                .iter()
                .map(|(_, values)| values.len())
                .sum::<usize>();
            if headers > HEADERS_MAX {
                return Err(A::Error::custom(format!(
                    "a transaction has at most {HEADERS_MAX} headers (the limit is fixed)"
                )));
            }
            if messages.len() == TransactionMessages::MAX {
                return Err(A::Error::custom(too_many::<TransactionMessages>()));
            }
            messages.push(message);
        }
        Ok(messages)
    }
}
