//! Tuning options of the log. The defaults are for production; the simulator uses tiny values.

use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher, Hasher};
use std::time::Duration;

use model::limits;

use super::group::{GROUP_ALIGN, GROUP_OVERHEAD_MAX};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogOptions {
    /// The size of a journal file, a multiple of 4,096. The largest batch must fit into one file.
    pub journal_file_bytes: u64,
    pub journal_files_max: usize,
    /// The maximum size of a journal group (the changes that share one sync). A single batch may exceed it.
    pub group_commit_bytes: usize,
    /// The minimum total size at which a partition's queued appends are written directly to its segment, bypassing the
    /// journal.
    pub in_place_from_bytes: usize,
    /// The maximum size of the flush backlog. Commits wait while the backlog is larger.
    pub unflushed_bytes_max: usize,
    /// Writeback of a segment is started whenever this many bytes have been flushed to it. Leaving all writeback to the
    /// checkpoint would saturate the disk and delay commits.
    pub send_from_bytes: u64,
    /// The idle time after which an empty journal group is written, which proves to recovery that the group before it
    /// was durable.
    ///
    /// A longer time is used during a slow, steady stream of appends; see `trickle.rs`.
    pub idle_mark_after: Duration,
    /// The maximum number of open segment files, at least 2. Each running read or write in place may hold one more.
    pub open_files_max: usize,
    pub partitions_max: usize,
    /// The disk space that is set aside so that checkpoints, partition drops and compaction still work on a full disk.
    /// 0 disables this reserve.
    pub reserve_bytes: u64,
    /// The id for a newly created journal. It should be random, so that groups from another store are never accepted.
    pub new_journal_id: u64,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            journal_file_bytes: limits::JOURNAL_FILE_BYTES,
            journal_files_max: limits::JOURNAL_FILES_MAX,
            group_commit_bytes: limits::GROUP_COMMIT_BYTES_MAX,
            in_place_from_bytes: 128 * 1024,
            unflushed_bytes_max: limits::UNFLUSHED_BYTES_MAX,
            send_from_bytes: 256 * 1024,
            idle_mark_after: Duration::from_millis(20),
            open_files_max: limits::SEGMENT_FILES_OPEN_MAX,
            partitions_max: limits::PARTITIONS_STORED_MAX,
            reserve_bytes: 8 << 20,
            // `RandomState` is the standard library's only source of randomness.
            new_journal_id: RandomState::new().build_hasher().finish(),
        }
    }
}

impl LogOptions {
    pub(super) fn checked(mut self) -> Self {
        let aligned = self.journal_file_bytes - self.journal_file_bytes % GROUP_ALIGN;
        // Positions in a journal file are 32 bits.
        self.journal_file_bytes = aligned.clamp(2 * GROUP_ALIGN, 1 << 31);
        self.journal_files_max = self.journal_files_max.max(1);
        self.group_commit_bytes = self.group_commit_bytes.max(1);
        self.unflushed_bytes_max = self.unflushed_bytes_max.max(1);
        self.open_files_max = self.open_files_max.max(2);
        self
    }

    pub(super) fn frame_bytes_max(&self) -> usize {
        let room = self.journal_file_bytes.saturating_sub(GROUP_OVERHEAD_MAX);
        usize::try_from(room).unwrap_or(usize::MAX)
    }

    /// Returns the backlog size at which the flush thread starts without further delay.
    pub(super) const fn flush_from_bytes(&self) -> usize {
        self.unflushed_bytes_max / 2
    }

    pub(super) const fn written_files_max(&self) -> usize {
        self.open_files_max / 2
    }

    pub(super) const fn read_files_max(&self) -> usize {
        self.open_files_max - self.written_files_max()
    }
}
