//! Hooks for the simulator, and decoder entry points for fuzz targets.

use broker_gossip::interest;
pub use broker_partitions::blocking::simulated::simulate_disk_time;
use broker_partitions::replica::producers::ProducerTable;
use broker_partitions::topic::duplicates::Duplicates;
use bytes::Bytes;
use model::Offset;

pub fn reread_subscriptions(bytes: &[u8]) -> Option<Bytes> {
    interest::reread(bytes)
}

pub fn reread_producers(bytes: &[u8]) -> Option<Bytes> {
    let table = ProducerTable::decode(bytes)?;
    Some(table.encode(Offset::MAX).into())
}

/// Decodes a duplicates table from `hark.db`, and encodes it again without its log ends.
pub fn reread_duplicates(bytes: &[u8]) -> Option<Bytes> {
    let duplicates = Duplicates::decode(bytes)?;
    Some(duplicates.encode(std::iter::empty()).into())
}
