//! Makes durable the data that a previous process left in the page cache.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::small::sync_directory_of;

/// Bytes written per sync, which bounds the extra space that a copy-on-write file system needs.
const CHUNK_BYTES: usize = 1 << 20;

/// Rewrites a file with its current contents, then syncs it and its directory. A missing file is not an error.
///
/// After a failed sync, the page cache may hold data that is marked clean but never reached the disk. Such data can be
/// read, and vanishes in the next power cut. Rewriting marks the pages dirty again. The bytes do not change, so a crash
/// during the rewrite is harmless.
pub fn write_again(path: &Path) -> io::Result<()> {
    let file = match OpenOptions::new().read(true).write(true).open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        file => file?,
    };
    let len = file.metadata()?.len();
    if len > 0 {
        copy_onto_itself(&file, len)?;
    }
    sync_directory_of(path)
}

/// The file operations of the rewrite, which tests replace.
trait PositionedIo {
    fn read(&self, buf: &mut [u8], position: u64) -> io::Result<()>;
    fn write(&self, bytes: &[u8], position: u64) -> io::Result<()>;
    fn sync(&self) -> io::Result<()>;
}

impl PositionedIo for File {
    fn read(&self, buf: &mut [u8], position: u64) -> io::Result<()> {
        self.read_exact_at(buf, position)
    }

    fn write(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.write_all_at(bytes, position)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }
}

fn copy_onto_itself(file: &impl PositionedIo, len: u64) -> io::Result<()> {
    let mut buffer = vec![0; usize::try_from(len).map_or(CHUNK_BYTES, |len| len.min(CHUNK_BYTES))];
    let mut at = 0;
    while at < len {
        let left = usize::try_from(len - at).unwrap_or(usize::MAX);
        buffer.truncate(left);
        file.read(&mut buffer, at)?;
        file.write(&buffer, at)?;
        file.sync()?;
        at += buffer.len() as u64;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    /// A file after a failed sync: its cached pages are marked clean, but are not on the disk.
    struct FailedSyncFile {
        cache: RefCell<Vec<u8>>,
        dirty: RefCell<Vec<bool>>,
        disk: RefCell<Vec<u8>>,
    }

    impl PositionedIo for FailedSyncFile {
        fn read(&self, buf: &mut [u8], position: u64) -> io::Result<()> {
            let from = usize::try_from(position).unwrap();
            buf.copy_from_slice(&self.cache.borrow()[from..from + buf.len()]);
            Ok(())
        }

        fn write(&self, bytes: &[u8], position: u64) -> io::Result<()> {
            let from = usize::try_from(position).unwrap();
            self.cache.borrow_mut()[from..from + bytes.len()].copy_from_slice(bytes);
            self.dirty.borrow_mut()[from..from + bytes.len()].fill(true);
            Ok(())
        }

        fn sync(&self) -> io::Result<()> {
            let cache = self.cache.borrow();
            let mut disk = self.disk.borrow_mut();
            for (at, dirty) in self.dirty.borrow_mut().iter_mut().enumerate() {
                if std::mem::take(dirty) {
                    disk[at] = cache[at];
                }
            }
            Ok(())
        }
    }

    #[test]
    fn cached_data_reaches_the_disk() {
        for len in [1, CHUNK_BYTES - 1, CHUNK_BYTES, 2 * CHUNK_BYTES + 7] {
            let cache: Vec<u8> = (0..len).map(|at| (at % 251 + 1) as u8).collect();
            let file = FailedSyncFile {
                dirty: RefCell::new(vec![false; len]),
                disk: RefCell::new(vec![0; len]),
                cache: RefCell::new(cache.clone()),
            };
            file.sync().unwrap();
            assert!(file.disk.borrow().iter().all(|byte| *byte == 0));
            copy_onto_itself(&file, len as u64).unwrap();
            assert!(*file.disk.borrow() == cache, "{len} bytes");
            assert!(*file.cache.borrow() == cache, "{len} bytes");
        }
    }

    #[test]
    fn rewriting_keeps_the_contents_and_ignores_a_missing_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        write_again(&path).unwrap();
        for bytes in [&b""[..], b"some bytes"] {
            std::fs::write(&path, bytes).unwrap();
            write_again(&path).unwrap();
            assert_eq!(std::fs::read(&path).unwrap(), bytes);
        }
    }
}
