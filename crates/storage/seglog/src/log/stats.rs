//! Statistics for diagnostics and metrics.

use super::Log;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Stats {
    pub partitions: usize,
    pub segments: usize,
    /// Segments in which corruption was found. Their files are left unchanged.
    pub damaged_segments: usize,
    /// Bytes committed and not yet in segments.
    pub unflushed_bytes: usize,
    pub journal_files: usize,
    /// Journal files with groups that no checkpoint covers.
    pub journal_files_in_use: usize,
}

impl Log {
    /// Returns current statistics. May wait for a commit in progress.
    pub fn stats(&self) -> Stats {
        let covered = self.covered();
        let mut stats = Stats { ..Stats::default() };
        for partition in self.all_partitions() {
            let state = partition.state.lock();
            stats.partitions += 1;
            stats.segments += state.segments.len();
            stats.damaged_segments += state
                .segments
                .values()
                .filter(|segment| segment.is_damaged())
                .count();
        }
        stats.unflushed_bytes = self.backlog.lock().bytes;
        let journal = self.journal.lock();
        stats.journal_files = journal.file_count();
        stats.journal_files_in_use = journal.files_in_use(covered);
        stats
    }
}
