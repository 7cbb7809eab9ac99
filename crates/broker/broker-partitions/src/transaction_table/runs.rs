//! A set of offsets in bounded memory, for counting how many of them lie in a range.

use std::ops::Range;

use model::Offset;

const RUNS_MAX: usize = 128;

/// Half-open ranges, sorted by their ends. The newer half is exact. Older ones are merged: each moves up to the next, which
/// keeps their total length.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct OffsetRuns(pub(super) Vec<(Offset, Offset)>);

impl OffsetRuns {
    pub(super) fn insert(&mut self, Range { start, end }: Range<Offset>) {
        let at = self.0.partition_point(|(_, known)| *known < end);
        match at.checked_sub(1).and_then(|at| self.0.get_mut(at)) {
            Some((_, previous)) if *previous == start => *previous = end,
            _ => self.0.insert(at, (start, end)),
        }
        if self.0.len() >= RUNS_MAX {
            let newer = self.0.split_off(RUNS_MAX / 2);
            self.0 = self.0.chunks(2).filter_map(merged).chain(newer).collect();
        }
    }

    /// Removes the offsets from `end` on.
    pub(super) fn truncate(&mut self, end: Offset) {
        self.0.retain_mut(|run| {
            run.1 = run.1.min(end);
            run.0 < run.1
        });
    }

    pub(super) fn forget_before(&mut self, start: Offset) {
        self.0.retain(|(_, end)| *end > start);
    }

    pub(super) const fn bytes(&self) -> usize {
        self.0.capacity() * size_of::<(Offset, Offset)>()
    }
}

fn merged(runs: &[(Offset, Offset)]) -> Option<(Offset, Offset)> {
    let length: u64 = runs.iter().map(|(start, end)| end.since(*start)).sum();
    let (_, end) = *runs.last()?;
    Some((Offset::new(end.get().saturating_sub(length))?, end))
}
