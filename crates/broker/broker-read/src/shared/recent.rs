//! The newest batches that this node has fetched from leaders.
//!
//! Committed batches do not change within a leader epoch. However, compaction may remove some, so all cached batches
//! expire after a short time.

use std::collections::VecDeque;
use std::time::Duration;

use broker_api::{FetchedPartition, Isolation, is_unresolved};
use broker_partitions::replica::tail::cache_bytes_max;
use model::{LeaderEpoch, Offset, PartitionIndex, TopicId};
use sorted::SortedMap;
use tokio::time::Instant;
use wire::Batch;

const LIFETIME: Duration = Duration::from_secs(10);
/// The memory of a batch beside its bytes.
const ENTRY_BYTES: usize = 256;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LogKey {
    pub(super) topic: TopicId,
    pub(super) index: PartitionIndex,
    pub(super) epoch: LeaderEpoch,
    pub(super) isolation: Isolation,
    /// True for batches that were fetched for readers that decode records. The leader may have trimmed such batches to
    /// fewer records.
    pub(super) may_be_trimmed: bool,
}

#[derive(Debug, Default)]
pub(super) struct RecentBatches {
    /// The batches, keyed by log and end offset. Each comes with the lowest position from which a read would return it first.
    batches: SortedMap<(LogKey, Offset), (Offset, Batch)>,
    /// Oldest first.
    arrivals: VecDeque<(Instant, (LogKey, Offset))>,
    bytes: usize,
}

impl RecentBatches {
    /// Returns the consecutive batches from `at` on while there is `room`, and moves `at` past them.
    pub(super) fn read(&mut self, log: LogKey, at: &mut Offset, room: &mut usize) -> Vec<Batch> {
        self.evict();
        let mut found = Vec::new();
        let later = self
            .batches
            .range((log, at.saturating_add(1))..=(log, Offset::MAX));
        for ((_, next), (from, batch)) in later {
            if *from > *at || *room == 0 {
                break;
            }
            *at = *next;
            *room = room.saturating_sub(batch.bytes().len());
            found.push(batch.clone());
        }
        found
    }

    /// Caches the response to a fetch from `from`. Batches of a backlog are not cached, because they would only evict
    /// the newest batches.
    pub(super) fn add(&mut self, log: LogKey, mut from: Offset, part: &FetchedPartition) {
        let batches = part.batches.as_deref().unwrap_or_default();
        let Some(first) = batches.first() else {
            return;
        };
        let Some(last) = batches.last() else {
            return;
        };
        if last.next_offset() < part.end && !self.batches.contains_key(&(log, from)) {
            return;
        }
        if is_unresolved(from) || from < part.start {
            from = first.header().base_offset;
        }
        for batch in batches {
            let key = (log, batch.next_offset());
            self.batches.entry(key).or_insert_with(|| {
                self.bytes += cost(batch);
                self.arrivals.push_back((Instant::now(), key));
                (from, batch.clone())
            });
            from = batch.next_offset();
        }
        self.evict();
    }

    fn evict(&mut self) {
        let bytes_max = cache_bytes_max();
        while let Some((_, key)) = self
            .arrivals
            .pop_front_if(|(at, _)| self.bytes > bytes_max || at.elapsed() > LIFETIME)
        {
            self.bytes -= self
                .batches
                .remove(&key)
                .map_or(0, |(_, batch)| cost(&batch));
        }
    }
}

fn cost(batch: &Batch) -> usize {
    batch.bytes().len() + ENTRY_BYTES
}
