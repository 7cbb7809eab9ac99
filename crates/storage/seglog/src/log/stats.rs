//! Statistics for diagnostics and metrics.

use super::Log;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Stats {
    pub segments: usize,
    /// Segments in which corruption was found. Their files are left unchanged.
    pub damaged_segments: usize,
    pub unflushed_bytes: usize,
    pub journal_files: usize,
}

impl Log {
    /// Returns current statistics. May wait for a commit in progress.
    pub fn stats(&self) -> Stats {
        let mut stats = Stats::default();
        for partition in self.all_partitions() {
            let state = partition.state.lock();
            stats.segments += state.segments.len();
            stats.damaged_segments += state
                .segments
                .values()
                .filter(|segment| segment.is_damaged())
                .count();
        }
        stats.unflushed_bytes = self.backlog.lock().bytes;
        stats.journal_files = self.journal.lock().file_count();
        stats
    }
}
