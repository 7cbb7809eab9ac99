//! For the simulator, and for fuzz targets, which want decoders as functions of bytes.

use bytes::Bytes;
use model::Offset;

pub use crate::blocking::simulated::simulate_disk_time;
use crate::gossip::interest;
use crate::replica::producers::ProducerTable;
use crate::topic::duplicates::Duplicates;

/// Any bytes as a record of `__subscriptions`, and what is understood written again.
#[must_use]
pub fn reread_subscriptions(bytes: &[u8]) -> Option<Bytes> {
    interest::reread(bytes)
}

/// The same for what `hark.db` keeps of the producers of a partition.
#[must_use]
pub fn reread_producers(bytes: &[u8]) -> Option<Bytes> {
    let table = ProducerTable::decode(bytes)?;
    Some(table.encode(Offset::MAX).into())
}

/// The same for what it keeps of batches that stand in two logs, without how far these were read.
#[must_use]
pub fn reread_duplicates(bytes: &[u8]) -> Option<Bytes> {
    let duplicates = Duplicates::decode(bytes)?;
    Some(duplicates.encode(std::iter::empty()).into())
}
