//! Opens the production log with the simulator's settings.

use std::sync::Arc;
use std::time::Duration;

use seglog::log::LogOptions;
use seglog::{Health, StoreError};
use simdisk::{CrashMode, SimDisk};

pub(crate) use seglog::log::Log;

/// The size of a journal file, and so also an upper bound on the size of a group commit.
pub(crate) const JOURNAL_FILE_BYTES: u64 = 16 * 1024;

pub(crate) const IN_PLACE_FROM_BYTES: usize = 512;

/// Low enough that segment files are constantly closed and reopened.
pub(crate) const SEGMENT_FILES_OPEN_MAX: usize = 6;

/// Returns limits so small that the journal ring wraps every few steps and every limit is reached.
fn options() -> LogOptions {
    LogOptions {
        journal_file_bytes: JOURNAL_FILE_BYTES,
        journal_files_max: 4,
        group_commit_bytes: 6 * 1024,
        in_place_from_bytes: IN_PLACE_FROM_BYTES,
        unflushed_bytes_max: 16 * 1024,
        send_from_bytes: 1024,
        idle_mark_after: Duration::from_millis(1),
        open_files_max: SEGMENT_FILES_OPEN_MAX,
        partitions_max: 1000,
        reserve_bytes: 4 * 1024,
        new_journal_id: 0x5eed,
    }
}

/// Opens the store on `disk` as a new process.
pub(crate) fn open(disk: &SimDisk) -> Result<Log, StoreError> {
    Log::open(Arc::new(disk.another_process()), options(), None)
}

pub(crate) fn has_stopped(log: &Log) -> bool {
    matches!(log.health(), Health::Failed(_))
}

pub(crate) fn copy(disk: &SimDisk) -> SimDisk {
    disk.crash(CrashMode::KeepAll, 0)
}

pub(crate) fn is_index(path: &str) -> bool {
    path.ends_with(".index")
}
