//! Where the items of an answer can be read again.
//!
//! A slow client keeps this list for as long as it likes, and an answer may have tens of thousands of items. So each takes
//! about four bytes: its partition, its distance from the offset before, and its size.

use bytes::{Buf as _, Bytes};
use model::{Offset, PartitionIndex};
use wire::codec::{Format, Reader, Writer};

/// Where one item is stored, and its size.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) partition: PartitionIndex,
    pub(super) offset: Offset,
    pub(super) bytes: usize,
}

/// Places in their order. Cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct Places {
    packed: Bytes,
    /// The offset of the place before the first.
    previous: u64,
}

struct Packed;

impl Format for Packed {
    const NAME: &str = "places";
    const VARINTS: bool = true;
}

impl Places {
    pub(super) const fn is_empty(&self) -> bool {
        self.packed.is_empty()
    }
}

impl FromIterator<Place> for Places {
    fn from_iter<I: IntoIterator<Item = Place>>(places: I) -> Self {
        let (mut packed, mut previous) = (Writer::<Packed>::default(), 0);
        for place in places {
            let distance = place.offset.get().wrapping_sub(previous);
            packed
                .put(&place.partition)
                .put(&distance)
                .put(&place.bytes);
            previous = place.offset.get();
        }
        Self {
            packed: packed.finish().into_boxed_slice().into(),
            previous: 0,
        }
    }
}

impl Iterator for Places {
    type Item = Place;

    fn next(&mut self) -> Option<Place> {
        let mut reader = Reader::<Packed>::new(&self.packed);
        let (partition, distance) = reader.get().ok()?;
        let bytes = reader.get().ok()?;
        self.packed.advance(reader.position());
        self.previous = self.previous.wrapping_add(distance);
        Some(Place {
            partition,
            offset: Offset::new(self.previous)?,
            bytes,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn place((partition, offset, bytes): (u32, u64, usize)) -> Place {
        Place {
            partition: PartitionIndex(partition),
            offset: Offset::new(offset).unwrap(),
            bytes,
        }
    }

    proptest! {
        #[test]
        fn places_come_back_in_any_order(
            rows in prop::collection::vec((any::<u32>(), 0..1_u64 << 63, any::<usize>()), 0..20),
        ) {
            let given: Vec<_> = rows.into_iter().map(place).collect();
            let mut places: Places = given.iter().copied().collect();
            prop_assert_eq!(places.by_ref().collect::<Vec<_>>(), given);
            prop_assert!(places.is_empty());
        }
    }

    #[test]
    fn consecutive_records_take_four_bytes_each() {
        let offsets = (1 << 60..).take(10_000);
        let places: Places = offsets.map(|offset| place((5, offset, 1000))).collect();
        assert!(places.packed.len() < 40_010, "{}", places.packed.len());
    }
}
