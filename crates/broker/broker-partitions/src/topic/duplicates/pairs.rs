//! The known pairs of batches that are stored in two origin logs. One copy of each pair is the *primary*, which readers
//! prefer over the other.

use std::collections::VecDeque;

use model::{Offset, PartitionIndex};
use sorted::SortedMap;

use super::CopyLocation;

const FIRST_SPOT: CopyLocation = (PartitionIndex(0), Offset::ZERO);

/// Two copies of one batch, in different origin logs.
///
/// Every node must choose the same primary, based on a total order of all copies. Otherwise two nodes could each skip a
/// different copy, and a reader could miss both.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct DuplicatePair {
    pub(super) primary: CopyLocation,
    pub(super) secondary: CopyLocation,
}

/// Another copy of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DuplicateLocation {
    pub log: PartitionIndex,
    pub offset: Offset,
    pub is_primary: bool,
}

#[derive(Debug, Default)]
pub(super) struct PairTable {
    /// Each pair, stored in both directions. The value is true if the second location is the primary copy.
    by_spot: SortedMap<(CopyLocation, CopyLocation), bool>,
    /// Oldest first.
    by_age: VecDeque<DuplicatePair>,
}

impl DuplicatePair {
    /// Pairs the copies of a producer's batch. The copies are identical, so the one in the lower-numbered log is the
    /// primary.
    pub(super) fn by_log(a: CopyLocation, b: CopyLocation) -> Self {
        Self {
            primary: a.min(b),
            secondary: a.max(b),
        }
    }

    pub(super) fn is_by_log(&self) -> bool {
        self.primary < self.secondary
    }
}

impl PairTable {
    pub(super) fn len(&self) -> usize {
        self.by_age.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &DuplicatePair> {
        self.by_age.iter()
    }

    /// Adds a pair, unless its copies are paired already.
    pub(super) fn insert(&mut self, pair: DuplicatePair) {
        let DuplicatePair { primary, secondary } = pair;
        if primary.0 == secondary.0 || self.by_spot.contains_key(&(primary, secondary)) {
            return;
        }

        self.by_spot.insert((primary, secondary), false);
        self.by_spot.insert((secondary, primary), true);
        self.by_age.push_back(pair);
    }

    pub(super) fn remove_oldest(&mut self) {
        if let Some(DuplicatePair { primary, secondary }) = self.by_age.pop_front() {
            self.by_spot.remove(&(primary, secondary));
            self.by_spot.remove(&(secondary, primary));
        }
    }

    pub(super) fn other_copies(
        &self,
        spot: CopyLocation,
    ) -> impl Iterator<Item = DuplicateLocation> {
        self.by_spot
            .range((spot, FIRST_SPOT)..)
            .take_while(move |((own, _), _)| *own == spot)
            .map(|(&(_, (log, offset)), &is_primary)| DuplicateLocation {
                log,
                offset,
                is_primary,
            })
    }

    /// Returns true if the log of `spot` has a paired batch at or after that location.
    pub(super) fn has_copy_from(&self, spot: CopyLocation) -> bool {
        let next = self.by_spot.range((spot, FIRST_SPOT)..).next();
        next.is_some_and(|(((log, _), _), _)| *log == spot.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::testing::offset;

    const fn spot(log: u32, at: u64) -> CopyLocation {
        (PartitionIndex(log), offset(at))
    }

    fn primaries(table: &PairTable, spot: CopyLocation) -> Vec<u32> {
        let primaries = table.other_copies(spot).filter(|it| it.is_primary);
        primaries.map(|it| it.log.0).collect()
    }

    #[test]
    fn only_one_of_three_copies_has_no_primary() {
        let mut table = PairTable::default();
        let copies = [spot(0, 70), spot(1, 10), spot(2, 40)];
        for (a, b) in [(1, 0), (2, 1), (0, 2), (0, 1)] {
            table.insert(DuplicatePair::by_log(copies[a], copies[b]));
        }

        assert_eq!(table.len(), 3);
        assert_eq!(
            copies.map(|it| primaries(&table, it)),
            [vec![], vec![0], vec![0, 1]]
        );
    }

    #[test]
    fn the_oldest_pair_is_removed_in_both_directions() {
        let mut table = PairTable::default();
        table.insert(DuplicatePair::by_log(spot(0, 9), spot(1, 9)));
        table.insert(DuplicatePair::by_log(spot(0, 1), spot(1, 1)));
        table.remove_oldest();

        for log in [0, 1] {
            assert!(table.has_copy_from(spot(log, 1)));
            assert!(!table.has_copy_from(spot(log, 2)));
        }
    }
}
