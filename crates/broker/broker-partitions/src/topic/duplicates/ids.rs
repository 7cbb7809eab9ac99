//! Pairs the copies of a message with an id that two nodes have accepted independently.
//!
//! A recent copy is found in the logs' message id tables. An older one is searched for by its timestamp. In both cases
//! the batch is read from disk before it is paired, because the offset of a failed write is reused.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use broker_api::ID_WINDOW;
use model::{Offset, PartitionId, PartitionIndex, Timestamp};
use seglog::Store;
use sorted::SortedMap;
use wire::Batch;

use super::CopyLocation;
use super::pairs::DuplicatePair;
use crate::log_reader::{BatchVisibility, LogReader, batch_at};
use crate::replica::Replica;
use crate::replica::ids::marker::{Fingerprint, accepted_at};
use crate::topic::GossipTopic;

/// The successive search radii around a message's timestamp. A search starts with the smallest, because a retry usually
/// follows within seconds.
const SEARCH_DISTANCES: [Duration; 3] =
    [Duration::from_secs(5), Duration::from_secs(40), ID_WINDOW];
/// The bytes that one search may read.
const SEARCH_BYTES_MAX: usize = 8 << 20;
/// The age above which a copy is searched for on disk in the other logs. For a younger copy, their message id tables
/// still hold any other copy that is up to a minute older.
const SEARCH_AFTER: Duration = ID_WINDOW.saturating_sub(Duration::from_secs(60));

/// One copy of a message with an id.
#[derive(Debug, Clone, Copy)]
pub struct DuplicateCandidate {
    message: Fingerprint,
    spot: CopyLocation,
    accepted: Timestamp,
    /// The record's timestamp, which its publisher may have chosen.
    timestamp: Timestamp,
}

impl DuplicateCandidate {
    /// Returns `None` unless the batch has a message id.
    pub fn of(log: PartitionIndex, batch: &Batch) -> Option<Self> {
        let header = batch.header();
        Some(Self {
            message: Fingerprint::of(batch)?,
            spot: (log, header.base_offset),
            accepted: accepted_at(&header),
            timestamp: header.max_timestamp,
        })
    }

    pub const fn spot(&self) -> CopyLocation {
        self.spot
    }

    pub const fn message(&self) -> Fingerprint {
        self.message
    }

    /// Returns true if this copy is so old that the other logs may have forgotten its id.
    pub fn needs_search(&self, now: Timestamp) -> bool {
        self.accepted.after(SEARCH_AFTER) < now
    }

    /// Pairs two copies. Returns `None` if `other` is a different message, or reuses the id after the deduplication
    /// window.
    ///
    /// The earlier copy is the primary, because readers have usually received it by the time that the other is stored.
    fn pair_with(&self, other: &Self) -> Option<DuplicatePair> {
        let mut copies = [self, other];
        if (other.accepted, other.spot) < (self.accepted, self.spot) {
            copies.reverse();
        }

        let [first, second] = copies;
        let is_repeat =
            first.message == second.message && second.accepted <= first.accepted.after(ID_WINDOW);
        is_repeat.then_some(DuplicatePair {
            primary: first.spot,
            secondary: second.spot,
        })
    }
}

impl GossipTopic {
    /// Returns the logs other than `log` that have ever stored a message with an id.
    pub fn other_logs_with_ids(&self, log: PartitionIndex) -> Vec<Arc<Replica>> {
        let others = self.replicas().filter(|it| it.id.index != log);
        others.filter(|it| it.has_had_ids()).collect()
    }

    /// Pairs a copy with the batch at `spot`, if that is the same message. May block.
    pub fn pair_with_stored(
        &self,
        store: &dyn Store,
        copy: &DuplicateCandidate,
        spot: CopyLocation,
    ) {
        let (log, offset) = spot;
        if let Some(other) = self.read_copy(store, log, offset) {
            self.pair_messages(copy, &other);
        }
    }

    /// Searches the other logs for copies of the messages of one log, and pairs them. May block.
    pub fn search_and_pair(&self, store: &dyn Store, copies: &[DuplicateCandidate]) {
        let times = copies.iter().map(|it| it.timestamp);
        let Some(first) = copies.first() else {
            return;
        };
        let Some(earliest) = times.clone().min() else {
            return;
        };
        let Some(latest) = times.max() else {
            return;
        };
        let others = self.other_logs_with_ids(first.spot.0);

        let mut wanted = SortedMap::<Fingerprint, Vec<&DuplicateCandidate>>::new();
        for copy in copies {
            wanted.entry(copy.message).or_default().push(copy);
        }

        let mut bytes_left = SEARCH_BYTES_MAX;
        for period in periods_around(earliest..latest) {
            for log in &others {
                for batch in batches_in(store, log.id, period.clone()) {
                    if let Some(found) = DuplicateCandidate::of(log.id.index, &batch) {
                        let same = wanted.get(&found.message).into_iter().flatten();
                        same.for_each(|copy| self.pair_messages(copy, &found));
                    }
                    bytes_left = bytes_left.saturating_sub(batch.bytes().len());
                    if bytes_left == 0 {
                        return;
                    }
                }
            }
        }
    }

    /// Pairs the messages whose ids are remembered by both `log` and another log. This recovers the pairs that were not
    /// yet saved in `hark.db` at a crash. May block.
    pub fn pair_remembered(&self, store: &dyn Store, log: &Replica) {
        let others = self.other_logs_with_ids(log.id.index);
        if others.is_empty() {
            return;
        }

        for (message, offset) in log.remembered_ids() {
            for other in &others {
                if let Some(there) = other.offset_of_message(message)
                    && let Some(copy) = self.read_copy(store, log.id.index, offset)
                {
                    self.pair_with_stored(store, &copy, (other.id.index, there));
                }
            }
        }
    }

    fn read_copy(
        &self,
        store: &dyn Store,
        log: PartitionIndex,
        offset: Offset,
    ) -> Option<DuplicateCandidate> {
        let batch = batch_at(store, self.partition_id(log), offset).ok()??;
        DuplicateCandidate::of(log, &batch)
    }

    fn pair_messages(&self, a: &DuplicateCandidate, b: &DuplicateCandidate) {
        if let Some(pair) = a.pair_with(b) {
            self.gossip.duplicates.pair(pair);
        }
    }
}

/// Returns non-overlapping periods that cover `times`, extended on both sides by the message id window. The periods
/// nearest to `times` come first.
fn periods_around(times: Range<Timestamp>) -> Vec<Range<Timestamp>> {
    let mut periods = vec![times.clone()];
    let mut covered = times.clone();
    for distance in SEARCH_DISTANCES {
        let wider = times.start.before(distance)..times.end.after(distance);
        periods.extend([covered.end..wider.end, wider.start..covered.start]);
        covered = wider;
    }
    periods.retain(|it| !it.is_empty());
    periods
}

/// Returns a log's batches, starting with the first batch in a period, and stopping at the first batch after that
/// period.
fn batches_in(
    store: &dyn Store,
    log: PartitionId,
    period: Range<Timestamp>,
) -> impl Iterator<Item = Batch> {
    let offset_at = |time| store.find_time(log, time).ok().flatten();
    let start = offset_at(period.start).unwrap_or(Offset::MAX);
    let end = offset_at(period.end).unwrap_or(Offset::MAX);
    LogReader::new(store, log, start..end, BatchVisibility::Published).filter_map(Result::ok)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::replica::testing::offset;

    fn time(seconds: i64) -> Timestamp {
        Timestamp::from_millis(seconds * 1000).unwrap()
    }

    fn copy(log: u32, accepted_s: i64) -> DuplicateCandidate {
        DuplicateCandidate {
            message: Fingerprint::from_bytes([7; 16]),
            spot: (PartitionIndex(log), offset(0)),
            accepted: time(accepted_s),
            timestamp: time(0),
        }
    }

    proptest! {
        #[test]
        fn both_copies_name_the_same_primary(a in 0_i64..400, b in 0_i64..400) {
            let pair = copy(0, a).pair_with(&copy(1, b));
            prop_assert_eq!(pair, copy(1, b).pair_with(&copy(0, a)));

            let primary = pair.map(|it| it.primary.0.0);
            prop_assert_eq!(primary, (a.abs_diff(b) <= 300).then_some(u32::from(b < a)));
        }
    }

    #[test]
    fn a_search_widens_without_holes() {
        let periods = periods_around(time(1000)..time(1002));
        let expected = [
            1000..1002,
            1002..1007,
            995..1000,
            1007..1042,
            960..995,
            1042..1302,
            700..960,
        ];
        assert_eq!(periods, expected.map(|it| time(it.start)..time(it.end)));
    }
}
