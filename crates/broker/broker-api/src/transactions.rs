//! The types of transactions, beside those of the `transactions` crate.

use std::time::Duration;

use model::{Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, Timestamp, TopicName};
use transactions::{Phase, Producer, TransactionalId};

/// The records of transactions that a read returns.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Isolation {
    /// Only committed ones. The read ends before the oldest open transaction.
    #[default]
    Committed,
    /// Also those of open and aborted transactions.
    Uncommitted,
}

/// The transaction in which a client writes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InTransaction {
    pub id: TransactionalId,
    pub producer: Producer,
    /// True if the write adds its partition or group to the transaction (KIP-890). Otherwise the client must have done so.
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
    /// True if a coordinator did not respond, or had more than a list can hold.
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
