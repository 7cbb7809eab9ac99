//! An ordered map and an ordered set for keys that are mostly consecutive, such as offsets and message numbers.
//!
//! As in a Roaring bitmap, neighbouring keys share a *block*, which has one bit per key. The map of blocks is up to 64
//! times smaller than a map of keys, and most insertions and removals do not add or remove a block.

use alloc::collections::VecDeque;
use core::fmt::Debug;
use core::ops::RangeInclusive;

use model::Offset;
use sorted::{Entry, SortedMap};

use crate::MessageNumber;

const BLOCK_KEYS: u64 = u64::BITS as u64;

/// A key that sorts like a prefix followed by a number.
pub trait DenseKey: Copy + Ord {
    type Prefix: Copy + Ord + Debug;

    fn split(self) -> (Self::Prefix, u64);
    fn join(prefix: Self::Prefix, number: u64) -> Self;
}

#[derive(Debug)]
pub struct DenseMap<K: DenseKey, V> {
    blocks: SortedMap<BlockId<K>, Block<V>>,
    len: usize,
}

#[derive(Debug)]
pub(crate) struct DenseSet<K: DenseKey> {
    blocks: SortedMap<BlockId<K>, u64>,
}

type BlockId<K> = (<K as DenseKey>::Prefix, u64);

#[derive(Debug)]
struct Block<V> {
    /// One bit for each key that is present. Never 0, because an empty block is removed.
    bits: u64,
    /// One value for each set bit, lowest bit first. At least half of the capacity is in use.
    values: VecDeque<V>,
}

/// The positions of the bits that are set, lowest first.
struct Bits(u64);

impl<K: DenseKey, V> DenseMap<K, V> {
    pub const fn len(&self) -> usize {
        self.len
    }

    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn get(&self, key: K) -> Option<&V> {
        let (id, bit) = locate(key);
        let block = self.blocks.get(&id).filter(|it| it.bits & bit != 0)?;
        block.values.get(block.rank(bit))
    }

    pub fn get_mut(&mut self, key: K) -> Option<&mut V> {
        let (id, bit) = locate(key);
        let block = self.blocks.get_mut(&id).filter(|it| it.bits & bit != 0)?;
        block.values.get_mut(block.rank(bit))
    }

    /// Inserts a value, and returns the key's previous value, if any.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (id, bit) = locate(key);
        let block = self.blocks.entry(id).or_insert_with(|| Block {
            bits: 0,
            values: VecDeque::with_capacity(1),
        });
        if block.bits < bit {
            block.values.push_back(value);
        } else if block.bits & bit == 0 {
            block.values.insert(block.rank(bit), value);
        } else {
            let known = block.values.get_mut(block.rank(bit))?;
            return Some(core::mem::replace(known, value));
        }
        block.bits |= bit;
        self.len += 1;
        None
    }

    pub fn remove(&mut self, key: K) -> Option<V> {
        let (id, bit) = locate(key);
        let block = self.blocks.get_mut(&id).filter(|it| it.bits & bit != 0)?;
        let value = match block.bits & (bit - 1) {
            0 => block.values.pop_front(),
            _ => block.values.remove(block.rank(bit)),
        };
        block.bits &= !bit;
        self.len -= 1;
        if block.bits == 0 {
            self.blocks.remove(&id);
        } else if 2 * block.values.len() < block.values.capacity() {
            block.values.shrink_to_fit();
        }
        value
    }

    pub fn first_key(&self) -> Option<K> {
        let (id, block) = self.blocks.first_key_value()?;
        keys(*id, block.bits).next()
    }

    pub fn iter(&self) -> impl Iterator<Item = (K, &V)> {
        let blocks = self.blocks.iter();
        blocks.flat_map(|(id, block)| keys(*id, block.bits).zip(&block.values))
    }

    /// # Panics
    /// May panic if the range ends before it starts.
    pub fn range(&self, range: RangeInclusive<K>) -> impl DoubleEndedIterator<Item = (K, &V)> {
        let first = locate(*range.start());
        let last = locate(*range.end());
        let blocks = self.blocks.range(first.0..=last.0);
        blocks.flat_map(move |(id, block)| {
            let bits = block.bits & mask::<K>(*id, first, last);
            let start = if bits == 0 {
                0
            } else {
                block.rank(bits.isolate_lowest_one())
            };
            let values = block
                .values
                .range(start..start + bits.count_ones() as usize);
            keys(*id, bits).zip(values)
        })
    }

    /// Returns all entries in order, and frees each block as soon as the iterator has passed it.
    pub(crate) fn into_entries(self) -> impl Iterator<Item = (K, V)> {
        let blocks = self.blocks.into_iter();
        blocks.flat_map(|(id, block)| keys(id, block.bits).zip(block.values))
    }
}

impl<K: DenseKey> DenseSet<K> {
    pub(crate) const fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    pub(crate) fn insert(&mut self, key: K) {
        let (id, bit) = locate(key);
        *self.blocks.entry(id).or_default() |= bit;
    }

    /// Returns true if the set had the key.
    pub(crate) fn remove(&mut self, key: K) -> bool {
        let (id, bit) = locate(key);
        match self.blocks.entry(id) {
            Entry::Occupied(bits) if *bits.get() == bit => drop(bits.remove()),
            Entry::Occupied(bits) if bits.get() & bit != 0 => *bits.into_mut() &= !bit,
            _ => return false,
        }
        true
    }

    pub(crate) fn first(&self) -> Option<K> {
        let (id, bits) = self.blocks.first_key_value()?;
        keys(*id, *bits).next()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = K> {
        self.blocks.iter().flat_map(|(id, bits)| keys(*id, *bits))
    }

    pub(crate) fn range(&self, range: RangeInclusive<K>) -> impl Iterator<Item = K> {
        let first = locate(*range.start());
        let last = locate(*range.end());
        let blocks = self.blocks.range(first.0..=last.0);
        blocks.flat_map(move |(id, bits)| keys(*id, bits & mask::<K>(*id, first, last)))
    }
}

impl<K: DenseKey, V> Default for DenseMap<K, V> {
    fn default() -> Self {
        let blocks = SortedMap::new();
        Self { blocks, len: 0 }
    }
}

impl<K: DenseKey> Default for DenseSet<K> {
    fn default() -> Self {
        let blocks = SortedMap::new();
        Self { blocks }
    }
}

impl<V> Block<V> {
    /// Returns the number of keys in the block that precede the key with this bit.
    const fn rank(&self, bit: u64) -> usize {
        (self.bits & (bit - 1)).count_ones() as usize
    }
}

/// Returns the block of a key, and its bit.
fn locate<K: DenseKey>(key: K) -> (BlockId<K>, u64) {
    let (prefix, number) = key.split();
    ((prefix, number / BLOCK_KEYS), 1 << (number % BLOCK_KEYS))
}

fn keys<K: DenseKey>(
    id: BlockId<K>,
    bits: u64,
) -> impl DoubleEndedIterator<Item = K> + ExactSizeIterator {
    let (prefix, block) = id;
    Bits(bits).map(move |at| K::join(prefix, block * BLOCK_KEYS + u64::from(at)))
}

/// Returns the bits of a block that lie between two located keys, both inclusive.
fn mask<K: DenseKey>(id: BlockId<K>, first: (BlockId<K>, u64), last: (BlockId<K>, u64)) -> u64 {
    let before = if id == first.0 { first.1 - 1 } else { 0 };
    let after = if id == last.0 {
        !(last.1 | (last.1 - 1))
    } else {
        0
    };
    !(before | after)
}

impl Iterator for Bits {
    type Item = u32;

    #[inline]
    fn next(&mut self) -> Option<u32> {
        let at = (self.0 != 0).then(|| self.0.trailing_zeros())?;
        self.0 &= self.0 - 1;
        Some(at)
    }

    #[inline]
    fn size_hint(&self) -> (usize, Option<usize>) {
        let count = self.0.count_ones() as usize;
        (count, Some(count))
    }
}

impl DoubleEndedIterator for Bits {
    #[inline]
    fn next_back(&mut self) -> Option<u32> {
        let at = self.0.checked_ilog2()?;
        self.0 ^= 1 << at;
        Some(at)
    }
}

impl ExactSizeIterator for Bits {}

impl DenseKey for MessageNumber {
    type Prefix = ();

    #[inline]
    fn split(self) -> ((), u64) {
        ((), self.0)
    }

    #[inline]
    fn join((): (), number: u64) -> Self {
        Self(number)
    }
}

impl DenseKey for Offset {
    type Prefix = ();

    #[inline]
    fn split(self) -> ((), u64) {
        ((), self.get())
    }

    #[inline]
    fn join((): (), number: u64) -> Self {
        Self::new(number).unwrap_or(Self::MAX)
    }
}

impl<P: Copy + Ord + Debug, K: DenseKey<Prefix = ()>> DenseKey for (P, K) {
    type Prefix = P;

    fn split(self) -> (P, u64) {
        (self.0, self.1.split().1)
    }

    fn join(prefix: P, number: u64) -> Self {
        (prefix, K::join((), number))
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn key() -> impl Strategy<Value = (u8, MessageNumber)> {
        let number = prop_oneof![9 => 0..140_u64, 1 => u64::MAX - 2..=u64::MAX];
        (0..2_u8, number.prop_map(MessageNumber))
    }

    proptest! {
        #[test]
        fn the_map_and_the_set_behave_like_a_b_tree(steps in vec((any::<bool>(), key(), key()), 0..300)) {
            let mut map = DenseMap::default();
            let mut set = DenseSet::default();
            let mut tree = SortedMap::new();
            for (value, (inserts, key, other)) in steps.into_iter().enumerate() {
                if inserts {
                    set.insert(key);
                    prop_assert_eq!(map.insert(key, value), tree.insert(key, value));
                } else {
                    prop_assert_eq!(set.remove(key), tree.contains_key(&key));
                    prop_assert_eq!(map.remove(key), tree.remove(&key));
                }
                prop_assert_eq!(map.get(other), tree.get(&other));
                prop_assert_eq!((map.len(), set.is_empty()), (tree.len(), tree.is_empty()));
                let first = tree.keys().next().copied();
                prop_assert_eq!((map.first_key(), set.first()), (first, first));
                let range = key.min(other)..=key.max(other);
                let expected = Vec::from_iter(tree.range(range.clone()).map(|(key, it)| (*key, it)));
                prop_assert!(set.range(range.clone()).eq(expected.iter().map(|it| it.0)));
                prop_assert!(map.range(range.clone()).rev().eq(expected.iter().rev().copied()));
                prop_assert!(map.range(range).eq(expected));
            }
            prop_assert!(map.blocks.values().all(|it| it.values.capacity() <= 4.max(2 * it.values.len())));
            prop_assert!(set.iter().eq(tree.keys().copied()));
            prop_assert!(map.iter().eq(tree.iter().map(|(key, it)| (*key, it))));
            prop_assert!(map.into_entries().eq(tree));
        }
    }
}
