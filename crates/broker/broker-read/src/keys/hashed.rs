//! A table that maps the hash of each key to its last record in each log. An entry takes about 36 bytes, regardless of
//! the key's length.
//!
//! The table is a cache. If not all keys fit in memory, it answers lookups for the keys that it has, and callers read
//! the log for the other keys.

use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::ops::Range;
use std::time::Duration;

use broker_api::GapReason;
use broker_partitions::node::Node;
use memory::PoolShare;
use model::{Offset, PartitionIndex, Timestamp, TopicId};
use sorted::SortedMap;
use tokio::time::Instant;
use wire::RecordVersion;

use super::{KeyIndexState, KeyTable, KeyTableInput};

/// The number of buckets. Many small buckets grow in small steps, whereas a single hash table would double its memory, and need
/// three times as much while it does.
const BUCKETS: u16 = 4096;
/// A full bucket grows by this fraction (1/n).
const GROWTH_DIVISOR: usize = 8;
const ENTRY_BYTES: usize = size_of::<Entry>() + size_of::<Entry>() / GROWTH_DIVISOR;
const BUCKET_BYTES: usize = 96;
const TABLE_BYTES: usize = 1024;
/// A table is built again after this time, which drops the keys that retention or compaction has removed.
const AGE_MAX: Duration = Duration::from_secs(24 * 3600);
/// Like [`AGE_MAX`], for a table that does not cover all keys.
const INCOMPLETE_AGE_MAX: Duration = Duration::from_secs(600);

#[derive(Debug)]
pub(crate) struct HashedKeyTable {
    /// The buckets, each sorted by hash. All entries of a key belong to the same generation, that is, to the same topic
    /// or predecessor.
    buckets: SortedMap<u16, Vec<Entry>>,
    /// A hasher with a secret key, so that publishers cannot cause collisions.
    hasher: RandomState,
    coverage: KeyCoverage,
    memory: PoolShare,
    built_at: Instant,
}

/// An index's knowledge of one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum KeyLookup {
    /// The key's last record in each log of the latest link (topic or predecessor) that has the key. Some of these
    /// records may have been deleted since.
    In(TopicId, Vec<RecordVersion>),
    Absent,
    /// The index cannot tell, so the caller must search the logs.
    Unknown,
}

/// The last record of a key in one log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LastRecord {
    pub(super) version: RecordVersion,
    /// True if a record of this key has followed one with a later timestamp in this log.
    pub(super) is_backdated: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum KeyCoverage {
    Complete,
    /// A key was omitted for lack of memory. No further keys are added, because the newest record of such a key may
    /// have been omitted too.
    Partial,
    /// Some records were damaged, and the newest record of any key may be among them.
    Unreliable,
}

/// A hash of 88 bits. Among ten million keys, the probability of a collision is below 10⁻¹².
type KeyHash = [u8; 11];

#[derive(Debug, Clone, Copy)]
struct Entry {
    hash: KeyHash,
    is_backdated: bool,
    generation: u16,
    partition: u16,
    offset: Offset,
    timestamp: Timestamp,
}

impl KeyIndexState<HashedKeyTable> {
    pub(crate) fn look_up(&self, key: &[u8]) -> KeyLookup {
        if self.progress.is_in_predecessor {
            return KeyLookup::Unknown;
        }
        let versions = Vec::from_iter(self.last_records(key).map(|it| it.version));
        match versions.first() {
            Some(first) => match self.progress.cursor.link_of(first.generation) {
                Some(link) => KeyLookup::In(link, versions),
                None => KeyLookup::Unknown,
            },
            None if self.coverage == KeyCoverage::Complete => KeyLookup::Absent,
            None => KeyLookup::Unknown,
        }
    }
}

impl HashedKeyTable {
    pub(super) fn new(mut memory: PoolShare) -> Self {
        memory.set(TABLE_BYTES);
        Self {
            buckets: SortedMap::new(),
            hasher: RandomState::new(),
            coverage: KeyCoverage::Complete,
            memory,
            built_at: Instant::now(),
        }
    }

    /// Returns the last record of a key in each log, or none if the table does not have the key.
    pub(super) fn last_records(&self, key: &[u8]) -> impl Iterator<Item = LastRecord> {
        let hash = self.hash(key);
        let bucket = self.buckets.get(&bucket_of(hash));
        let entries = bucket.and_then(|it| it.get(entries_of(it, hash)));
        entries.into_iter().flatten().map(|it| LastRecord {
            version: it.version(),
            is_backdated: it.is_backdated,
        })
    }

    /// Adds the next record of a log.
    fn insert(&mut self, key: &[u8], version: RecordVersion) {
        let Ok(generation) = version.generation.try_into() else {
            return self.give_up();
        };
        let Ok(partition) = version.partition.0.try_into() else {
            return self.give_up();
        };
        let mut entry = Entry {
            hash: self.hash(key),
            is_backdated: false,
            generation,
            partition,
            offset: version.offset,
            timestamp: version.timestamp,
        };

        let bucket = self.buckets.get_mut(&bucket_of(entry.hash));
        let bucket = bucket.map(Vec::as_mut_slice).unwrap_or_default();
        let range = entries_of(bucket, entry.hash);
        let known = bucket.get_mut(range.clone()).unwrap_or_default();
        match known.first().map(|it| it.generation) {
            None if self.coverage == KeyCoverage::Complete => self.add(entry, range),
            None => {}
            Some(latest) if latest > generation => {}
            Some(latest) if latest < generation => {
                self.remove(entry.hash, range.clone());
                self.add(entry, range.start..range.start);
            }
            Some(_) => match known.iter_mut().find(|it| it.partition == partition) {
                Some(last) => {
                    entry.is_backdated = last.is_backdated || entry.timestamp < last.timestamp;
                    *last = entry;
                }
                None => self.add(entry, range),
            },
        }
    }

    /// Adds an entry to the other entries of its key. If there is no memory for it, the whole key is dropped, because a lookup
    /// needs all of its entries.
    fn add(&mut self, entry: Entry, others: Range<usize>) {
        let mut cost = ENTRY_BYTES;
        if !self.buckets.contains_key(&bucket_of(entry.hash)) {
            cost += BUCKET_BYTES;
        }
        if cost > self.memory.room() {
            self.remove(entry.hash, others);
            self.coverage = KeyCoverage::Partial;
            return;
        }

        self.memory.set(self.memory.bytes() + cost);
        let bucket = self.buckets.entry(bucket_of(entry.hash)).or_default();
        if bucket.len() == bucket.capacity() {
            bucket.reserve_exact(1.max(bucket.len() / GROWTH_DIVISOR));
        }
        bucket.insert(others.end, entry);
    }

    fn remove(&mut self, hash: KeyHash, entries: Range<usize>) {
        if let Some(bucket) = self.buckets.get_mut(&bucket_of(hash)) {
            let freed = bucket.drain(entries).count() * ENTRY_BYTES;
            bucket.shrink_to(bucket.len() + bucket.len() / GROWTH_DIVISOR);
            self.memory.set(self.memory.bytes() - freed);
        }
    }

    fn give_up(&mut self) {
        self.clear();
        self.coverage = KeyCoverage::Unreliable;
    }

    fn hash(&self, key: &[u8]) -> KeyHash {
        let mut hasher = self.hasher.build_hasher();
        hasher.write_usize(key.len());
        hasher.write(key);
        let first = hasher.finish();
        hasher.write_u8(0);
        let bits = u128::from(hasher.finish()) << u64::BITS | u128::from(first);
        let [hash @ .., _, _, _, _, _] = bits.to_le_bytes();
        hash
    }
}

impl KeyTable for HashedKeyTable {
    fn prepare(&mut self, _: &Node) -> bool {
        let age = self.built_at.elapsed();
        match self.coverage {
            KeyCoverage::Complete => age < AGE_MAX,
            // Rebuild only if the table can grow by at least half, so that all attempts together cost only a few times as much
            // as the final one.
            KeyCoverage::Partial if self.memory.room() > self.memory.bytes() / 2 => false,
            KeyCoverage::Partial | KeyCoverage::Unreliable => age < INCOMPLETE_AGE_MAX,
        }
    }

    fn clear(&mut self) {
        self.buckets.clear();
        self.memory.set(TABLE_BYTES);
        self.coverage = KeyCoverage::Complete;
        self.built_at = Instant::now();
    }

    fn apply(&mut self, _: &Node, read: &KeyTableInput<'_>) {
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

const fn bucket_of([low, high, ..]: KeyHash) -> u16 {
    u16::from_le_bytes([low, high]) % BUCKETS
}

/// Returns the indexes of a key's entries in its bucket.
fn entries_of(bucket: &[Entry], hash: KeyHash) -> Range<usize> {
    let first = bucket.partition_point(|it| it.hash < hash);
    let same = bucket.iter().skip(first).take_while(|it| it.hash == hash);
    first..first + same.count()
}

#[cfg(test)]
mod tests {
    use memory::FairPool;
    use proptest::prelude::*;

    use super::*;

    fn version(offset: u64) -> RecordVersion {
        RecordVersion {
            generation: 0,
            partition: PartitionIndex(0),
            offset: Offset::new(offset).unwrap(),
            timestamp: Timestamp::default(),
        }
    }

    fn newest(table: &HashedKeyTable, key: &[u8]) -> Option<RecordVersion> {
        RecordVersion::newest(table.last_records(key).map(|it| it.version))
    }

    /// Returns the version of a record in a log. Each generation has three logs.
    fn in_log(log: usize, offset: usize, millis: i64) -> RecordVersion {
        RecordVersion {
            generation: log / 3,
            partition: PartitionIndex(log as u32 % 3),
            timestamp: Timestamp::from_millis(millis).unwrap(),
            ..version(offset as u64)
        }
    }

    proptest! {
        /// Each record has a key, a log, a timestamp, and is either kept or left to compaction.
        #[test]
        fn a_value_depends_neither_on_the_order_of_the_logs_nor_on_compaction(
            arrivals in prop::collection::vec((0..3_u8, 0..5_usize, 0..6_i64, any::<bool>()), 1..30),
            bytes in prop_oneof![Just(1 << 20), TABLE_BYTES..TABLE_BYTES + 600],
        ) {
            let pool = FairPool::with_reserve(bytes, 0);
            let mut table = HashedKeyTable::new(pool.share());
            let mut last_in_log = SortedMap::new();
            for (at, &(key, log, millis, is_kept)) in arrivals.iter().enumerate() {
                let offset = arrivals[..at].iter().filter(|it| it.1 == log).count();
                let is_last = arrivals[at + 1..].iter().all(|it| (it.0, it.1) != (key, log));
                if is_kept || is_last {
                    table.insert(&[key], in_log(log, offset, millis));
                }
                last_in_log.insert((key, log), (log / 3, millis, offset, log));
            }

            for key in 0..3 {
                let of_key = last_in_log.iter().filter(|((it, _), _)| *it == key);
                let value = of_key.map(|(_, rank)| *rank).max();
                let value = value.map(|(_, millis, offset, log)| in_log(log, offset, millis));
                let found = newest(&table, &[key]);
                if found.is_some() || table.coverage == KeyCoverage::Complete {
                    prop_assert_eq!(found, value);
                }
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_table_counts_all_of_its_memory_and_stays_within_its_budget() {
        let pool = FairPool::with_reserve(2 << 20, 0);
        let mut table = HashedKeyTable::new(pool.share());
        for n in (0..60_000_u64).chain(0..60_000) {
            table.insert(&n.to_be_bytes(), version(n));
        }
        let slots: usize = table.buckets.values().map(Vec::capacity).sum();
        let kept: usize = table.buckets.values().map(Vec::len).sum();
        assert!(slots * size_of::<Entry>() < pool.used() && pool.used() <= 2 << 20);
        assert!(kept > 45_000 && table.coverage == KeyCoverage::Partial);
        for n in 0..60_000_u64 {
            let expected = (n < kept as u64).then(|| version(n));
            assert_eq!(newest(&table, &n.to_be_bytes()), expected);
        }
        drop(table);
        assert_eq!(pool.used(), 0);
    }
}
