//! The candidate values for republishing to a compacted topic, and their comparison with the values that the topic
//! already has.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::ops::RangeInclusive;

use model::{Delivered, PartitionIndex, Record, TopicId};
use wire::RecordVersion;

use super::StoredRange;

/// The peak memory per key, which is reached while its hash table grows.
pub(super) const KEY_BYTES: usize = 336;

/// Two independent hashes of a key.
type KeyHash = (u64, u64);

/// The newest local record of each key.
pub(super) struct NewestRecords<'a> {
    pub(super) ranges: &'a [StoredRange],
    /// The last record of each key in the log that is being added.
    last_in_log: HashMap<KeyHash, RecordVersion>,
    candidates: HashMap<KeyHash, RepublishCandidate>,
    hashers: (RandomState, RandomState),
    /// The range that a key's first hash must lie in for this pass. Keys that do not fit in memory are left to later passes.
    hashes: RangeInclusive<u64>,
}

struct RepublishCandidate {
    version: RecordVersion,
    /// The latest link (the target topic or one of its predecessors) in which the comparison has found the key.
    link: Option<TopicId>,
    /// The logs of that link whose last record of the key is at least as new as the candidate.
    beaten_in: Vec<PartitionIndex>,
}

impl<'a> NewestRecords<'a> {
    pub(super) fn new(ranges: &'a [StoredRange]) -> Self {
        Self {
            ranges,
            last_in_log: HashMap::new(),
            candidates: HashMap::new(),
            hashers: Default::default(),
            hashes: 0..=u64::MAX,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.last_in_log.len() + self.candidates.len()
    }

    /// Adds the next local record of a log. Call [`Self::finish_log`] before the first one of another log.
    pub(super) fn add(&mut self, delivered: &Delivered, keys_max: usize) {
        if let Some(key) = self.key_of(&delivered.record) {
            self.last_in_log
                .insert(key, RecordVersion::of(0, delivered));
        }
        if self.len() > keys_max {
            let first = *self.hashes.start();
            let last = first.midpoint(*self.hashes.end());
            self.hashes = first..=last;
            self.last_in_log.retain(|(hash, _), _| *hash <= last);
            self.candidates.retain(|(hash, _), _| *hash <= last);
        }
    }

    #[expect(clippy::iter_over_hash_type, reason = "keys are independent")]
    pub(super) fn finish_log(&mut self) {
        for (key, version) in std::mem::take(&mut self.last_in_log) {
            let known = self.candidates.entry(key).or_insert(RepublishCandidate {
                version,
                link: None,
                beaten_in: Vec::new(),
            });
            if version.outranks(&known.version) {
                known.version = version;
            }
        }
    }

    /// Compares a key's candidate with the next record of the topic, whose links are read in order.
    pub(super) fn compare(&mut self, link: TopicId, stored: &Delivered) {
        let key = self.key_of(&stored.record);
        let Some(candidate) = key.and_then(|it| self.candidates.get_mut(&it)) else {
            return;
        };
        let own = candidate.version;

        // Reading the topic on this node may still return the records that are being republished, and the earlier records of
        // their log. Those must not count against the candidate.
        let is_earlier = stored.partition == own.partition && stored.offset < own.offset;
        let is_own = self.ranges.iter().any(|it| {
            (it.log.topic, it.log.index) == (link, stored.partition)
                && (is_earlier || it.offsets.contains(&stored.offset))
        });
        if is_own {
            return;
        }

        // Only the last record of each log in the latest link counts, because compaction may or may not have removed the other
        // records.
        if candidate.link.replace(link) != Some(link) {
            candidate.beaten_in.clear();
        }
        candidate.beaten_in.retain(|it| *it != stored.partition);
        if Some(own.timestamp) <= stored.record.timestamp {
            candidate.beaten_in.push(stored.partition);
        }
    }

    /// Returns true if a local record must be republished. If the record is its key's candidate, also removes that
    /// candidate.
    pub(super) fn take(&mut self, delivered: &Delivered) -> bool {
        let version = RecordVersion::of(0, delivered);
        let is_candidate = |key: &KeyHash| {
            let candidate = self.candidates.get(key);
            candidate.is_some_and(|it| it.version == version)
        };
        let key = self.key_of(&delivered.record).filter(is_candidate);
        let taken = key.and_then(|it| self.candidates.remove(&it));
        taken.is_some_and(|it| it.beaten_in.is_empty())
    }

    /// Starts the next pass, for the keys that did not fit in memory. Returns false if there are none.
    pub(super) fn begin_next_pass(&mut self) -> bool {
        let Some(next) = self.hashes.end().checked_add(1) else {
            return false;
        };
        self.hashes = next..=u64::MAX;
        self.candidates.clear();
        true
    }

    fn key_of(&self, record: &Record) -> Option<KeyHash> {
        let key = record.key.as_ref()?;
        let hashes = (self.hashers.0.hash_one(key), self.hashers.1.hash_one(key));
        self.hashes.contains(&hashes.0).then_some(hashes)
    }
}
