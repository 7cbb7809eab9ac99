//! The *hidden* offsets of a log, which have no message: transaction markers, aborted batches and compacted records.
//! Record counts and consumer lags leave them out.
//!
//! Each transaction adds a *run*, a range of consecutive hidden offsets, so only the newest runs stay in memory. Older
//! ones move to `hark.db` in blocks, which are read only when a count starts at an offset among them.

use model::Offset;
use wire::codec::{Format, Reader, Writer};

use super::runs::{OffsetRuns, run_before};

/// The number of runs (ranges of hidden offsets) in a block. A block is formed only if at least as many newer runs
/// remain in memory.
pub const BLOCK_RUNS: usize = 64;
/// The number of blocks that a replay keeps until the next snapshot.
const REPLAYED_BLOCKS_MAX: usize = 1 << 16;
const BLOCK_BYTES: usize = 256;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct HiddenOffsets {
    pub(super) recent: OffsetRuns,
    /// The blocks that `hark.db` lacks, oldest first.
    pub(super) unsaved: Vec<HiddenRunBlock>,
    pub(crate) saved: SavedHiddenCount,
}

/// The number of hidden offsets at or after a given offset, according to the blocks in `hark.db`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SavedHiddenCount {
    pub from: Offset,
    pub count: u64,
    /// The end of the last run in any block.
    pub end: Offset,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HiddenRunBlock {
    /// The last committed offset when the block was formed. Later snapshots no longer include the block's runs in their state.
    pub formed_at: Offset,
    pub first: Offset,
    pub end: Offset,
    pub count: u64,
    /// The encoded runs, each as its distance from `end` and its length. Empty if the positions were discarded; the
    /// hidden offsets are then assumed to be evenly spread.
    pub runs: Vec<u8>,
}

#[derive(Debug)]
struct RunBlockFormat;

impl Format for RunBlockFormat {
    const NAME: &str = "a block of offsets without messages";
    const VARINTS: bool = true;
}

impl HiddenOffsets {
    /// Moves the older runs into blocks.
    pub(super) fn spill(&mut self, formed_at: Offset) {
        let runs = &mut self.recent.0;
        let surplus = (runs.len() / BLOCK_RUNS).saturating_sub(1) * BLOCK_RUNS;
        if surplus > 0 {
            let older = Vec::from_iter(runs.drain(..surplus));
            for runs in older.chunks(BLOCK_RUNS) {
                self.unsaved.push(HiddenRunBlock::new(formed_at, runs));
            }
            runs.shrink_to(2 * BLOCK_RUNS);
        }
    }

    /// Discards the positions of the oldest runs and keeps only their count, if the replay of a long log has formed too
    /// many blocks.
    pub(super) fn limit_unsaved(&mut self) {
        if self.unsaved.len() > REPLAYED_BLOCKS_MAX {
            let older = self.unsaved.drain(..REPLAYED_BLOCKS_MAX / 2);
            let joined = older.reduce(HiddenRunBlock::joined);
            self.unsaved.splice(..0, joined);
        }
    }

    /// Records that `hark.db` has the blocks of a snapshot at `up_to`.
    pub(crate) fn saved_until(&mut self, up_to: Offset) {
        for block in self.unsaved.extract_if(.., |it| it.formed_at < up_to) {
            self.saved.count += block.count_from(self.saved.from);
            self.saved.end = self.saved.end.max(block.end);
        }
        self.unsaved.shrink_to_fit();
    }

    /// Returns ranges that approximate the hidden offsets. Counting from any offset in `saved`, their total length is
    /// exact. `saved` is sorted by offset, and pairs each offset with the number of hidden offsets that the saved
    /// blocks have at or after it.
    pub(crate) fn ranges(&self, saved: &[(Offset, u64)]) -> Vec<(Offset, Offset)> {
        let ends = self.unsaved.iter().map(|it| it.end);
        let mut end = ends.fold(self.saved.end, Offset::max);
        let mut later = 0;
        let mut ranges = self.recent.0.clone();
        for &(from, saved) in saved.iter().rev() {
            let unsaved: u64 = self.unsaved.iter().map(|it| it.count_from(from)).sum();
            let count = saved + unsaved;
            if count > later && from < end {
                ranges.push(run_before(end, (count - later).min(end.since(from))));
            }
            end = end.min(from);
            later = count;
        }
        ranges
    }

    pub(super) const fn bytes(&self) -> usize {
        self.recent.0.capacity() * size_of::<(Offset, Offset)>() + self.unsaved.len() * BLOCK_BYTES
    }
}

impl HiddenRunBlock {
    fn new(formed_at: Offset, runs: &[(Offset, Offset)]) -> Self {
        let end = runs.last().map(|(_, end)| *end).unwrap_or_default();
        let relative = Vec::from_iter(
            runs.iter()
                .map(|(from, to)| (end.since(*to), to.since(*from))),
        );
        Self {
            formed_at,
            first: runs.iter().fold(end, |first, (from, _)| first.min(*from)),
            end,
            count: relative.iter().map(|(_, length)| length).sum(),
            runs: Writer::<RunBlockFormat>::default().put(&relative).finish(),
        }
    }

    /// Returns a block that has the combined count of both blocks, but no positions.
    pub(crate) fn joined(self, other: Self) -> Self {
        Self {
            formed_at: self.formed_at.max(other.formed_at),
            first: self.first.min(other.first),
            end: self.end.max(other.end),
            count: self.count + other.count,
            runs: Vec::new(),
        }
    }

    pub(crate) fn count_from(&self, from: Offset) -> u64 {
        let ahead = self.end.since(from);
        if from <= self.first || ahead == 0 {
            return self.count.min(ahead);
        }
        match Reader::<RunBlockFormat>::new(&self.runs).last::<Vec<(u64, u64)>>() {
            Ok(runs) => runs
                .iter()
                .map(|(distance, length)| ahead.saturating_sub(*distance).min(*length))
                .sum(),
            Err(_) => {
                let share = u128::from(self.count) * u128::from(ahead)
                    / u128::from(self.end.since(self.first));
                u64::try_from(share).unwrap_or(self.count)
            }
        }
    }
}
