//! The open messages of one partition, by offset.

use core::iter::once;
use core::ops::RangeInclusive;

use model::Offset;
use sorted::SortedSet;

use super::{FIRST, LAST};
use crate::{DenseMap, MessageNumber};

#[derive(Debug, Default)]
pub(super) struct OffsetIndex {
    /// The oldest message at each offset.
    oldest: DenseMap<Offset, MessageNumber>,
    /// Additional messages at offsets that already have a message. They exist only if the same record of the failed
    /// topic was redriven more than once.
    repeats: SortedSet<(Offset, MessageNumber)>,
}

impl OffsetIndex {
    pub(super) fn len(&self) -> usize {
        self.oldest.len() + self.repeats.len()
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.oldest.is_empty()
    }

    pub(super) fn first(&self) -> Option<Offset> {
        self.oldest.first_key()
    }

    pub(super) fn range(
        &self,
        offsets: RangeInclusive<Offset>,
    ) -> impl DoubleEndedIterator<Item = MessageNumber> {
        let oldest = self.oldest.range(offsets);
        oldest.flat_map(|(offset, number)| once(*number).chain(self.repeats_at(offset)))
    }

    pub(super) fn insert(&mut self, offset: Offset, number: MessageNumber) {
        if let Some(other) = self.oldest.insert(offset, number) {
            self.oldest.insert(offset, number.min(other));
            self.repeats.insert((offset, number.max(other)));
        }
    }

    /// Removes a message that was inserted.
    pub(super) fn remove(&mut self, offset: Offset, number: MessageNumber) {
        if self.repeats.is_empty() {
            self.oldest.remove(offset);
        } else if !self.repeats.remove(&(offset, number)) {
            self.oldest.remove(offset);
            let next = self.repeats_at(offset).next();
            if let Some(next) = next {
                self.repeats.remove(&(offset, next));
                self.oldest.insert(offset, next);
            }
        }
    }

    fn repeats_at(&self, offset: Offset) -> impl DoubleEndedIterator<Item = MessageNumber> {
        let repeats = self.repeats.range((offset, FIRST)..=(offset, LAST));
        repeats.map(|(_, number)| *number)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn messages_may_share_an_offset(steps in vec((0..3_u64, 0..4_u64), 0..40)) {
            let mut positions = OffsetIndex::default();
            let mut expected = SortedSet::new();
            for (offset, number) in steps {
                let offset = Offset::new(offset).unwrap();
                let number = MessageNumber(number);
                if expected.remove(&(offset, number)) {
                    positions.remove(offset, number);
                } else {
                    expected.insert((offset, number));
                    positions.insert(offset, number);
                }
                prop_assert_eq!(positions.len(), expected.len());
                prop_assert!(positions.range(Offset::ZERO..=Offset::MAX).eq(expected.iter().map(|it| it.1)));
            }
        }
    }
}
