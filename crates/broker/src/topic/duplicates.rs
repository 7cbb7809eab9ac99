//! Batches that stand in two logs of a gossiped topic.
//!
//! A publisher that gets no answer sends its batch again, to another node. The first node may have it all the same, or take it late, after a
//! pause. Each log has one writer and nothing is taken back, so the batch stays in both. A reader whose cursor has passed one
//! of them passes over the other.

mod codec;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use model::{Offset, PartitionId, PartitionIndex, ProducerEpoch, ProducerId, TopicId};
use parking_lot::Mutex;
use seglog::{Bounds, ReadError, Store};
use wire::{Batch, BatchHeader};

/// Most producers of which it is known what they wrote where.
const PRODUCERS_MAX: usize = 10_000;
/// Most pairs that are remembered.
const PAIRS_MAX: usize = 100_000;
/// How much is read at once, and how much at most, to find a batch in another log.
const READ_BYTES: usize = 1 << 20;
const READS_MAX: usize = 16;

/// A place in a topic.
pub(crate) type Spot = (PartitionIndex, Offset);

/// What one topic's producers wrote to which log, and which batches stand in two.
#[derive(Debug, Default)]
pub(crate) struct Duplicates {
    known: Mutex<Known>,
    /// Whether there are any pairs: readers of most topics look no further.
    has_pairs: AtomicBool,
    is_changed: AtomicBool,
}

#[derive(Debug, Default)]
struct Known {
    runs: BTreeMap<(ProducerId, ProducerEpoch), Vec<Run>>,
    /// In both directions.
    pairs: BTreeMap<Spot, Spot>,
    /// How far each log was read when this was saved.
    ends: BTreeMap<PartitionIndex, Offset>,
}

/// Numbers of one producer that stand in one log without a gap.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Run {
    log: PartitionIndex,
    from: u32,
    to: u32,
}

impl Known {
    /// Records a batch; gives another log that has it.
    pub(crate) fn note(
        &mut self,
        log: PartitionIndex,
        header: &BatchHeader,
    ) -> Option<PartitionIndex> {
        let producer = header.producer?;
        let from = producer.base_sequence.to_wire().cast_unsigned();
        let to = from.saturating_add(header.record_count);
        let key = (producer.id, producer.epoch);
        if !self.runs.contains_key(&key) && self.runs.len() >= PRODUCERS_MAX {
            // Ids grow: the oldest goes.
            self.runs.pop_first();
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
        other
    }

    fn pair(&mut self, a: Spot, b: Spot) {
        self.pairs.insert(a, b);
        self.pairs.insert(b, a);
        while self.pairs.len() > PAIRS_MAX {
            self.pairs.pop_first();
        }
    }
}

impl Duplicates {
    /// Records a batch that comes into a log; gives another log that has it.
    pub(crate) fn note(&self, log: PartitionIndex, batch: &BatchHeader) -> Option<PartitionIndex> {
        let other = self.known.lock().note(log, batch);
        self.is_changed.store(true, Ordering::Relaxed);
        other
    }

    /// Remembers that these are the same batch.
    pub(super) fn pair(&self, a: Spot, b: Spot) {
        self.known.lock().pair(a, b);
        self.has_pairs.store(true, Ordering::Release);
        self.is_changed.store(true, Ordering::Relaxed);
    }

    /// Whether any batch stands in two logs.
    pub(crate) fn has_pairs(&self) -> bool {
        self.has_pairs.load(Ordering::Acquire)
    }

    /// Whether the batch here stands in another log too.
    pub(crate) fn has_duplicate(&self, spot: Spot) -> bool {
        self.has_pairs() && self.known.lock().pairs.contains_key(&spot)
    }

    /// Whether a reader at these positions has read the same batch in another log.
    pub(crate) fn is_passed(&self, spot: Spot, positions: &[Spot]) -> bool {
        if !self.has_pairs() {
            return false;
        }
        let Some((log, at)) = self.known.lock().pairs.get(&spot).copied() else {
            return false;
        };
        let position = positions.iter().find(|(index, _)| *index == log);
        position.is_some_and(|(_, next)| *next > at && !crate::api::is_to_come(*next))
    }

    /// Whether the same batch also stands in a log with a lower number. Groups read only that copy.
    pub(crate) fn is_second(&self, spot: Spot) -> bool {
        self.has_pairs() && {
            let known = self.known.lock();
            known.pairs.get(&spot).is_some_and(|(log, _)| *log < spot.0)
        }
    }

    /// Reads what has come into a log since this was saved.
    pub(crate) fn replay(
        &self,
        store: &dyn Store,
        id: PartitionId,
        bounds: Bounds,
    ) -> Result<(), ReadError> {
        let saved = self.known.lock().ends.get(&id.index).copied();
        let since = saved.unwrap_or_default().max(bounds.start)..bounds.end;
        crate::topic::replay::replay(store, id, since, |batch| {
            let header = batch.header();
            if let Some(other) = self.note(id.index, &header) {
                self.find_and_pair(store, id, other, &header);
            }
        })
    }

    /// Finds a batch of one log in another one, and remembers the pair. May wait for the disk.
    pub(crate) fn find_and_pair(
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

/// Where a log has the batch that this is a copy of: both have the same times.
pub(crate) fn find(
    store: &dyn Store,
    topic: TopicId,
    log: PartitionIndex,
    wanted: &BatchHeader,
) -> Option<Offset> {
    let id = PartitionId { topic, index: log };
    let mut next = store.find_time(id, wanted.max_timestamp).ok()??;
    for _ in 0..READS_MAX {
        let batches = store.read(id, next, READ_BYTES).ok()?;
        let mut headers = batches.iter().map(Batch::header);
        let found = headers.find(|header| header.producer == wanted.producer);
        if let Some(found) = found {
            return Some(found.base_offset);
        }
        next = batches.last()?.header().last_offset.saturating_add(1);
    }
    None
}

/// Under which number `hark.db` keeps what is known of batches in two logs of a topic.
pub(crate) const fn duplicates_id(topic: TopicId) -> PartitionId {
    PartitionId {
        topic,
        index: PartitionIndex(u32::MAX),
    }
}

#[cfg(test)]
mod tests {
    use model::{Record, Sequence, Timestamp};
    use wire::BatchBuilder;
    use wire::batch::Producer;

    use super::*;

    fn batch(producer: u64, number: u32, records: u32) -> Batch {
        let mut builder = BatchBuilder::new(Timestamp::default()).producer(Producer {
            id: ProducerId(producer),
            epoch: ProducerEpoch(0),
            base_sequence: Sequence::ZERO.wrapping_add(number),
        });
        for _ in 0..records {
            builder.push(&Record::default()).unwrap();
        }
        builder.build().unwrap()
    }

    fn at(offset: u64) -> Offset {
        Offset::new(offset).unwrap()
    }

    #[test]
    fn a_batch_is_known_again_in_another_log_only() {
        let (duplicates, [a, b]) = (Duplicates::default(), [0, 1].map(PartitionIndex));
        assert_eq!(duplicates.note(a, &batch(7, 0, 3).header()), None);
        assert_eq!(duplicates.note(a, &batch(7, 3, 2).header()), None);
        assert_eq!(
            duplicates.note(a, &batch(7, 3, 2).header()),
            None,
            "the same log again"
        );
        assert_eq!(
            duplicates.note(b, &batch(8, 3, 2).header()),
            None,
            "another producer"
        );
        assert_eq!(
            duplicates.note(b, &batch(7, 5, 2).header()),
            None,
            "it goes on there"
        );
        assert_eq!(duplicates.note(b, &batch(7, 3, 2).header()), Some(a));
    }

    #[test]
    fn a_reader_passes_over_what_it_has_read_in_another_log() {
        let (duplicates, [a, b]) = (Duplicates::default(), [0, 1].map(PartitionIndex));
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
            "it reads only one"
        );
        assert_eq!(
            [(a, at(10)), (b, at(70)), (b, at(71))].map(|spot| duplicates.is_second(spot)),
            [false, true, false]
        );
    }

    #[test]
    fn what_is_saved_comes_back() {
        let (duplicates, [a, b]) = (Duplicates::default(), [0, 1].map(PartitionIndex));
        duplicates.note(a, &batch(7, 0, 3).header());
        duplicates.pair((a, at(10)), (b, at(70)));
        let bytes = duplicates.encode([(a, at(13))].into_iter());
        let back = Duplicates::decode(&bytes).unwrap();
        assert_eq!(back.note(b, &batch(7, 0, 3).header()), Some(a));
        assert!(back.is_passed((a, at(10)), &[(b, at(71))]));
        assert_eq!(back.known.lock().ends, BTreeMap::from([(a, at(13))]));
        for end in 0..bytes.len() {
            assert!(Duplicates::decode(&bytes[..end]).is_none(), "{end}");
        }
    }
}
