//! The memory that a codec writes to.
//!
//! The allocator keeps what was freed for a second or longer. A few batches of 64 MiB in that time would end a node with
//! little memory, so a large output gets its own pages, which the system has back as soon as it is dropped.

use bytes::Bytes;
use memmap2::MmapMut;
use system::os::NATIVE;

/// An output beyond this size is large.
const LARGE_BYTES: usize = 4 << 20;

/// Bytes that grow at their end, up to a limit.
#[derive(Debug)]
pub(crate) struct Output {
    room: Room,
    length: usize,
    max: usize,
}

#[derive(Debug)]
enum Room {
    Allocated(Vec<u8>),
    /// As large as the limit. The system gives memory only as it is written to.
    Mapped(MmapMut),
}

impl Output {
    pub(crate) const fn new(max: usize) -> Self {
        Self {
            room: Room::Allocated(Vec::new()),
            length: 0,
            max,
        }
    }

    pub(crate) const fn len(&self) -> usize {
        self.length
    }

    /// How many bytes may still be added.
    pub(crate) const fn left(&self) -> usize {
        self.max - self.length
    }

    /// Room for the next `bytes`, at most [`Self::left`]. What is written there counts after [`Self::advance`].
    pub(crate) fn room(&mut self, bytes: usize) -> &mut [u8] {
        let end = self.length + bytes.min(self.left());
        if let Room::Allocated(small) = &mut self.room
            && end > small.len()
        {
            // Under `ulimit -v` the allocator may have room where the system has none.
            let is_first_large = small.len() <= LARGE_BYTES && end > LARGE_BYTES;
            match is_first_large.then(|| mapped(small, self.max)).flatten() {
                Some(pages) => self.room = Room::Mapped(pages),
                None => {
                    let capacity = end.next_power_of_two().min(self.max);
                    small.reserve_exact(capacity - small.len());
                    small.resize(end, 0);
                }
            }
        }
        let all = match &mut self.room {
            Room::Allocated(bytes) => bytes.as_mut_slice(),
            Room::Mapped(pages) => pages.as_mut(),
        };
        all.get_mut(self.length..end).unwrap_or_default()
    }

    pub(crate) const fn advance(&mut self, bytes: usize) {
        self.length += bytes;
    }

    pub(crate) fn into_bytes(self) -> Bytes {
        let mut bytes = match self.room {
            Room::Allocated(bytes) => Bytes::from(bytes),
            Room::Mapped(pages) => Bytes::from_owner(pages),
        };
        bytes.truncate(self.length);
        bytes
    }
}

/// New pages of this size that begin with `first`.
fn mapped(first: &[u8], size: usize) -> Option<MmapMut> {
    let mut pages = MmapMut::map_anon(size).ok()?;
    // Fewer page faults.
    NATIVE.prefer_huge_pages(&pages);
    pages.get_mut(..first.len())?.copy_from_slice(first);
    Some(pages)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_the_same_wherever_they_lie() {
        // No system maps the largest limit.
        let rows = [
            (1000, 1000, false),
            (LARGE_BYTES, 2 * LARGE_BYTES, false),
            (LARGE_BYTES + 1, 2 * LARGE_BYTES, true),
            (2 * LARGE_BYTES, 2 * LARGE_BYTES, true),
            (2 * LARGE_BYTES, usize::MAX, false),
        ];
        for (size, max, is_mapped) in rows {
            let given: Vec<u8> = (0..size).map(|at| (at % 251) as u8).collect();
            let mut output = Output::new(max);
            for part in given.chunks(300_001) {
                output.room(part.len()).copy_from_slice(part);
                output.advance(part.len());
            }
            assert_eq!(matches!(output.room, Room::Mapped(_)), is_mapped, "{size}");
            assert_eq!(output.left(), max - size);
            assert!(output.into_bytes() == given, "{size}");
        }
    }
}
