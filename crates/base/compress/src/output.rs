//! The output buffer of a decompressor.
//!
//! The allocator retains freed memory for a second or longer. A few 64 MiB batches within that time would make a small
//! node run out of memory. So a large buffer is an anonymous mapping, which returns to the kernel as soon as it is
//! dropped.

use bytes::Bytes;
use memmap2::MmapMut;

/// Buffers above this size are mapped.
const LARGE_BYTES: usize = 4 << 20;

#[derive(Debug)]
pub(crate) struct Output {
    room: Buffer,
    length: usize,
    max: usize,
}

#[derive(Debug)]
enum Buffer {
    Allocated(Vec<u8>),
    /// A mapping of the maximum size. The kernel backs its pages on first write.
    Mapped(MmapMut),
}

impl Output {
    pub(crate) const fn new(max: usize) -> Self {
        Self {
            room: Buffer::Allocated(Vec::new()),
            length: 0,
            max,
        }
    }

    pub(crate) const fn len(&self) -> usize {
        self.length
    }

    pub(crate) const fn left(&self) -> usize {
        self.max - self.length
    }

    /// Returns a slice for the next `bytes` bytes, capped at [`Self::left`]. Call [`Self::advance`] after writing to
    /// it.
    pub(crate) fn room(&mut self, bytes: usize) -> &mut [u8] {
        let end = self.length + bytes.min(self.left());
        if let Buffer::Allocated(small) = &mut self.room
            && end > small.len()
        {
            // Try a mapping when the buffer first becomes large. If that fails, as it may under `ulimit -v`, keep
            // growing the vector, because the allocator may still have memory.
            let is_first_large = small.len() <= LARGE_BYTES && end > LARGE_BYTES;
            match is_first_large.then(|| mapped(small, self.max)).flatten() {
                Some(pages) => self.room = Buffer::Mapped(pages),
                None => {
                    let capacity = end.next_power_of_two().min(self.max);
                    small.reserve_exact(capacity - small.len());
                    small.resize(end, 0);
                }
            }
        }
        let all = match &mut self.room {
            Buffer::Allocated(bytes) => bytes.as_mut_slice(),
            Buffer::Mapped(pages) => pages.as_mut(),
        };
        all.get_mut(self.length..end).unwrap_or_default()
    }

    pub(crate) const fn advance(&mut self, bytes: usize) {
        self.length += bytes;
    }

    pub(crate) fn into_bytes(self) -> Bytes {
        let mut bytes = match self.room {
            Buffer::Allocated(bytes) => Bytes::from(bytes),
            Buffer::Mapped(pages) => Bytes::from_owner(pages),
        };
        bytes.truncate(self.length);
        bytes
    }
}

fn mapped(first: &[u8], size: usize) -> Option<MmapMut> {
    let mut pages = MmapMut::map_anon(size).ok()?;
    pages.get_mut(..first.len())?.copy_from_slice(first);
    Some(pages)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allocated_and_mapped_buffers_hold_the_same_bytes() {
        // The last row's limit is too large for `mmap`, which tests the fallback to the heap.
        let rows = [
            (1000, 1000, false),
            (LARGE_BYTES, 2 * LARGE_BYTES, false),
            (LARGE_BYTES + 1, 2 * LARGE_BYTES, true),
            (2 * LARGE_BYTES, 2 * LARGE_BYTES, true),
            (2 * LARGE_BYTES, usize::MAX, false),
        ];
        for (size, max, is_mapped) in rows {
            let given = &Vec::from_iter(0..251).repeat(size.div_ceil(251))[..size];
            let mut output = Output::new(max);
            for part in given.chunks(300_001) {
                output.room(part.len()).copy_from_slice(part);
                output.advance(part.len());
            }
            assert_eq!(
                matches!(output.room, Buffer::Mapped(_)),
                is_mapped,
                "{size}"
            );
            assert_eq!(output.left(), max - size);
            assert!(output.into_bytes() == given, "{size}");
        }
    }
}
