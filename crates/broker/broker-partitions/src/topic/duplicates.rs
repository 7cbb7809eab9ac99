//! Detects batches that are stored in two origin logs of a gossip topic.
//!
//! A publisher that gets no response retries on another node, although the first node may have the batch or accept it
//! later. Origin logs have one writer and are append-only, so both copies stay. A reader whose cursor has passed one
//! copy skips the other.

mod codec;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};

use memory::PoolShare;
use model::{Offset, PartitionId, PartitionIndex, ProducerEpoch, ProducerId, TopicId};
use parking_lot::Mutex;
use seglog::{Bounds, ReadError, Store};
use sorted::SortedMap;
use wire::BatchHeader;
use wire::batch::Producer;

use crate::log_reader::{BatchVisibility, LogReader};

const PRODUCERS_MAX: usize = 10_000;
/// The number of batches that can be paired before they are on disk.
const RECENT_MAX: usize = 64;
const PAIRS_MAX: usize = 100_000;
/// A producer that changes its node starts a new run. Only its last few batches can be retried.
const RUNS_PER_PRODUCER_MAX: usize = 8;
/// The approximate memory of the entries, in chunks that are half full.
const PRODUCER_BYTES: usize = 192;
const PAIR_BYTES: usize = 64;
/// The size and the maximum number of reads when searching another log for a batch.
const READS_MAX: usize = 16;

/// An origin log and an offset in it.
pub(crate) type Spot = (PartitionIndex, Offset);

/// One topic's sequence ranges per producer and log, and its known pairs of duplicates.
#[derive(Debug, Default)]
pub struct DuplicateTracker {
    known: Mutex<DuplicateTable>,
    /// Lets readers skip the lock in the usual case.
    has_pairs: AtomicBool,
    is_changed: AtomicBool,
}

#[derive(Debug, Default)]
struct DuplicateTable {
    runs: SortedMap<(ProducerId, ProducerEpoch), Vec<Run>>,
    /// Each pair is stored in both directions.
    pairs: SortedMap<Spot, Spot>,
    /// The latest batches with their places, oldest first.
    recent: VecDeque<(Producer, Spot)>,
    /// The end offset of each log when the table was saved.
    ends: SortedMap<PartitionIndex, Offset>,
    memory: Option<PoolShare>,
}

/// A contiguous range of one producer's sequence numbers in one log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Run {
    log: PartitionIndex,
    from: u32,
    to: u32,
}

impl DuplicateTable {
    pub(crate) fn note(
        &mut self,
        log: PartitionIndex,
        header: &BatchHeader,
    ) -> Option<PartitionIndex> {
        let producer = header.producer?;
        let from = producer.base_sequence.to_wire().cast_unsigned();
        let to = from.saturating_add(header.record_count);
        let key = (producer.id, producer.epoch);
        if !self.runs.contains_key(&key) {
            self.make_room();
        }
        let runs = self.runs.entry(key).or_default();
        let has_it = |run: &&Run| run.from <= from && to <= run.to;
        let other = runs.iter().filter(has_it).find(|run| run.log != log);
        let other = other.map(|run| run.log);
        if !runs.iter().filter(has_it).any(|run| run.log == log) {
            match runs.iter_mut().find(|run| run.log == log && run.to == from) {
                Some(run) => run.to = to,
                None => runs.push(Run { log, from, to }),
            }
        }
        runs.drain(..runs.len().saturating_sub(RUNS_PER_PRODUCER_MAX));
        other
    }

    fn pair(&mut self, a: Spot, b: Spot) {
        self.pairs.insert(a, b);
        self.pairs.insert(b, a);
        while self.pairs.len() > PAIRS_MAX
            || self.is_short(PoolShare::is_overdrawn) && self.pairs.len() > 2
        {
            self.pairs.pop_first();
        }
    }

    /// Evicts the oldest producers before another is added. Ids increase over time, so they are the first.
    fn make_room(&mut self) {
        if self.runs.len() >= PRODUCERS_MAX || self.is_short(|it| it.room() == 0) {
            self.runs.pop_first();
        }
        while self.is_short(PoolShare::is_overdrawn) && self.runs.pop_first().is_some() {}
    }

    /// Updates the table's share of the budget, and applies `test` to it.
    fn is_short(&mut self, test: fn(&PoolShare) -> bool) -> bool {
        let bytes = self.runs.len() * PRODUCER_BYTES + self.pairs.len() * PAIR_BYTES;
        self.memory.as_mut().is_some_and(|memory| {
            memory.set(bytes);
            test(memory)
        })
    }
}

impl DuplicateTracker {
    /// Makes the table count towards a budget, and evict producers when that is used up.
    #[must_use]
    pub fn within(mut self, memory: PoolShare) -> Self {
        let known = self.known.get_mut();
        known.memory = Some(memory);
        while known.is_short(PoolShare::is_overdrawn) && known.runs.pop_first().is_some() {}
        self
    }

    /// Records a batch appended to `log`, and returns another log that also has it.
    pub fn note(&self, log: PartitionIndex, batch: &BatchHeader) -> Option<PartitionIndex> {
        let other = self.known.lock().note(log, batch);
        self.is_changed.store(true, Ordering::Relaxed);
        other
    }

    /// Records the place of a batch, and pairs it with a recent copy in another log. That copy may still be on its way to the
    /// disk, where a search would miss it.
    pub fn pair_recent(&self, log: PartitionIndex, batch: &BatchHeader) {
        let Some(producer) = batch.producer else {
            return;
        };
        let (spot, mut known) = ((log, batch.base_offset), self.known.lock());
        let other = known
            .recent
            .iter()
            .find(|it| it.0 == producer && it.1.0 != log)
            .map(|it| it.1);
        if known.recent.len() == RECENT_MAX {
            known.recent.pop_front();
        }
        known.recent.push_back((producer, spot));
        drop(known);
        other.inspect(|other| self.pair(spot, *other));
    }

    pub(super) fn pair(&self, a: Spot, b: Spot) {
        self.known.lock().pair(a, b);
        self.has_pairs.store(true, Ordering::Release);
        self.is_changed.store(true, Ordering::Relaxed);
    }

    pub fn has_pairs(&self) -> bool {
        self.has_pairs.load(Ordering::Acquire)
    }

    /// Returns the place of the same batch in another log.
    pub fn duplicate_of(&self, spot: Spot) -> Option<Spot> {
        self.has_pairs()
            .then(|| self.known.lock().pairs.get(&spot).copied())?
    }

    pub fn has_duplicate(&self, spot: Spot) -> bool {
        self.duplicate_of(spot).is_some()
    }

    /// Returns true if a reader at `positions` has already read the same batch in another log.
    pub fn is_passed(&self, spot: Spot, positions: &[Spot]) -> bool {
        let Some((log, at)) = self.duplicate_of(spot) else {
            return false;
        };
        let position = positions.iter().find(|(index, _)| *index == log);
        position.is_some_and(|(_, next)| *next > at && !broker_api::is_unresolved(*next))
    }

    /// Returns true if the same batch is also in a log with a lower index. Groups read only that copy.
    pub fn is_second(&self, spot: Spot) -> bool {
        self.duplicate_of(spot).is_some_and(|(log, _)| log < spot.0)
    }

    /// Replays the batches appended to a log since the table was saved.
    pub fn replay(
        &self,
        store: &dyn Store,
        id: PartitionId,
        bounds: Bounds,
    ) -> Result<(), ReadError> {
        let saved = self.known.lock().ends.get(&id.index).copied();
        let since = saved.unwrap_or_default().max(bounds.start)..bounds.end;
        LogReader::new(store, id, since, BatchVisibility::Stored).replay(|batch| {
            let header = batch.header();
            if let Some(other) = self.note(id.index, &header) {
                self.find_and_pair(store, id, other, &header);
            }
        })
    }

    /// Finds a batch's duplicate in the log `other`, and records the pair. May block.
    pub fn find_and_pair(
        &self,
        store: &dyn Store,
        id: PartitionId,
        other: PartitionIndex,
        batch: &BatchHeader,
    ) -> Option<Offset> {
        let there = find(store, id.topic, other, batch)?;
        let local = (id.index, batch.base_offset);
        self.pair(local, (other, there));
        Some(there)
    }
}

/// Returns the offset of the duplicate of `wanted` in a log. Searches by timestamp, which duplicates share.
pub fn find(
    store: &dyn Store,
    topic: TopicId,
    log: PartitionIndex,
    wanted: &BatchHeader,
) -> Option<Offset> {
    let id = PartitionId { topic, index: log };
    let start = store.find_time(id, wanted.max_timestamp).ok()??;
    let batches = LogReader::new(store, id, start..Offset::MAX, BatchVisibility::Stored);
    let mut headers = batches
        .limit_reads(READS_MAX)
        .map_while(|it| Some(it.ok()?.header()));
    let found = headers.find(|header| header.producer == wanted.producer)?;
    Some(found.base_offset)
}

/// Returns the pseudo-partition under which `hark.db` stores a topic's duplicates table.
pub const fn duplicates_id(topic: TopicId) -> PartitionId {
    PartitionId {
        topic,
        index: PartitionIndex(u32::MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::testing::{offset as at, produced};

    #[test]
    fn only_a_batch_in_another_log_is_a_duplicate() {
        let (duplicates, [a, b]) = (DuplicateTracker::default(), [0, 1].map(PartitionIndex));
        for (case, log, batch, expected) in [
            ("the first batch", a, produced(7, 0, 3), None),
            ("the next batch", a, produced(7, 3, 2), None),
            ("the same log again", a, produced(7, 3, 2), None),
            ("another producer", b, produced(8, 3, 2), None),
            ("the producer moves on", b, produced(7, 5, 2), None),
            ("a retry in another log", b, produced(7, 3, 2), Some(a)),
        ] {
            assert_eq!(duplicates.note(log, &batch), expected, "{case}");
        }
    }

    #[test]
    fn the_tables_of_all_topics_stay_within_their_budget() {
        let (pool, [a, b]) = (memory::FairPool::new(1 << 20), [0, 1].map(PartitionIndex));
        let topics = [(); 20].map(|()| DuplicateTracker::default().within(pool.share()));
        for id in 0..3_000 {
            let batch = produced(id, 0, 1);
            assert!(topics.iter().all(|it| it.note(a, &batch).is_none()));
        }
        let producers: usize = topics.iter().map(|it| it.known.lock().runs.len()).sum();
        assert!(producers * PRODUCER_BYTES <= pool.capacity());
        assert!(
            topics
                .iter()
                .all(|it| it.note(b, &produced(2_900, 0, 1)) == Some(a))
        );
    }

    #[test]
    fn a_reader_skips_batches_it_has_read_in_another_log() {
        let (duplicates, [a, b]) = (DuplicateTracker::default(), [0, 1].map(PartitionIndex));
        duplicates.pair((a, at(10)), (b, at(70)));
        for (spot, positions, is_passed) in [
            ((a, at(10)), [(a, at(10)), (b, at(70))], false),
            ((a, at(10)), [(a, at(10)), (b, at(71))], true),
            ((b, at(70)), [(a, at(11)), (b, at(70))], true),
            ((b, at(71)), [(a, at(11)), (b, at(71))], false),
        ] {
            assert_eq!(
                duplicates.is_passed(spot, &positions),
                is_passed,
                "{spot:?}"
            );
        }
        assert!(
            !duplicates.is_passed((a, at(10)), &[(a, at(10))]),
            "the reader reads only one log"
        );
        assert_eq!(
            [(a, at(10)), (b, at(70)), (b, at(71))].map(|spot| duplicates.is_second(spot)),
            [false, true, false]
        );
    }

    #[test]
    fn the_duplicates_table_round_trips() {
        let (duplicates, [a, b]) = (DuplicateTracker::default(), [0, 1].map(PartitionIndex));
        duplicates.note(a, &produced(7, 0, 3));
        duplicates.pair((a, at(10)), (b, at(70)));
        let bytes = duplicates.encode([(a, at(13))].into_iter());
        let back = DuplicateTracker::decode(&bytes).unwrap();
        assert_eq!(back.note(b, &produced(7, 0, 3)), Some(a));
        assert!(back.is_passed((a, at(10)), &[(b, at(71))]));
        assert_eq!(back.known.lock().ends, SortedMap::from([(a, at(13))]));
        for end in 0..bytes.len() {
            assert!(DuplicateTracker::decode(&bytes[..end]).is_none(), "{end}");
        }
    }
}
