//! A table from the hash of each key to its newest record, in about 36 bytes for a key of any length.
//!
//! It is a cache: without memory for all keys it answers for those that it has, and callers read the log for the others.

use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::time::Duration;

use broker_api::GapReason;
use broker_partitions::node::Node;
use broker_partitions::topic::Topic;
use memory::PoolShare;
use model::{Delivered, Offset, PartitionIndex, Timestamp, TopicId};
use sorted::SortedMap;
use tokio::time::Instant;
use wire::RecordVersion;

use super::{IndexState, IndexedRead, KeyTable};

/// Many small buckets grow in small steps. One hash table would double its memory, and need three times as much to do so.
const BUCKETS: u32 = 4096;
/// A full bucket grows by this fraction (1/n).
const GROWTH_DIVISOR: usize = 8;
const ENTRY_BYTES: usize = size_of::<Entry>() + size_of::<Entry>() / GROWTH_DIVISOR;
const BUCKET_BYTES: usize = 96;
const TABLE_BYTES: usize = 1024;
/// A table is built again after this time, which drops the keys that retention or compaction has removed.
const AGE_MAX: Duration = Duration::from_secs(24 * 3600);
/// The same for a table that cannot answer for all keys.
const INCOMPLETE_AGE_MAX: Duration = Duration::from_secs(600);

#[derive(Debug)]
pub(crate) struct HashedKeys {
    /// Each is sorted by hash.
    buckets: SortedMap<u32, Vec<Entry>>,
    /// Has a secret key, so that publishers cannot choose collisions.
    hasher: RandomState,
    coverage: Coverage,
    memory: PoolShare,
    built_at: Instant,
}

/// An index's knowledge of one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyLookup {
    /// Its newest record is at this place, unless that has been deleted since.
    At(TopicId, PartitionIndex, Offset),
    Absent,
    /// Only the log can tell.
    Unknown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Coverage {
    Complete,
    /// A key was left out for lack of memory. No further one is added, because its newest record may have been left out too.
    Partial,
    /// Some records were damaged, and any key may have its newest one among them.
    Unreliable,
}

/// 96 bits. Among ten million keys, two have the same with a probability below 10⁻¹⁵.
type KeyHash = [u32; 3];

#[derive(Debug, Clone, Copy)]
struct Entry {
    hash: KeyHash,
    generation: u16,
    partition: u16,
    offset: Offset,
    timestamp: Timestamp,
}

impl IndexState<HashedKeys> {
    pub(crate) fn look_up(&self, key: &[u8]) -> KeyLookup {
        if self.progress.is_in_predecessor {
            return KeyLookup::Unknown;
        }
        match self.newest(key) {
            Some(it) => match self.progress.cursor.link_of(it.generation) {
                Some(link) => KeyLookup::At(link, it.partition, it.offset),
                None => KeyLookup::Unknown,
            },
            None if self.coverage == Coverage::Complete => KeyLookup::Absent,
            None => KeyLookup::Unknown,
        }
    }

    /// Returns the newest record with the key of this record of `link`, if that is a later one.
    pub(super) fn successor_of(&self, link: &Topic, record: &Delivered) -> Option<RecordVersion> {
        let own = RecordVersion::of(self.progress.cursor.generation_of(link.id), record);
        let newest = self.newest(record.record.key.as_ref()?)?;
        // Of a batch in two origin logs, the index may have one copy and the reader the other.
        let may_be_copy = newest.timestamp == own.timestamp
            && newest.partition != own.partition
            && link.duplicates().is_some_and(|it| it.has_pairs());
        (newest.supersedes(&own) && !may_be_copy).then_some(newest)
    }
}

impl HashedKeys {
    pub(super) fn new(mut memory: PoolShare) -> Self {
        memory.set(TABLE_BYTES);
        Self {
            buckets: SortedMap::new(),
            hasher: RandomState::new(),
            coverage: Coverage::Complete,
            memory,
            built_at: Instant::now(),
        }
    }

    fn newest(&self, key: &[u8]) -> Option<RecordVersion> {
        let hash = self.hash(key);
        let bucket = self.buckets.get(&bucket_of(hash))?;
        let at = bucket.binary_search_by_key(&hash, |it| it.hash).ok()?;
        bucket.get(at).map(Entry::version)
    }

    fn insert(&mut self, key: &[u8], version: RecordVersion) {
        let hash = self.hash(key);
        let (Ok(generation), Ok(partition)) = (
            version.generation.try_into(),
            version.partition.0.try_into(),
        ) else {
            return self.give_up();
        };
        let entry = Entry {
            hash,
            generation,
            partition,
            offset: version.offset,
            timestamp: version.timestamp,
        };
        let bucket = self.buckets.get_mut(&bucket_of(hash));
        let cost = ENTRY_BYTES + bucket.as_ref().map_or(BUCKET_BYTES, |_| 0);
        let bucket = bucket.map(Vec::as_mut_slice).unwrap_or_default();
        let at = bucket.partition_point(|it| it.hash < hash);
        if let Some(known) = bucket.get_mut(at).filter(|it| it.hash == hash) {
            if version.supersedes(&known.version()) {
                *known = entry;
            }
        } else if self.coverage == Coverage::Complete && cost <= self.memory.room() {
            self.memory.set(self.memory.bytes() + cost);
            let bucket = self.buckets.entry(bucket_of(hash)).or_default();
            if bucket.len() == bucket.capacity() {
                bucket.reserve_exact(1.max(bucket.len() / GROWTH_DIVISOR));
            }
            bucket.insert(at, entry);
        } else if self.coverage == Coverage::Complete {
            self.coverage = Coverage::Partial;
        }
    }

    fn give_up(&mut self) {
        self.clear();
        self.coverage = Coverage::Unreliable;
    }

    fn hash(&self, key: &[u8]) -> KeyHash {
        let mut hasher = self.hasher.build_hasher();
        hasher.write_usize(key.len());
        hasher.write(key);
        let first = hasher.finish();
        hasher.write_u8(0);
        [first, first >> u32::BITS, hasher.finish()].map(|bits| bits as u32)
    }
}

impl KeyTable for HashedKeys {
    fn prepare(&mut self, _: &Node) -> bool {
        let age = self.built_at.elapsed();
        match self.coverage {
            Coverage::Complete => age < AGE_MAX,
            // Each attempt is half as large again as the last, so that all of them cost a few times the final one.
            Coverage::Partial if self.memory.room() > self.memory.bytes() / 2 => false,
            Coverage::Partial | Coverage::Unreliable => age < INCOMPLETE_AGE_MAX,
        }
    }

    fn clear(&mut self) {
        self.buckets.clear();
        self.memory.set(TABLE_BYTES);
        self.coverage = Coverage::Complete;
        self.built_at = Instant::now();
    }

    fn apply(&mut self, _: &Node, read: &IndexedRead<'_>) {
        let polled = read.polled;
        if polled.gaps.iter().any(|it| it.reason == GapReason::Damaged) {
            self.give_up();
        }
        let generation = read.cursor.generation_of(polled.cursor.topic());
        for found in &polled.records {
            if let Some(key) = &found.record.key {
                self.insert(key, RecordVersion::of(generation, found));
            }
        }
    }
}

impl Entry {
    fn version(&self) -> RecordVersion {
        RecordVersion {
            generation: self.generation.into(),
            partition: PartitionIndex(self.partition.into()),
            offset: self.offset,
            timestamp: self.timestamp,
        }
    }
}

const fn bucket_of([bits, ..]: KeyHash) -> u32 {
    bits % BUCKETS
}

#[cfg(test)]
mod tests {
    use memory::FairPool;

    use super::*;

    fn version(offset: u64) -> RecordVersion {
        RecordVersion {
            generation: 0,
            partition: PartitionIndex(0),
            offset: Offset::new(offset).unwrap(),
            timestamp: Timestamp::default(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_table_counts_all_of_its_memory_and_stays_within_its_budget() {
        let pool = FairPool::with_reserve(2 << 20, 0);
        let mut table = HashedKeys::new(pool.share());
        for n in (0..60_000_u64).chain(0..60_000) {
            table.insert(&n.to_be_bytes(), version(n));
        }
        let slots: usize = table.buckets.values().map(Vec::capacity).sum();
        let kept: usize = table.buckets.values().map(Vec::len).sum();
        assert!(slots * size_of::<Entry>() < pool.used() && pool.used() <= 2 << 20);
        assert!(kept > 45_000 && table.coverage == Coverage::Partial);
        for n in 0..60_000_u64 {
            let expected = (n < kept as u64).then(|| version(n));
            assert_eq!(table.newest(&n.to_be_bytes()), expected);
        }
        drop(table);
        assert_eq!(pool.used(), 0);
    }
}
