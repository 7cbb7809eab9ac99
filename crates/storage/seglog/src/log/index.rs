//! The sparse index of a segment, with an entry about every 64 KiB.
//!
//! Each entry has an offset, a file position, and the largest timestamp so far, so one list serves lookups by offset
//! and by time. The index can be rebuilt from the segment, so its file is neither synced nor trusted: each entry has a
//! checksum, and the batch that it points to is verified like any other.

use model::{Offset, Timestamp};
use wire::index::{INDEX_ENTRY_BYTES, IndexEntry};
use wire::segment::SEGMENT_HEADER_BYTES;

use super::stored::StoredHeader;

/// The minimum distance between entries, in bytes of the segment.
const STEP: u64 = 64 * 1024;
pub(super) const FIRST_BATCH: u64 = SEGMENT_HEADER_BYTES as u64;

/// The in-memory index of a segment. Until the older entries are loaded, it covers only the most recently appended
/// batches.
#[derive(Debug, Clone)]
pub(super) struct Index {
    entries: Vec<IndexEntry>,
    /// The segment position from which entries are in memory. Earlier entries are not loaded.
    known_from: u64,
    newest: Timestamp,
}

impl Index {
    /// Creates an index that covers only future appends to a segment of `known_from` bytes whose largest timestamp is
    /// `newest`.
    pub(super) const fn from(known_from: u64, newest: Timestamp) -> Self {
        Self {
            entries: Vec::new(),
            known_from,
            newest,
        }
    }

    pub(super) fn note(&mut self, header: &StoredHeader, position: u64) {
        self.newest = self.newest.max(header.max_timestamp);
        let step_over = self
            .entries
            .last()
            .is_none_or(|last| position - u64::from(last.position) >= STEP);
        let Ok(position) = u32::try_from(position) else {
            return;
        };
        if step_over {
            self.entries.push(IndexEntry {
                timestamp: self.newest,
                offset: header.base,
                position,
            });
        }
    }

    /// Returns the position from which to scan for `offset`, or `None` if the older part of the index must be loaded
    /// first.
    pub(super) fn locate(&self, offset: Offset) -> Option<u64> {
        let after = self.entries.partition_point(|entry| entry.offset <= offset);
        self.position_before(after)
    }

    /// Returns the position and running maximum timestamp of the last entry before `offset`.
    pub(super) fn entry_before(&self, offset: Offset) -> (u64, Timestamp) {
        let after = self.entries.partition_point(|entry| entry.offset < offset);
        let line = after.checked_sub(1).and_then(|at| self.entries.get(at));
        match line {
            Some(line) => (u64::from(line.position), line.timestamp),
            None => (FIRST_BATCH, Timestamp::default()),
        }
    }

    /// Returns the position from which to scan for the first batch with a timestamp of at least `timestamp`.
    pub(super) fn locate_time(&self, timestamp: Timestamp) -> Option<u64> {
        let after = self
            .entries
            .partition_point(|entry| entry.timestamp < timestamp);
        self.position_before(after)
    }

    fn position_before(&self, line: usize) -> Option<u64> {
        match line
            .checked_sub(1)
            .and_then(|before| self.entries.get(before))
        {
            Some(entry) => Some(u64::from(entry.position)),
            None => self.is_complete().then_some(FIRST_BATCH),
        }
    }

    pub(super) const fn is_complete(&self) -> bool {
        self.known_from <= FIRST_BATCH
    }

    pub(super) const fn known_from(&self) -> u64 {
        self.known_from
    }

    /// Returns the position of the last entry, from which a scan can extend the index.
    pub(super) fn last_position(&self) -> u64 {
        self.entries
            .last()
            .map_or(FIRST_BATCH, |last| u64::from(last.position))
    }

    pub(super) fn complete_with(&mut self, mut older: Self) {
        older
            .entries
            .retain(|entry| u64::from(entry.position) < self.known_from);
        older.entries.append(&mut self.entries);
        self.entries = older.entries;
        self.newest = self.newest.max(older.newest);
        self.known_from = FIRST_BATCH;
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        self.entries.iter().flat_map(IndexEntry::encode).collect()
    }

    pub(super) const fn file_bytes_max(segment_bytes: u64) -> u64 {
        (segment_bytes / STEP + 2) * INDEX_ENTRY_BYTES as u64
    }

    /// Decodes an index file. Returns `None` if it is empty or corrupt.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let entries = IndexEntry::decode_all(bytes).ok()?;
        let newest = entries.last()?.timestamp;
        Some(Self {
            entries,
            known_from: FIRST_BATCH,
            newest,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(base: u64, time: i64) -> StoredHeader {
        let base = Offset::new(base).unwrap();
        StoredHeader {
            length: 1000,
            base,
            last: base.saturating_add(9),
            epoch: [0; 4],
            max_timestamp: Timestamp::from_millis(time).unwrap(),
        }
    }

    /// Indexes batches of ten records, 32 KiB apart, with non-monotonic timestamps.
    fn index() -> Index {
        let mut index = Index::from(FIRST_BATCH, Timestamp::default());
        for (n, time) in [10, 50, 20, 30, 60, 70].into_iter().enumerate() {
            index.note(
                &header(n as u64 * 10, time),
                FIRST_BATCH + n as u64 * STEP / 2,
            );
        }
        index
    }

    #[test]
    fn an_offset_lookup_starts_at_the_preceding_entry() {
        let cases = [(0, 0), (19, 0), (20, 1), (39, 1), (40, 2), (1000, 2)];
        for (offset, steps) in cases {
            let position = index().locate(Offset::new(offset).unwrap());
            assert_eq!(position, Some(FIRST_BATCH + steps * STEP), "{offset}");
        }
    }

    #[test]
    fn a_time_lookup_never_starts_past_its_batch() {
        let cases = [(5, 0), (10, 0), (11, 0), (50, 0), (51, 1), (60, 1), (61, 2)];
        for (time, steps) in cases {
            let position = index().locate_time(Timestamp::from_millis(time).unwrap());
            assert_eq!(position, Some(FIRST_BATCH + steps * STEP), "{time}");
        }
    }

    #[test]
    fn an_index_file_round_trips_and_damage_is_detected() {
        let bytes = index().encode();
        let position = Index::decode(&bytes)
            .unwrap()
            .locate(Offset::new(25).unwrap());
        assert_eq!(position, Some(FIRST_BATCH + STEP));
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 4;
            assert!(Index::decode(&damaged).is_none(), "{at}");
        }
    }

    #[test]
    fn older_index_entries_are_prepended() {
        let whole = index();
        let mut newer = Index::from(FIRST_BATCH + 2 * STEP, Timestamp::from_millis(50).unwrap());
        newer.note(&header(40, 60), FIRST_BATCH + 2 * STEP);
        assert_eq!(newer.locate(Offset::new(20).unwrap()), None);
        newer.complete_with(whole.clone());
        assert_eq!(newer.encode(), whole.encode());
    }
}
