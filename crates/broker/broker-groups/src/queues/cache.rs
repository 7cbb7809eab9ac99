//! The records that a queue has read ahead, so that their first delivery needs no second read.

use model::Record;
use queue::{DenseMap, GrantedLease, MessageNumber};
use wire::Batch;

const BYTES_MAX: usize = 4 << 20;
/// The approximate memory of a cached record or batch, apart from its contents.
const OVERHEAD_BYTES: usize = 256;

#[derive(Debug, Default)]
pub(super) struct RecordCache {
    /// The entries, keyed by the number of their first message.
    entries: DenseMap<MessageNumber, CacheEntry>,
    bytes: usize,
}

/// A cached record or batch. It is a copy, so that it does not pin a read buffer in memory.
#[derive(Debug)]
pub(super) enum CacheEntry {
    Record(Record),
    /// A stored batch, for a share consumer that leases all its records.
    Batch(Box<Batch>),
}

impl RecordCache {
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn fits(record: &Record) -> bool {
        record.size() + OVERHEAD_BYTES <= BYTES_MAX
    }

    /// Adds an entry, and evicts the oldest entries if the cache is full. A queue reads that far ahead only if its
    /// oldest messages are blocked, so those are the least likely to be delivered soon.
    pub(super) fn insert(&mut self, number: MessageNumber, cached: CacheEntry) {
        self.bytes += cached.cost();
        self.entries.insert(number, cached);
        while self.bytes > BYTES_MAX
            && let Some(oldest) = self.entries.first_key()
        {
            self.take(oldest);
        }
    }

    pub(super) fn take(&mut self, number: MessageNumber) -> Option<CacheEntry> {
        let cached = self.entries.remove(number)?;
        self.bytes -= cached.cost();
        Some(cached)
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }
}

impl CacheEntry {
    fn cost(&self) -> usize {
        OVERHEAD_BYTES
            + match self {
                Self::Record(record) => record.size(),
                Self::Batch(batch) => batch.bytes().len(),
            }
    }
}

/// Returns true if `grants` begins with one lease for each record of `batch`, in order and all with the same attempt
/// number.
pub(super) fn is_granted(batch: &Batch, grants: &[GrantedLease]) -> bool {
    let Some(own @ [first, ..]) = grants.get(..batch.header().record_count as usize) else {
        return false;
    };
    let mut own = own.iter().enumerate();
    own.all(|(at, it)| it.lease == first.lease.after(at) && it.attempt == first.attempt)
}
