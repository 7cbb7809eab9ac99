//! Keeps the producer tables of a node within its memory budget.
//!
//! Evicting a producer is safe once it no longer retries. So once half of the budget is used, the tables of *holders*
//! (the accounts that tables are charged to) that use a large part of it evict the producers that have been idle for
//! [`RETRY_PERIOD`]. Once three quarters are used, those tables refuse new producers. Memory can still grow, because a
//! follower cannot refuse a batch, and a known producer's entry grows with its first batches. If the whole budget is
//! exceeded, the producers that wrote least recently are evicted, even if they may still retry.

use std::collections::VecDeque;
use std::time::Duration;

use memory::PoolShare;
use model::{Instant, Offset};
use wire::BatchHeader;
use wire::batch::Producer;

use super::{ProducerTable, STEP_DIVISOR};

/// The longest time for which a Kafka client retries by default.
const RETRY_PERIOD: Duration = Duration::from_secs(5 * 60);
const MARK_INTERVAL: Duration = Duration::from_secs(30);
const REFUSALS_MAX: usize = 64;

/// A replica's producer table, with its part of the budget.
#[derive(Debug)]
pub(crate) struct Producers {
    table: ProducerTable,
    memory: PoolShare,
    /// Samples of the log's committed end offset, each with the time at which it was taken, oldest first.
    marks: VecDeque<(Instant, Offset)>,
    /// The batches that were refused for lack of memory: those between the last two calls of [`Self::sweep`], and those
    /// since the last call.
    refused: [Vec<Producer>; 2],
}

impl Producers {
    pub(crate) fn new(table: ProducerTable, memory: PoolShare) -> Self {
        let mut this = Self {
            table,
            memory,
            marks: VecDeque::new(),
            refused: Default::default(),
        };
        this.account();
        this
    }

    pub(crate) const fn table(&self) -> &ProducerTable {
        &self.table
    }

    /// Returns the memory that the table uses, which is slightly more than the size of its snapshot.
    pub(crate) const fn bytes(&self) -> usize {
        self.table.bytes()
    }

    /// Replaces the table by one that `change` derives from it.
    pub(crate) fn replace(&mut self, change: impl FnOnce(ProducerTable) -> ProducerTable) {
        self.table = change(std::mem::take(&mut self.table));
        // The new table may cover offsets beyond the end of the local log.
        self.marks.clear();
        self.account();
    }

    /// Returns true if the leader may append a batch of this producer.
    pub(crate) fn admit(&mut self, producer: Producer) -> bool {
        if self.table.get(producer.id).is_some() {
            return true;
        }
        // A holder that uses little memory may exceed the budget, because the tables of large holders then shrink.
        if self.memory.room() == 0 && !self.memory.fits_reserve() && !self.memory.has_small_holder()
        {
            let [_, current] = &mut self.refused;
            if !current
                .iter()
                .any(|it| precedes(*it, producer) || *it == producer)
            {
                if current.len() == REFUSALS_MAX {
                    current.remove(0);
                }
                current.push(producer);
            }
            return false;
        }
        // An unknown producer may start at any sequence number. Refuse a batch that follows a refused one, because it would
        // overtake it.
        !self
            .refused
            .iter()
            .flatten()
            .any(|it| precedes(*it, producer))
    }

    /// Records a batch as [`ProducerTable::record`] does. If `may_be_first` is set, also marks it as its producer's
    /// first batch, unless one is marked already.
    pub(crate) fn record(
        &mut self,
        header: &BatchHeader,
        committed_end: Offset,
        may_be_first: bool,
    ) {
        if let Some(producer) = header.producer {
            self.table.record(header, committed_end);
            if may_be_first {
                self.table.mark_first(producer);
            }
            self.account();
        }
    }

    pub(crate) fn skip_to(&mut self, producer: Producer) {
        self.table.skip_to(producer);
    }

    pub(crate) fn roll_back(&mut self, end: Offset) {
        self.table.roll_back(end);
        self.marks.iter_mut().for_each(|(_, at)| *at = end.min(*at));
    }

    /// Evicts idle producers if memory is low. Returns true if it evicted any. Call it every few seconds.
    pub(crate) fn sweep(&mut self, now: Instant, committed_end: Offset) -> bool {
        self.refused = [std::mem::take(&mut self.refused[1]), Vec::new()];
        let is_due =
            |(at, end): &(Instant, Offset)| now.since(*at) >= MARK_INTERVAL && *end < committed_end;
        if self.marks.back().is_none_or(is_due) {
            self.marks.push_back((now, committed_end));
        }
        let old = self
            .marks
            .partition_point(|(at, _)| now.since(*at) >= RETRY_PERIOD);
        self.marks.drain(..old.saturating_sub(1));
        let before = self.table.entries.len();
        if old > 0
            && self.memory.should_shrink()
            && let Some((_, start)) = self.marks.pop_front()
        {
            self.table.forget_before(start);
        }
        self.account();
        self.table.entries.len() < before
    }

    fn account(&mut self) {
        self.memory.set(self.table.bytes());
        while self.memory.is_overdrawn() && self.table.entries.len() > 1 {
            let count = self.table.entries.len();
            self.table.keep_latest(count - count.div_ceil(STEP_DIVISOR));
            self.memory.set(self.table.bytes());
        }
    }
}

fn precedes(earlier: Producer, later: Producer) -> bool {
    (earlier.id, earlier.epoch) == (later.id, later.epoch)
        && later.base_sequence.is_after(earlier.base_sequence)
}

#[cfg(test)]
mod tests {
    use memory::FairPool;
    use model::ProducerId;

    use super::*;
    use crate::replica::testing::{offset, produced};

    const CAPACITY: usize = 64 << 10;

    /// Records a batch at the offset that equals its producer's id.
    fn record(producers: &mut Producers, id: u64) {
        let base_offset = offset(id);
        let header = BatchHeader {
            base_offset,
            ..produced(id, 0, 1)
        };
        producers.record(&header, base_offset, false);
    }

    fn admit(producers: &mut Producers, id: u64, sequence: u32) -> bool {
        producers.admit(produced(id, sequence, 1).producer.unwrap())
    }

    /// Adds producers until one is refused, and returns its id.
    fn fill(producers: &mut Producers) -> u64 {
        let mut id = 0;
        while admit(producers, id, 0) {
            record(producers, id);
            id += 1;
        }
        id
    }

    #[test]
    fn a_full_table_refuses_only_new_producers_until_others_are_silent() {
        let pool = FairPool::new(CAPACITY);
        let [mut full, mut other] =
            [(); 2].map(|()| Producers::new(ProducerTable::default(), pool.share()));
        let refused = fill(&mut full);
        assert!(refused as usize > CAPACITY * 3 / 4 / 70, "{refused}");
        assert!(admit(&mut full, 0, 1) && admit(&mut other, refused, 0));

        let at = |seconds| Instant::ZERO.after(Duration::from_secs(seconds));
        assert!(!full.sweep(at(0), offset(refused - 10)));
        assert!(!full.sweep(at(299), offset(refused)));
        assert!(!admit(&mut full, refused, 0));
        assert!(full.sweep(at(300), offset(refused)));
        assert_eq!(full.table.entries.len(), 10);
        assert!(!admit(&mut full, refused, 1), "it would overtake");
        assert!(admit(&mut full, refused, 0));

        // With enough memory, silent producers stay.
        assert!(!full.sweep(at(3000), offset(refused)));
        assert!(admit(&mut full, refused, 1), "the first batch was given up");
    }

    #[test]
    fn a_follower_and_a_restart_stay_within_the_budget() {
        let pool = FairPool::new(CAPACITY);
        let mut follower = Producers::new(ProducerTable::default(), pool.share());
        for id in 0..10 * CAPACITY as u64 / 56 {
            record(&mut follower, id);
            assert!(pool.used() <= CAPACITY && follower.table.get(ProducerId(id)).is_some());
        }
        let smaller = FairPool::new(CAPACITY / 10);
        let restarted = Producers::new(follower.table.clone(), smaller.share());
        assert!(smaller.used() <= smaller.capacity());
        assert_eq!(
            restarted.table.entries.last(),
            follower.table.entries.last()
        );
    }
}
