//! The broker API's types for transactions, in addition to those in the `transactions` crate.

use std::time::Duration;

use model::{
    Offset, PartitionIndex, ProducerEpoch, ProducerId, Record, Sequence, Timestamp, TopicName,
};
use transactions::{Phase, Producer, TransactionalId};
use wire::Cursor;

use crate::Receipt;

/// The isolation level, which selects the transactional records that a read returns.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Isolation {
    /// Returns only committed records. The read ends before the oldest open transaction.
    #[default]
    Committed,
    /// Also returns the records of open and aborted transactions.
    Uncommitted,
}

/// The high watermark and last stable offset of a log that has had a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Watermarks {
    /// The last stable offset.
    pub stable: Offset,
    pub high: Offset,
}

/// The transaction in which a client writes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionContext {
    pub id: TransactionalId,
    pub producer: Producer,
    /// True if the write adds its partition or group to the transaction (KIP-890). Otherwise the client must have done
    /// so.
    pub enrols: bool,
}

/// A transactional id, and its latest transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionDescription {
    pub id: TransactionalId,
    pub producer: Producer,
    pub phase: Phase,
    pub timeout: Duration,
    /// `None` unless the transaction is unfinished.
    pub started: Option<Timestamp>,
    /// The partitions whose readers wait for an unfinished transaction.
    pub partitions: Vec<(TopicName, PartitionIndex)>,
    pub groups: Vec<String>,
}

/// The unfinished transactions of a cluster, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TransactionList {
    pub transactions: Vec<TransactionDescription>,
    /// True if a coordinator did not respond, or had more entries than a list can hold.
    pub is_incomplete: bool,
}

/// A producer that has recently written to a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ActiveProducer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
    pub next_sequence: Sequence,
    pub last_timestamp: Timestamp,
    /// The first offset of its open transaction.
    pub open_since: Option<Offset>,
}

/// A request that atomically publishes messages and commits or acknowledges its input.
#[derive(Debug, Clone)]
pub struct TransactRequest {
    /// The idempotency key. A repeated request with the same id returns the original receipts, and changes nothing.
    pub id: String,
    pub messages: Vec<TransactMessage>,
    pub input: Option<ConsumedInput>,
}

#[derive(Debug, Clone)]
pub struct TransactMessage {
    pub topic: TopicName,
    pub partition: Option<PartitionIndex>,
    pub record: Record,
}

/// The input messages that a transaction has processed, and that it commits or acknowledges.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConsumedInput {
    /// Moves a group's commit to `cursor`, provided that the group's next unprocessed message is the first one after
    /// `from`.
    Commit {
        group: String,
        from: Cursor,
        cursor: Cursor,
    },
    /// Acknowledges messages of a queue, provided that `leases` are still the newest leases of those messages.
    Ack { group: String, leases: Vec<String> },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactResponse {
    /// One for each message, in order.
    pub receipts: Vec<Receipt>,
    pub is_repeat: bool,
}

impl ConsumedInput {
    pub fn group(&self) -> &str {
        match self {
            Self::Commit { group, .. } | Self::Ack { group, .. } => group,
        }
    }
}

impl TransactionDescription {
    pub fn age(&self, now: Timestamp) -> Duration {
        let millis = self
            .started
            .map_or(0, |it| now.as_millis() - it.as_millis());
        Duration::from_millis(millis.max(0).unsigned_abs())
    }
}

/// The transactions of one node's coordinators.
#[derive(Debug, Clone, Default)]
pub struct TransactionStats {
    pub unfinished: TransactionList,
    pub committed: u64,
    pub aborted: u64,
    /// The transactions that were aborted in this node's logs because their coordinator no longer knew them.
    pub orphaned: u64,
}
