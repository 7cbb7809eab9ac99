//! A set of offsets, for counting how many of them lie in a range.

use std::ops::Range;

use model::Offset;

/// Half-open ranges, sorted by their ends.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct OffsetRuns(pub(super) Vec<(Offset, Offset)>);

impl OffsetRuns {
    pub(super) fn insert(&mut self, Range { start, end }: Range<Offset>) {
        let at = self.0.partition_point(|(_, known)| *known < end);
        match at.checked_sub(1).and_then(|at| self.0.get_mut(at)) {
            Some((_, previous)) if *previous == start => *previous = end,
            _ => self.0.insert(at, (start, end)),
        }
    }

    /// Merges the older half of the runs in pairs, if there are `max` runs. The earlier run of a pair is moved up to adjoin the
    /// later one, which keeps their total length.
    pub(super) fn limit(&mut self, max: usize) {
        if self.0.len() >= max {
            let newer = self.0.split_off(max / 2);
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
}

/// Returns the range of `length` offsets that ends at `end`.
pub(super) fn run_before(end: Offset, length: u64) -> (Offset, Offset) {
    (
        Offset::new(end.get().saturating_sub(length)).unwrap_or_default(),
        end,
    )
}

fn merged(runs: &[(Offset, Offset)]) -> Option<(Offset, Offset)> {
    let length = runs.iter().map(|(start, end)| end.since(*start)).sum();
    Some(run_before(runs.last()?.1, length))
}
