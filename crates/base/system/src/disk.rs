//! The [`Disk`] and [`DiskFile`] traits: all file operations that the log needs.
//!
//! Paths are relative to the data directory and separated by `/`. The guarantees are only those of POSIX: a write may
//! be lost or torn until `sync_data` returns, and a create, rename or remove may be lost until `sync_dir` of its
//! directory returns.

use std::fmt;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use model::Timestamp;

/// The usage of a file system. Quotas are not reflected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    /// Bytes used by all files, not only Hark's.
    pub used_bytes: u64,
    pub free_bytes: u64,
}

pub trait Disk: fmt::Debug + Send + Sync + 'static {
    fn open(&self, path: &str) -> io::Result<Box<dyn DiskFile>>;
    /// Creates an empty file. Fails if the file exists.
    fn create(&self, path: &str) -> io::Result<Box<dyn DiskFile>>;
    /// Returns the sorted names in a directory. A missing directory counts as empty.
    fn list(&self, dir: &str) -> io::Result<Vec<String>>;
    fn create_dir(&self, dir: &str) -> io::Result<()>;
    /// Removes a file, if it exists.
    fn remove(&self, path: &str) -> io::Result<()>;
    /// Removes a directory recursively, if it exists.
    fn remove_dir(&self, dir: &str) -> io::Result<()>;
    /// Renames a file, replacing any file at `to`.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Makes the entries of a directory durable.
    fn sync_dir(&self, dir: &str) -> io::Result<()>;
    /// Locks the file at `path` until the disk is dropped. Fails with `WouldBlock` if it is already locked.
    fn lock(&self, path: &str) -> io::Result<()>;
    /// Returns true if overwriting a block may need free space, because of copy-on-write or reflinks. Valid after
    /// [`Disk::lock`].
    fn moves_blocks(&self) -> bool {
        false
    }
    fn block_bytes(&self) -> io::Result<u64> {
        Ok(4096)
    }
    /// Returns the available bytes, or `None` if the file system does not report them.
    fn free_bytes(&self) -> io::Result<Option<u64>>;
    /// Returns the usage of the file system, or `None` if it is not reported.
    fn space(&self) -> io::Result<Option<DiskSpace>> {
        Ok(None)
    }
    fn name(&self) -> String {
        "the data directory".to_owned()
    }
    /// Syncs the files, up to `at_once` concurrently. After an error, none of them may be assumed durable.
    fn sync_files(&self, files: &[Arc<dyn DiskFile>], at_once: usize) -> io::Result<()> {
        let _ = at_once;
        files.iter().try_for_each(|file| file.sync_data())
    }
}

pub trait DiskFile: fmt::Debug + Send + Sync + 'static {
    fn len(&self) -> io::Result<u64>;
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Fills `buf` from `position`. Fails with `UnexpectedEof` if the file is too short.
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<()>;
    fn write_at(&self, parts: &[&[u8]], position: u64) -> io::Result<()>;
    /// Like [`DiskFile::write_at`], for bulk data that will not be read soon. May bypass the page cache or start
    /// writeback.
    fn stream_at(&self, parts: &[&[u8]], position: u64) -> io::Result<()> {
        self.write_at(parts, position)
    }
    /// Like [`DiskFile::read_at`], for bulk data that need not stay in the page cache.
    fn stream_from(&self, buf: &mut [u8], position: u64) -> io::Result<()> {
        self.read_at(buf, position)
    }
    /// Starts writeback of a range without waiting, which shortens the next sync of any file on this disk. Gives no
    /// durability guarantee.
    fn begin_sending(&self, range: Range<u64>) {
        let _ = range;
    }
    /// Preallocates space up to `len` without changing the length, so that later writes are cheap and cannot hit a full
    /// disk. May do nothing if the file system lacks support.
    fn reserve(&self, len: u64) -> io::Result<()>;
    /// Takes `len` bytes of disk space for an empty placeholder file that is never read. Unlike [`DiskFile::reserve`],
    /// it may change the length, and so works on every platform.
    fn occupy(&self, len: u64) -> io::Result<()> {
        self.reserve(len)
    }
    /// Hints that the file will be overwritten repeatedly, so copy-on-write should be disabled for it. Only effective
    /// while the file is empty.
    fn expect_rewrites(&self) {}
    fn set_len(&self, len: u64) -> io::Result<()>;
    fn written_at(&self) -> io::Result<Timestamp>;
    /// Makes all written data durable. After an error the file's contents are unknown, and the sync must not be
    /// retried.
    fn sync_data(&self) -> io::Result<()>;
}
