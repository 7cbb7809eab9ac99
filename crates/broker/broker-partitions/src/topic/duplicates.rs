//! Detects batches that are stored in two origin logs of a gossip topic.
//!
//! A publisher that gets no response retries on another node, although the first node may have stored the batch or may
//! accept it later. Origin logs have one writer and are append-only, so both copies remain. Each node records the two
//! copies as a pair, and readers get only one of them.
//!
//! This module finds the copies of an idempotent producer's batches, and [`ids`] those of messages with an id.

mod codec;
pub mod ids;
mod pairs;
mod reading;
mod search;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};

use memory::PoolShare;
use model::{Offset, PartitionId, PartitionIndex, ProducerEpoch, ProducerId, TopicId};
use parking_lot::Mutex;
use seglog::{Bounds, ReadError, Store};
use sorted::SortedMap;
use wire::BatchHeader;
use wire::batch::Producer;

pub use self::pairs::DuplicateLocation;
use self::pairs::{DuplicatePair, PairTable};
pub use self::search::find_copies;
use crate::log_reader::{BatchVisibility, LogReader};

const PRODUCERS_MAX: usize = 10_000;
/// The number of recent batches that are remembered, so that two copies can be paired before either is on disk.
const RECENT_MAX: usize = 64;
const PAIRS_MAX: usize = 50_000;
/// The maximum number of runs (ranges of sequence numbers in one log) per producer. A producer starts a new run
/// whenever it switches to another node. Beyond this limit, older runs are merged.
const RUNS_PER_PRODUCER_MAX: usize = 8;
/// The approximate memory per entry, assuming that the chunks which hold the entries are half full.
const PRODUCER_BYTES: usize = 192;
const PAIR_BYTES: usize = 192;
/// The number of possible copies that a replay collects for one search.
const SEARCHED_MAX: usize = 1_000;

/// An origin log and an offset in it.
pub type CopyLocation = (PartitionIndex, Offset);

/// One topic's sequence ranges per producer and log, and its known pairs of duplicates.
#[derive(Debug, Default)]
pub struct DuplicateTracker {
    known: Mutex<DuplicateTable>,
    /// True if any pair of duplicates is known. Usually none is, and readers then skip the lock.
    has_pairs: AtomicBool,
    is_changed: AtomicBool,
}

#[derive(Debug, Default)]
struct DuplicateTable {
    runs: SortedMap<(ProducerId, ProducerEpoch), Vec<Run>>,
    pairs: PairTable,
    /// The latest batches with their logs and offsets, oldest first.
    recent: VecDeque<(BatchIdentity, CopyLocation)>,
    /// The end offset of each log when the table was saved.
    ends: SortedMap<PartitionIndex, Offset>,
    memory: Option<PoolShare>,
}

/// The fields that are equal in all copies of a producer's batch. A producer may split a batch that was refused, so the
/// sequence number alone is not enough.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct BatchIdentity {
    producer: Producer,
    record_count: u32,
}

/// A range of one producer's sequence numbers that one log has stored. If the run was merged from several runs, the log
/// may have only some of these sequence numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Run {
    log: PartitionIndex,
    from: u32,
    to: u32,
}

impl BatchIdentity {
    fn of(header: &BatchHeader) -> Option<Self> {
        Some(Self {
            producer: header.producer?,
            record_count: header.record_count,
        })
    }
}

impl DuplicateTable {
    fn note(&mut self, log: PartitionIndex, header: &BatchHeader) -> Vec<PartitionIndex> {
        let Some(producer) = header.producer else {
            return Vec::new();
        };
        let from = producer.base_sequence.to_wire().cast_unsigned();
        let to = from.saturating_add(header.record_count);
        let key = (producer.id, producer.epoch);
        if !self.runs.contains_key(&key) {
            self.make_room();
        }

        let runs = self.runs.entry(key).or_default();
        let has_it = |run: &&Run| run.from <= from && to <= run.to;
        let logs = runs.iter().filter(has_it).map(|run| run.log);
        let others = logs.filter(|other| *other != log).collect();

        if !runs.iter().filter(has_it).any(|run| run.log == log) {
            match runs.iter_mut().find(|run| run.log == log && run.to == from) {
                Some(run) => run.to = to,
                None => runs.push(Run { log, from, to }),
            }
        }
        while runs.len() > RUNS_PER_PRODUCER_MAX {
            join_oldest(runs);
        }
        others
    }

    fn pair(&mut self, pair: DuplicatePair) {
        self.pairs.insert(pair);
        while self.pairs.len() > PAIRS_MAX
            || self.is_short(PoolShare::is_overdrawn) && self.pairs.len() > 1
        {
            self.pairs.remove_oldest();
        }
    }

    /// Evicts the oldest producers before another is added. Producer ids increase over time, so the oldest producers
    /// sort first.
    fn make_room(&mut self) {
        if self.runs.len() >= PRODUCERS_MAX || self.is_short(|it| it.room() == 0) {
            self.runs.pop_first();
        }
        while self.is_short(PoolShare::is_overdrawn) && self.runs.pop_first().is_some() {}
    }

    /// Reports the table's current size to its memory budget, and returns the result of `test` for that budget. Returns
    /// false if the table has no budget.
    fn is_short(&mut self, test: fn(&PoolShare) -> bool) -> bool {
        let bytes = self.runs.len() * PRODUCER_BYTES + self.pairs.len() * PAIR_BYTES;
        self.memory.as_mut().is_some_and(|memory| {
            memory.set(bytes);
            test(memory)
        })
    }
}

/// Finds the oldest run that is followed by another run in the same log, and merges the two. If no log has two runs,
/// drops the oldest run.
///
/// Behind a load balancer, each batch of a producer starts a new run. Runs are merged rather than dropped, because a
/// node that catches up on the logs one at a time must still find the duplicates in those runs.
fn join_oldest(runs: &mut Vec<Run>) {
    let has_next = |at: &usize| {
        let mut later = runs.iter().skip(*at).map(|run| run.log);
        later.next().is_some_and(|log| later.any(|it| it == log))
    };
    let oldest = runs.remove((0..runs.len()).find(has_next).unwrap_or(0));
    if let Some(next) = runs.iter_mut().find(|run| run.log == oldest.log) {
        next.from = next.from.min(oldest.from);
        next.to = next.to.max(oldest.to);
    }
}

impl DuplicateTracker {
    /// Charges the table to a memory budget. The table evicts producers when the budget is exhausted.
    #[must_use]
    pub fn within(mut self, memory: PoolShare) -> Self {
        let known = self.known.get_mut();
        known.memory = Some(memory);
        while known.is_short(PoolShare::is_overdrawn) && known.runs.pop_first().is_some() {}
        self
    }

    /// Records a batch appended to `log`, and returns the other logs that may have it too.
    pub fn note(&self, log: PartitionIndex, batch: &BatchHeader) -> Vec<PartitionIndex> {
        let others = self.known.lock().note(log, batch);
        self.is_changed.store(true, Ordering::Relaxed);
        others
    }

    /// Records the location of a batch, and pairs it with its recent copies in other logs. Those copies may not be on
    /// disk yet, so a search of the disk would miss them.
    pub fn pair_recent(&self, log: PartitionIndex, batch: &BatchHeader) {
        let Some(identity) = BatchIdentity::of(batch) else {
            return;
        };
        let spot = (log, batch.base_offset);

        let mut known = self.known.lock();
        let copies = known.recent.iter().filter(|(other, _)| *other == identity);
        let others = Vec::from_iter(copies.map(|(_, at)| *at).filter(|at| at.0 != log));
        if known.recent.len() == RECENT_MAX {
            known.recent.pop_front();
        }
        known.recent.push_back((identity, spot));
        drop(known);

        for other in others {
            self.pair(DuplicatePair::by_log(spot, other));
        }
    }

    fn pair(&self, pair: DuplicatePair) {
        self.known.lock().pair(pair);
        self.has_pairs.store(true, Ordering::Release);
        self.is_changed.store(true, Ordering::Relaxed);
    }

    fn has_pairs(&self) -> bool {
        self.has_pairs.load(Ordering::Acquire)
    }

    /// Returns the copies in other logs of the batch at `spot`.
    pub fn other_copies(&self, spot: CopyLocation) -> Vec<DuplicateLocation> {
        if !self.has_pairs() {
            return Vec::new();
        }
        self.known.lock().pairs.other_copies(spot).collect()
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

        let mut candidates = Vec::new();
        let reader = LogReader::new(store, id, since, BatchVisibility::Stored);
        let replayed = reader.replay(|batch| {
            let header = batch.header();
            let others = self.note(id.index, &header).into_iter();
            candidates.extend(others.map(|log| (log, header)));
            if candidates.len() >= SEARCHED_MAX {
                self.find_and_pair(store, id, std::mem::take(&mut candidates));
            }
        });
        self.find_and_pair(store, id, candidates);
        replayed
    }

    /// Searches other logs for copies of batches of the log `id`, and records the pairs. Each batch is looked up in the
    /// log that may have a copy of it. May block.
    pub fn find_and_pair(
        &self,
        store: &dyn Store,
        id: PartitionId,
        candidates: Vec<(PartitionIndex, BatchHeader)>,
    ) {
        let mut by_log = SortedMap::<PartitionIndex, Vec<BatchHeader>>::new();
        for (log, batch) in candidates {
            by_log.entry(log).or_default().push(batch);
        }

        for (index, batches) in by_log {
            for (batch, there) in find_copies(store, PartitionId { index, ..id }, batches) {
                self.pair(DuplicatePair::by_log(
                    (id.index, batch.base_offset),
                    (index, there),
                ));
            }
        }
    }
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
        let duplicates = DuplicateTracker::default();
        let [a, b] = [0, 1].map(PartitionIndex);
        for (case, log, batch, expected) in [
            ("the first batch", a, produced(7, 0, 3), None),
            ("the next batch", a, produced(7, 3, 2), None),
            ("the same log again", a, produced(7, 3, 2), None),
            ("another producer", b, produced(8, 3, 2), None),
            ("the producer moves on", b, produced(7, 5, 2), None),
            ("a retry in another log", b, produced(7, 3, 2), Some(a)),
        ] {
            assert_eq!(duplicates.note(log, &batch), expected.as_slice(), "{case}");
        }
    }

    #[test]
    fn the_tables_of_all_topics_stay_within_their_budget() {
        let pool = memory::FairPool::new(1 << 20);
        let [a, b] = [0, 1].map(PartitionIndex);
        let topics = [(); 20].map(|()| DuplicateTracker::default().within(pool.share()));
        for id in 0..3_000 {
            let batch = produced(id, 0, 1);
            assert!(topics.iter().all(|it| it.note(a, &batch).is_empty()));
        }
        let producers: usize = topics.iter().map(|it| it.known.lock().runs.len()).sum();
        assert!(producers * PRODUCER_BYTES <= pool.capacity());
        assert!(
            topics
                .iter()
                .all(|it| it.note(b, &produced(2_900, 0, 1)) == [a])
        );
    }

    #[test]
    fn a_producer_may_change_its_node_for_each_batch() {
        let duplicates = DuplicateTracker::default();
        let [a, b] = [0, 1].map(PartitionIndex);
        for sequence in (0..100).step_by(2) {
            duplicates.note(a, &produced(7, sequence, 1));
        }
        for sequence in (1..50).step_by(2) {
            duplicates.note(b, &produced(7, sequence, 1));
        }

        assert_eq!(duplicates.note(b, &produced(7, 50, 1)), [a]);
        assert_eq!(duplicates.note(b, &produced(7, 100, 1)), []);
    }

    #[test]
    fn a_part_of_a_batch_is_no_copy_of_it() {
        let duplicates = DuplicateTracker::default();
        let [a, b, c] = [0, 1, 2].map(PartitionIndex);
        let whole = produced(7, 0, 4);
        duplicates.pair_recent(a, &produced(7, 0, 2));
        duplicates.pair_recent(b, &whole);
        duplicates.pair_recent(c, &whole);

        let others = duplicates.other_copies((b, whole.base_offset));
        assert_eq!(Vec::from_iter(others.iter().map(|it| it.log)), [c]);
    }

    #[test]
    fn the_duplicates_table_round_trips() {
        let [a, b] = [0, 1].map(PartitionIndex);
        for (primary, secondary) in [(a, b), (b, a)] {
            let duplicates = DuplicateTracker::default();
            duplicates.note(a, &produced(7, 0, 3));
            duplicates.pair(DuplicatePair {
                primary: (primary, at(10)),
                secondary: (secondary, at(70)),
            });

            let bytes = duplicates.encode([(a, at(13))].into_iter());
            let back = DuplicateTracker::decode(&bytes).unwrap();
            assert_eq!(back.note(b, &produced(7, 0, 3)), [a]);
            let expected = DuplicateLocation {
                log: primary,
                offset: at(10),
                is_primary: true,
            };
            assert_eq!(back.other_copies((secondary, at(70))), [expected]);
            assert_eq!(back.known.lock().ends, SortedMap::from([(a, at(13))]));
            for end in 0..bytes.len() {
                assert!(DuplicateTracker::decode(&bytes[..end]).is_none(), "{end}");
            }
        }
    }
}
