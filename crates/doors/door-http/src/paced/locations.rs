//! The log positions of a response's items, for reading them again after an eviction.
//!
//! A slow client can keep this list alive indefinitely, and it may have tens of thousands of entries. So each entry is
//! packed into about four bytes of varints: the partition, the delta from the previous offset, and the size.

use bytes::{Buf as _, Bytes};
use model::{Offset, PartitionIndex};
use wire::codec::{Format, Reader, Writer};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Location {
    pub(super) partition: PartitionIndex,
    pub(super) offset: Offset,
    pub(super) bytes: usize,
}

/// A packed list of positions. Cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct Locations {
    packed: Bytes,
    /// The offset that the first entry's delta refers to.
    previous: u64,
}

struct PackedFormat;

impl Format for PackedFormat {
    const NAME: &str = "places";
    const VARINTS: bool = true;
}

impl Locations {
    pub(super) const fn is_empty(&self) -> bool {
        self.packed.is_empty()
    }
}

impl FromIterator<Location> for Locations {
    fn from_iter<I: IntoIterator<Item = Location>>(locations: I) -> Self {
        let mut packed = Writer::<PackedFormat>::default();
        let mut previous = 0;
        for location in locations {
            let distance = location.offset.get().wrapping_sub(previous);
            packed
                .put(&location.partition)
                .put(&distance)
                .put(&location.bytes);
            previous = location.offset.get();
        }
        Self {
            packed: packed.finish().into_boxed_slice().into(),
            previous: 0,
        }
    }
}

impl Iterator for Locations {
    type Item = Location;

    fn next(&mut self) -> Option<Location> {
        let mut reader = Reader::<PackedFormat>::new(&self.packed);
        let (partition, distance) = reader.get().ok()?;
        let bytes = reader.get().ok()?;
        self.packed.advance(reader.position());
        self.previous = self.previous.wrapping_add(distance);
        Some(Location {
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

    fn location(partition: u32, offset: u64, bytes: usize) -> Location {
        Location {
            partition: PartitionIndex(partition),
            offset: Offset::new(offset).unwrap(),
            bytes,
        }
    }

    proptest! {
        #[test]
        fn unordered_locations_survive_packing(
            rows in prop::collection::vec((any::<u32>(), 0..1_u64 << 63, any::<usize>()), 0..20),
        ) {
            let given: Vec<_> = rows
                .into_iter()
                .map(|(partition, offset, bytes)| location(partition, offset, bytes))
                .collect();
            let mut locations: Locations = given.iter().copied().collect();
            prop_assert_eq!(locations.by_ref().collect::<Vec<_>>(), given);
            prop_assert!(locations.is_empty());
        }
    }

    #[test]
    fn consecutive_records_take_four_bytes_each() {
        let offsets = (1 << 60..).take(10_000);
        let locations: Locations = offsets.map(|offset| location(5, offset, 1000)).collect();
        assert!(
            locations.packed.len() < 40_010,
            "{}",
            locations.packed.len()
        );
    }
}
