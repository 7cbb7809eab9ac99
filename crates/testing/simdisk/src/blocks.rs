//! Models the space that overwrites need on copy-on-write file systems.
//!
//! btrfs writes every modified block to a new location, and frees the old block at the next sync. XFS overwrites in
//! place, except for blocks shared with a reflink copy.

use std::io;

use sorted::SortedSet;

use super::tree::{FileNode, Inode, Node};
use super::world::DiskState;

pub(super) const BLOCK_BYTES: u64 = 4096;

#[derive(Debug, Clone, Default)]
pub(super) struct CopyOnWriteBlocks {
    /// Blocks written since the last sync. Until the next sync they are overwritten in place.
    fresh: SortedSet<u64>,
    /// The number of old blocks that the next sync frees.
    held: u64,
    /// Blocks shared with the reflink copy.
    shared: SortedSet<u64>,
}

impl CopyOnWriteBlocks {
    pub(super) const fn held_bytes(&self) -> u64 {
        self.held * BLOCK_BYTES
    }

    /// Frees the old blocks after a sync, even a failed one.
    pub(super) fn free_old(&mut self) {
        self.fresh.clear();
        self.held = 0;
    }
}

impl DiskState {
    pub(super) fn set_copy_on_write(&mut self, copies: bool) {
        self.copies_on_write = copies;
    }

    pub(super) const fn moves_blocks(&self) -> bool {
        self.copies_on_write || self.copied_blocks > 0
    }

    /// Creates a reflink copy of all files, which takes no space until a block changes.
    pub(super) fn copy_all_files(&mut self) {
        self.forget_copies();
        for inode in self.linked_inodes() {
            if let Ok(file) = self.file_mut(inode) {
                let blocks = (file.cached.len() as u64).div_ceil(BLOCK_BYTES);
                file.blocks.shared = (0..blocks).collect();
                self.copied_blocks += blocks;
            }
        }
    }

    pub(super) fn forget_copies(&mut self) {
        self.copied_blocks = 0;
        for node in self.nodes.values_mut() {
            if let Node::File(file) = node {
                file.blocks.shared.clear();
            }
        }
    }

    /// Returns the size of the blocks that only the reflink copy still references.
    pub(super) fn copied_bytes<'a>(&self, linked: impl Iterator<Item = &'a FileNode>) -> u64 {
        let shared: u64 = linked.map(|file| file.blocks.shared.len() as u64).sum();
        self.copied_blocks.saturating_sub(shared) * BLOCK_BYTES
    }

    /// Returns how many of `len` bytes written at `position` fit on the disk.
    pub(super) fn fitting(&self, inode: Inode, position: u64, len: u64) -> io::Result<u64> {
        let end = position.saturating_add(len);
        let file = self.file(inode)?;
        let Some(capacity) = self.capacity.filter(|_| self.may_copy(file)) else {
            return Ok(len.saturating_sub(end - self.room_for(inode, end)?));
        };
        let mut free = capacity.saturating_sub(self.used());
        let mut at = position;
        while at < end {
            let block = at / BLOCK_BYTES;
            let to = end.min((block + 1) * BLOCK_BYTES);
            let growth = to.saturating_sub(file.allocated().max(at));
            let needed = growth + self.copy_bytes(file, block);
            if needed > free {
                break;
            }
            free -= needed;
            at = to;
        }
        Ok(at - position)
    }

    /// Returns true if there is space to truncate a file to `len`, which rewrites its new last block.
    pub(super) fn can_truncate(&self, inode: Inode, len: u64) -> io::Result<bool> {
        let file = self.file(inode)?;
        let rewrites = len < file.cached.len() as u64 && !len.is_multiple_of(BLOCK_BYTES);
        let needed = if rewrites {
            self.copy_bytes(file, len / BLOCK_BYTES)
        } else {
            0
        };
        let free = |capacity: u64| capacity.saturating_sub(self.used());
        Ok(needed == 0
            || self
                .capacity
                .is_none_or(|capacity| needed <= free(capacity)))
    }

    pub(super) fn rewrite(&mut self, inode: Inode, position: u64, len: u64) -> io::Result<()> {
        let copies = self.copies_on_write;
        let file = self.file_mut(inode)?;
        let existing = (file.cached.len() as u64).div_ceil(BLOCK_BYTES);
        let blocks = &mut file.blocks;
        for block in position / BLOCK_BYTES..(position + len).div_ceil(BLOCK_BYTES) {
            let was_shared = blocks.shared.remove(&block);
            if copies && blocks.fresh.insert(block) && block < existing && !was_shared {
                blocks.held += 1;
            }
        }
        Ok(())
    }

    pub(super) fn cut(&mut self, inode: Inode, len: u64) -> io::Result<()> {
        if len < self.file(inode)?.cached.len() as u64 && !len.is_multiple_of(BLOCK_BYTES) {
            self.rewrite(inode, len, 1)?;
        }
        let blocks = &mut self.file_mut(inode)?.blocks;
        blocks.shared.split_off(&len.div_ceil(BLOCK_BYTES));
        Ok(())
    }

    fn may_copy(&self, file: &FileNode) -> bool {
        self.copies_on_write || !file.blocks.shared.is_empty()
    }

    /// Returns the extra space needed to overwrite a block.
    fn copy_bytes(&self, file: &FileNode, block: u64) -> u64 {
        let exists = block * BLOCK_BYTES < file.cached.len() as u64;
        let moves = self.copies_on_write && exists && !file.blocks.fresh.contains(&block);
        if moves || file.blocks.shared.contains(&block) {
            BLOCK_BYTES
        } else {
            0
        }
    }
}
