//! The calls that differ between operating systems.
//!
//! [`NATIVE`] uses Linux's own interfaces where they exist. [`PORTABLE`] uses POSIX calls and programs, and is the
//! native platform of macOS. It is compiled everywhere, so that tests on Linux can run it.

#[cfg(target_os = "linux")]
mod linux;
pub mod pipe;
mod portable;

use std::fmt;
use std::fs::File;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::time::Duration;

use model::Uptime;

/// The best implementation for this operating system.
#[cfg(target_os = "linux")]
pub const NATIVE: &dyn Platform = &linux::Linux;
#[cfg(not(target_os = "linux"))]
pub const NATIVE: &dyn Platform = PORTABLE;
pub const PORTABLE: &dyn Platform = &portable::Portable;

/// Operations that Linux has special interfaces for. Methods with a default body are optional.
pub trait Platform: fmt::Debug + Send + Sync {
    /// Flushes a file's data to stable storage, through the drive's cache. Never retries, not even after `EINTR`.
    fn sync_data(&self, file: &File) -> io::Result<()>;

    /// Reserves `len` bytes from `offset` without changing the file's length. Fails if the disk lacks the space. Where
    /// preallocation is unsupported, this may succeed without reserving anything.
    fn allocate(&self, file: &File, offset: u64, len: u64) -> io::Result<()>;

    /// Takes `len` bytes of disk space for a placeholder file that is never read. May change the file's length.
    fn occupy(&self, file: &File, len: u64) -> io::Result<()> {
        self.allocate(file, 0, len)
    }

    /// Returns whether overwriting a block may need free space, as on a copy-on-write file system.
    fn is_copy_on_write(&self, file: &File) -> bool;

    /// Asks the file system to overwrite the blocks of an empty file in place.
    fn disable_copy_on_write(&self, _file: &File) {}

    /// Opens the same file again for aligned writes that bypass the page cache.
    fn open_direct(&self, _file: &File) -> io::Result<File> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Writes like `pwritev`, and evicts the pages once they are on disk. `ENOSYS`, `EOPNOTSUPP` and `EINVAL` mean that
    /// this is unsupported.
    fn write_uncached(&self, _: &File, _parts: &[IoSlice<'_>], _offset: u64) -> io::Result<usize> {
        Err(rustix::io::Errno::NOSYS.into())
    }

    /// Evicts the clean pages of a range from the page cache, and starts writeback of the dirty ones. Returns false if
    /// unsupported.
    fn evict(&self, _file: &File, _offset: u64, _len: u64) -> bool {
        false
    }

    fn machine_memory(&self) -> Option<u64>;

    /// Returns the memory limit of this process's control group in bytes.
    fn control_group_memory(&self) -> Option<u64> {
        None
    }

    /// Lowers the calling thread's priority, so that the process's other threads run first. An unprivileged thread
    /// cannot undo this.
    fn lower_thread_priority(&self) {}

    fn allow_huge_pages(&self, _is_allowed: bool) {}

    /// Returns the kernel's limit on open files for each process, where `RLIMIT_NOFILE` does not show it.
    fn open_files_max(&self) -> Option<u64>;

    /// Limits the bytes that a TCP socket buffers before sending them. Bytes in flight do not count.
    fn limit_unsent(&self, _socket: BorrowedFd<'_>, _bytes: u32) {}

    /// Returns the bytes that all processes have sent through the loopback interface.
    fn loopback_bytes(&self) -> Option<u64> {
        None
    }

    /// Returns the time since boot, including suspended time.
    fn uptime(&self) -> Option<Uptime> {
        None
    }

    /// Returns whether this process ignores `SIGHUP`, as under `nohup`.
    fn ignores_hangup(&self) -> bool;

    /// Returns an opaque start time, which distinguishes processes that had the same id. `None` once the process has
    /// exited, even if it was not reaped yet.
    fn process_start(&self, pid: u32) -> Option<u64>;

    /// Returns the processor time of a process, in user and system mode.
    fn process_time(&self, pid: u32) -> Option<Duration>;

    fn process_memory(&self, pid: u32) -> Option<MemoryUse>;
}

/// The memory of a process, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryUse {
    pub mapped: u64,
    pub resident: u64,
    /// The resident bytes that are backed by files, and can be read from them again; 0 if unknown.
    pub file_backed: u64,
}

#[cfg(test)]
mod tests;
