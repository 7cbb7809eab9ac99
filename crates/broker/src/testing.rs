//! For the simulator, which runs several brokers on one thread, in the same order for the same seed; and for fuzz targets,
//! which want decoders as functions of bytes.

use std::cell::RefCell;
use std::time::Duration;

use bytes::Bytes;
use model::Offset;

use crate::gossip::interest;
use crate::replica::producers::ProducerTable;
use crate::topic::duplicates::Duplicates;

type Draw = Box<dyn FnMut() -> Duration>;

thread_local! {
    static DISK_TIME: RefCell<Option<Draw>> = const { RefCell::new(None) };
}

/// From now on what blocks runs on this thread, after a time that is drawn for each piece of work; or on
/// threads of its own again.
pub fn simulate_disk_time(draw: Option<Draw>) {
    DISK_TIME.set(draw);
}

pub(crate) fn disk_time() -> Option<Duration> {
    DISK_TIME.with_borrow_mut(|draw| draw.as_mut().map(|draw| draw()))
}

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
