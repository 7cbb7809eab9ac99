//! Bytes that arrive in small pieces, kept in blocks. They take about as much memory as has arrived.

use bytes::{Bytes, BytesMut};

/// The size of a block, a power of two.
const BLOCK_BYTES: usize = 64 * 1024;

/// A row of bytes that grows at its end.
#[derive(Debug, Default)]
pub struct Blocks {
    blocks: Vec<Vec<u8>>,
    length: usize,
}

impl Blocks {
    /// Whether nothing has arrived.
    pub const fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// Bytes that have arrived.
    pub const fn len(&self) -> usize {
        self.length
    }

    /// Bytes of memory that it takes.
    pub fn held(&self) -> usize {
        let last = self.blocks.last().map_or(0, Vec::capacity);
        self.blocks.len().saturating_sub(1) * BLOCK_BYTES + last
    }

    /// Adds bytes, changed on their way if need be.
    pub fn push(&mut self, mut bytes: &[u8], mut change: impl FnMut(&mut [u8])) {
        self.length += bytes.len();
        while !bytes.is_empty() {
            // Only the first block grows: most bodies are small.
            let is_first = self.blocks.is_empty();
            let has_space = |block: &&mut Vec<u8>| block.len() < BLOCK_BYTES;
            let block = match self.blocks.last_mut().filter(has_space) {
                Some(block) => block,
                None if is_first => self.blocks.push_mut(Vec::new()),
                None => self.blocks.push_mut(Vec::with_capacity(BLOCK_BYTES)),
            };
            let (here, rest) = bytes.split_at(bytes.len().min(BLOCK_BYTES - block.len()));
            let begin = block.len();
            // Left to itself, it would double beyond the size that is counted.
            block.reserve_exact((begin + here.len()).next_power_of_two() - begin);
            block.extend_from_slice(here);
            change(block.get_mut(begin..).unwrap_or_default());
            bytes = rest;
        }
    }

    /// All of it in one piece. Each block is given back once it is copied.
    pub fn into_buffer(self) -> BytesMut {
        let mut blocks = self.blocks.into_iter();
        if blocks.len() <= 1 {
            return Bytes::from(blocks.next().unwrap_or_default()).into();
        }
        let mut whole = BytesMut::with_capacity(self.length);
        blocks.for_each(|block| whole.extend_from_slice(&block));
        whole
    }

    /// See [`Self::into_buffer`].
    pub fn into_bytes(self) -> Bytes {
        self.into_buffer().freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_whole_is_what_came() {
        let mut blocks = Blocks::default();
        let mut expected = Vec::new();
        for size in [0, 1, 40_000, 20_000, 70_000, BLOCK_BYTES, 5, 200_000] {
            let piece: Vec<u8> = (0..size).map(|at| (at * 7 + size) as u8).collect();
            blocks.push(&piece, |_| ());
            expected.extend(piece);
            assert_eq!(blocks.len(), expected.len());
            let taken: usize = blocks.blocks.iter().map(Vec::capacity).sum();
            assert_eq!(blocks.held(), taken);
            assert!(blocks.held() >= blocks.len() && blocks.held() - blocks.len() < BLOCK_BYTES);
        }
        assert!(blocks.into_bytes() == expected);
        assert!(Blocks::default().into_bytes().is_empty());
    }
}
