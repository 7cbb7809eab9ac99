//! Hooks for the simulator, and decoder entry points for fuzz targets.

use broker_gossip::interest;
pub use broker_partitions::blocking::simulated::simulate_disk_time;
use broker_partitions::replica::producers::ProducerTable;
use broker_partitions::topic::duplicates::DuplicateTracker;
use broker_partitions::transaction_table::TransactionTable;
use bytes::Bytes;
use model::{Offset, PartitionId, PartitionIndex, TopicId};

pub fn reread_subscriptions(bytes: &[u8]) -> Option<Bytes> {
    interest::reread(bytes)
}

pub fn reread_producers(bytes: &[u8]) -> Option<Bytes> {
    let table = ProducerTable::decode(bytes)?;
    Some(table.encode(Offset::MAX).into())
}

/// Decodes a duplicates table from `hark.db`, and encodes it again without its log ends.
pub fn reread_duplicates(bytes: &[u8]) -> Option<Bytes> {
    let duplicates = DuplicateTracker::decode(bytes)?;
    Some(duplicates.encode(std::iter::empty()).into())
}

/// Decodes the state of a log's transactions from `hark.db`, and encodes it again.
pub fn reread_transactions(bytes: &[u8]) -> Option<Bytes> {
    let partition = PartitionId {
        topic: TopicId::from_bytes([0; 16]),
        index: PartitionIndex(0),
    };
    let table = TransactionTable::decode(bytes, Offset::MAX)?;
    Some(table.snapshot(partition).state.into())
}

/// Decodes a record of `__transactions`, and encodes it again.
pub fn reread_coordinator_record(bytes: &[u8]) -> Option<Bytes> {
    let record = transactions::StateRecord::decode(bytes).ok()?;
    Some(record.encode().into())
}
