//! The storage of a map: a sequence in short vectors, so that an insertion or a removal moves few items.

#![expect(
    clippy::indexing_slicing,
    reason = "a position is valid until the next change, and its holder borrows the chunks"
)]

use alloc::vec::Vec;
use core::borrow::Borrow;
use core::cmp::Ordering;
use core::mem;

use crate::iter::{Borrowed, Items, Mutable, Owned};

/// The target size of a full chunk in a small sequence. Whatever the item size, such a chunk holds 8 to 64 items.
const CHUNK_BYTES: usize = 2048;
/// In a long sequence, a chunk is full when its length reaches the number of chunks divided by this. That balances the
/// cost of moving items within a chunk against the cost of moving chunks.
const CHUNKS_PER_ITEM: usize = 64;

/// A sequence of items. No chunk is empty.
#[derive(Clone)]
pub(crate) struct Chunks<T> {
    chunks: Vec<Vec<T>>,
    len: usize,
}

/// The position of an item. The end of the sequence is represented as the start of the chunk after the last one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    chunk: usize,
    index: usize,
}

impl Position {
    pub(crate) const START: Self = Self { chunk: 0, index: 0 };
}

impl<T> Chunks<T> {
    pub(crate) const fn new() -> Self {
        Self {
            chunks: Vec::new(),
            len: 0,
        }
    }

    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn end(&self) -> Position {
        Position {
            chunk: self.chunks.len(),
            index: 0,
        }
    }

    pub(crate) fn first(&self) -> Option<Position> {
        if self.len == 0 {
            None
        } else {
            Some(Position::START)
        }
    }

    pub(crate) fn last(&self) -> Option<Position> {
        let chunk = self.chunks.len().checked_sub(1)?;
        let index = self.chunks[chunk].len() - 1;
        Some(Position { chunk, index })
    }

    pub(crate) fn after(&self, at: Position) -> Position {
        self.position(at.chunk, at.index + 1)
    }

    pub(crate) fn get(&self, at: Position) -> &T {
        &self.chunks.as_slice()[at.chunk].as_slice()[at.index]
    }

    pub(crate) fn get_mut(&mut self, at: Position) -> &mut T {
        &mut self.chunks.as_mut_slice()[at.chunk].as_mut_slice()[at.index]
    }

    /// Inserts an item before the one at `at`, and returns its position.
    pub(crate) fn insert(&mut self, at: Position, item: T) -> Position {
        let at = self.make_room(at);
        self.chunks[at.chunk].insert(at.index, item);
        self.len += 1;
        at
    }

    /// Removes an item. Also returns the new position of the next one.
    pub(crate) fn remove(&mut self, at: Position) -> (T, Position) {
        let item = self.chunks[at.chunk].remove(at.index);
        self.len -= 1;
        (item, self.compact(at))
    }

    /// Removes and returns the items from `at` on.
    pub(crate) fn split_off(&mut self, at: Position) -> Self {
        if at == Position::START {
            return mem::replace(self, Self::new());
        }
        let mut first = at.chunk;
        if at.index > 0 {
            self.split(at.chunk, at.index);
            first += 1;
        }
        let chunks = self.chunks.split_off(first);
        release_spare(&mut self.chunks);
        let mut len = 0;
        for chunk in &chunks {
            len += chunk.len();
        }
        self.len -= len;
        Self { chunks, len }
    }

    pub(crate) fn items(&self) -> Borrowed<'_, T> {
        Items::new([].iter(), self.chunks.iter(), [].iter())
    }

    pub(crate) fn items_mut(&mut self) -> Mutable<'_, T> {
        Items::new([].iter_mut(), self.chunks.iter_mut(), [].iter_mut())
    }

    pub(crate) fn into_items(self) -> Owned<T> {
        Items::new(
            Vec::new().into_iter(),
            self.chunks.into_iter(),
            Vec::new().into_iter(),
        )
    }

    /// Returns the items from `start` up to, but excluding, `end`. `end` must not precede `start`.
    pub(crate) fn between(&self, start: Position, end: Position) -> Borrowed<'_, T> {
        let (whole, rest) = self.chunks.split_at(end.chunk);
        let back = match rest {
            [last, ..] => &last[..end.index],
            [] => &[],
        };
        match &whole[start.chunk..] {
            [first, middle @ ..] => {
                Items::new(first[start.index..].iter(), middle.iter(), back.iter())
            }
            [] => Items::new(back[start.index..].iter(), [].iter(), [].iter()),
        }
    }

    pub(crate) fn between_mut(&mut self, start: Position, end: Position) -> Mutable<'_, T> {
        let (whole, rest) = self.chunks.split_at_mut(end.chunk);
        let back = match rest {
            [last, ..] => &mut last[..end.index],
            [] => &mut [],
        };
        match &mut whole[start.chunk..] {
            [first, middle @ ..] => Items::new(
                first[start.index..].iter_mut(),
                middle.iter_mut(),
                back.iter_mut(),
            ),
            [] => Items::new(back[start.index..].iter_mut(), [].iter_mut(), [].iter_mut()),
        }
    }

    /// Makes room for an insertion at `at`, and returns the equivalent position in a chunk that is not full. Appending
    /// starts a new chunk instead of splitting the last one, so ascending insertions produce full chunks.
    fn make_room(&mut self, at: Position) -> Position {
        let Position { chunk, index } = at;
        let full = items_max(size_of::<T>(), self.chunks.len());

        if chunk == self.chunks.len() {
            match self.chunks.last() {
                Some(last) if last.len() < full => {
                    return Position {
                        chunk: chunk - 1,
                        index: last.len(),
                    };
                }
                Some(_) => {}
                // Most maps never get a second chunk.
                None => self.chunks.reserve_exact(1),
            }
            self.chunks.insert(chunk, Vec::new());
        } else if self.chunks[chunk].len() >= full {
            let half = self.chunks[chunk].len() / 2;
            self.split(chunk, half);
            if index > half {
                return Position {
                    chunk: chunk + 1,
                    index: index - half,
                };
            }
        }

        at
    }

    fn split(&mut self, chunk: usize, index: usize) {
        let tail = self.chunks[chunk].split_off(index);
        release_spare(&mut self.chunks[chunk]);
        self.chunks.insert(chunk + 1, tail);
    }

    /// Frees memory after a removal at `at`, and returns the equivalent position.
    fn compact(&mut self, at: Position) -> Position {
        let Position {
            mut chunk,
            mut index,
        } = at;
        let half = items_max(size_of::<T>(), self.chunks.len()) / 2;
        let len = self.chunks[chunk].len();
        if len == 0 {
            self.remove_chunk(chunk);
            return at;
        }
        if chunk > 0 && self.chunks[chunk - 1].len() + len <= half {
            chunk -= 1;
            index += self.chunks[chunk].len();
        }
        if let [this, next, ..] = &mut self.chunks[chunk..]
            && this.len() + next.len() <= half
        {
            this.append(next);
            self.remove_chunk(chunk + 1);
        }
        release_spare(&mut self.chunks[chunk]);
        self.position(chunk, index)
    }

    fn remove_chunk(&mut self, chunk: usize) {
        self.chunks.remove(chunk);
        release_spare(&mut self.chunks);
    }

    /// Returns a position in `chunk`, or the start of the next chunk if `index` is its length.
    fn position(&self, chunk: usize, index: usize) -> Position {
        if index < self.chunks[chunk].len() {
            Position { chunk, index }
        } else {
            Position {
                chunk: chunk + 1,
                index: 0,
            }
        }
    }

    /// Returns the allocated bytes.
    #[cfg(test)]
    pub(crate) fn memory(&self) -> usize {
        let slots: usize = self.chunks.iter().map(Vec::capacity).sum();
        slots * size_of::<T>() + self.chunks.capacity() * size_of::<Vec<T>>()
    }
}

impl<K, V> Chunks<(K, V)> {
    /// Returns `Ok` with the position of a key, or `Err` with the position at which to insert it.
    pub(crate) fn search<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Position, Position>
    where
        K: Borrow<Q>,
    {
        // These hand-written loops compile to much less machine code than two calls to `binary_search_by`.
        let chunks = self.chunks.as_slice();
        if chunks.is_empty() {
            return Err(Position::START);
        }

        // Find the last chunk whose first key is not greater than `key`, and then search within that chunk.
        let mut chunk = 0;
        let mut end = chunks.len();
        while end - chunk > 1 {
            let middle = (chunk + end) / 2;
            match key.cmp(chunks[middle].as_slice()[0].0.borrow()) {
                Ordering::Less => end = middle,
                Ordering::Equal | Ordering::Greater => chunk = middle,
            }
        }

        let entries = chunks[chunk].as_slice();
        let mut start = 0;
        let mut end = entries.len();
        while start < end {
            let index = (start + end) / 2;
            match key.cmp(entries[index].0.borrow()) {
                Ordering::Less => end = index,
                Ordering::Equal => return Ok(Position { chunk, index }),
                Ordering::Greater => start = index + 1,
            }
        }
        Err(self.position(chunk, start))
    }
}

/// Returns the length of a full chunk. It is a power of two, like the capacity of a vector that has grown.
#[inline]
fn items_max(item_bytes: usize, chunks: usize) -> usize {
    let usual = (CHUNK_BYTES / item_bytes.max(1)).clamp(8, 64);
    1 << usual.max(chunks / CHUNKS_PER_ITEM).ilog2()
}

/// Shrinks a vector that is less than about half full, so that its fill factor is like that of a B-tree node. Memory
/// budgets rely on this bound.
fn release_spare<T>(items: &mut Vec<T>) {
    if items.capacity() > 2 * items.len() + 4 {
        items.shrink_to(items.len() + items.len() / 4);
    }
}
