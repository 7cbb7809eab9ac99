//! A growing byte buffer made of fixed-size blocks, so that it never allocates much more than it holds.

use bytes::{Bytes, BytesMut};

/// The size of a full block. It must be a power of two, because the first block grows by doubling.
const BLOCK_BYTES: usize = 64 * 1024;

#[derive(Debug, Default)]
pub struct BlockBuffer {
    blocks: Vec<Vec<u8>>,
    length: usize,
}

impl BlockBuffer {
    pub const fn is_empty(&self) -> bool {
        self.length == 0
    }

    pub const fn len(&self) -> usize {
        self.length
    }

    pub fn held(&self) -> usize {
        let last = self.blocks.last().map_or(0, Vec::capacity);
        self.blocks.len().saturating_sub(1) * BLOCK_BYTES + last
    }

    /// Appends bytes, and applies `change` to each copied part, for example to unmask a WebSocket payload.
    pub fn push(&mut self, mut bytes: &[u8], mut change: impl FnMut(&mut [u8])) {
        self.length += bytes.len();
        while !bytes.is_empty() {
            // Only the first block starts small, because most bodies are small.
            let is_first = self.blocks.is_empty();
            let has_space = |block: &&mut Vec<u8>| block.len() < BLOCK_BYTES;
            let block = match self.blocks.last_mut().filter(has_space) {
                Some(block) => block,
                None if is_first => self.blocks.push_mut(Vec::new()),
                None => self.blocks.push_mut(Vec::with_capacity(BLOCK_BYTES)),
            };
            let (here, rest) = bytes.split_at(bytes.len().min(BLOCK_BYTES - block.len()));
            let begin = block.len();
            // Reserve the exact capacity, because `Vec`'s own doubling could exceed the block size that `held` assumes.
            block.reserve_exact((begin + here.len()).next_power_of_two() - begin);
            block.extend_from_slice(here);
            change(block.get_mut(begin..).unwrap_or_default());
            bytes = rest;
        }
    }

    /// Joins the blocks into one buffer, freeing each block once it is copied.
    pub fn into_buffer(self) -> BytesMut {
        let mut blocks = self.blocks.into_iter();
        if blocks.len() <= 1 {
            return Bytes::from(blocks.next().unwrap_or_default()).into();
        }
        let mut whole = BytesMut::with_capacity(self.length);
        blocks.for_each(|block| whole.extend_from_slice(&block));
        whole
    }

    pub fn into_bytes(self) -> Bytes {
        self.into_buffer().freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pushed_bytes_are_returned_in_order() {
        let mut blocks = BlockBuffer::default();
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
        assert!(BlockBuffer::default().into_bytes().is_empty());
    }
}
