//! The seam to the disk: everything the log does to files, and nothing more.
//!
//! Paths are relative to the data directory, with `/` between parts. The promises are those of a
//! POSIX file system and no stronger: a write may be lost or torn until `sync_data` has returned; a
//! created, renamed or removed name may come or go until `sync_dir` of its directory has returned.

use std::fmt;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use model::Timestamp;

/// How full a file system is. A quota does not show here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    /// Bytes in use, by whatever files.
    pub used_bytes: u64,
    /// Bytes that can still be written.
    pub free_bytes: u64,
}

/// A directory tree on a disk.
pub trait Disk: fmt::Debug + Send + Sync + 'static {
    /// Opens an existing file for reading and writing.
    fn open(&self, path: &str) -> io::Result<Box<dyn DiskFile>>;
    /// Makes a new, empty file; an existing one is an error.
    fn create(&self, path: &str) -> io::Result<Box<dyn DiskFile>>;
    /// Names in a directory, sorted; an absent directory has none.
    fn list(&self, dir: &str) -> io::Result<Vec<String>>;
    /// Makes a directory and its parents; an existing one is fine.
    fn create_dir(&self, dir: &str) -> io::Result<()>;
    /// Removes a file; an absent one is fine.
    fn remove(&self, path: &str) -> io::Result<()>;
    /// Removes a directory with all it holds; an absent one is fine.
    fn remove_dir(&self, dir: &str) -> io::Result<()>;
    /// Gives a file another name, replacing what had it.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Makes the names in a directory durable.
    fn sync_dir(&self, dir: &str) -> io::Result<()>;
    /// Takes the lock file of the directory for the life of the disk; `WouldBlock` when held.
    fn lock(&self, path: &str) -> io::Result<()>;
    /// Whether a block that exists may need space when it is written again, because the file system
    /// puts it in a new place or lets files share blocks. Known once the lock is taken.
    fn moves_blocks(&self) -> bool {
        false
    }
    /// Bytes of one block.
    fn block_bytes(&self) -> io::Result<u64> {
        Ok(4096)
    }
    /// Bytes that can still be written; `None` if the file system does not say.
    fn free_bytes(&self) -> io::Result<Option<u64>>;
    /// How full the file system is; `None` if it does not say.
    fn space(&self) -> io::Result<Option<DiskSpace>> {
        Ok(None)
    }
    /// What to call the directory in a message.
    fn name(&self) -> String {
        "the data directory".to_owned()
    }
    /// Syncs all these files, up to `at_once` of them at the same time. After an error none is to be trusted.
    fn sync_files(&self, files: &[Arc<dyn DiskFile>], at_once: usize) -> io::Result<()> {
        let _ = at_once;
        files.iter().try_for_each(|file| file.sync_data())
    }
}

/// One open file.
pub trait DiskFile: fmt::Debug + Send + Sync + 'static {
    /// Bytes in the file.
    fn len(&self) -> io::Result<u64>;
    /// Whether the file holds nothing.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Fills `buf` from `position`; a short file is `UnexpectedEof`.
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<()>;
    /// Writes all parts back to back from `position`.
    fn write_at(&self, parts: &[&[u8]], position: u64) -> io::Result<()>;
    /// [`DiskFile::write_at`] for many bytes that will not be read soon: they need not stay in the
    /// system's cache, and may be on their way to the disk already.
    fn stream_at(&self, parts: &[&[u8]], position: u64) -> io::Result<()> {
        self.write_at(parts, position)
    }
    /// [`DiskFile::read_at`] for many bytes that will not be read again soon.
    fn stream_from(&self, buf: &mut [u8], position: u64) -> io::Result<()> {
        self.read_at(buf, position)
    }
    /// What was written there is to go to the disk now, and nobody waits for it. So the next sync of this file, and of
    /// every other on the same disk, has less to wait for. Makes nothing durable.
    fn begin_sending(&self, range: Range<u64>) {
        let _ = range;
    }
    /// The first `len` bytes, which are synced, need not stay in the system's cache.
    fn forget(&self, len: u64) {
        let _ = len;
    }
    /// Reserves space up to `len` without changing the length; makes later writes cheap and safe
    /// from a full disk. May do nothing where the file system cannot.
    fn reserve(&self, len: u64) -> io::Result<()>;
    /// Takes `len` bytes of disk space for an empty placeholder file that is never read. Unlike [`DiskFile::reserve`], it
    /// may change the length, and so works on every platform.
    fn occupy(&self, len: u64) -> io::Result<()> {
        self.reserve(len)
    }
    /// The file will be written over and over: where the file system has a choice, its blocks are to
    /// stay where they are, which needs no space. Heeded only while the file is empty.
    fn expect_rewrites(&self) {}
    /// Cuts or zero-extends the file.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// When the file was last written to, by the system's clock at that time.
    fn written_at(&self) -> io::Result<Timestamp>;
    /// Returns once all that was written is on the disk. After an error the file must not be
    /// trusted, and must never be synced again in hope.
    fn sync_data(&self) -> io::Result<()>;
}
