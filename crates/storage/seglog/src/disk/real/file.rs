//! [`DiskFile`] on the local file system.

use std::fs::File;
use std::io::{self, ErrorKind, IoSlice};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::UNIX_EPOCH;

use model::Timestamp;
use rustix::io::Errno;
use system::os::Platform;

use super::RealDisk;
use super::direct::{self, DirectHandle, StagingBuffers};
use crate::DiskFile;

/// The maximum number of buffers per `pwritev` (`IOV_MAX` of Linux and macOS).
const PARTS_PER_CALL: usize = 1024;
const PAGE_BYTES: u64 = 4096;

#[derive(Debug)]
pub(super) struct RealFile {
    file: File,
    platform: &'static dyn Platform,
    direct: DirectHandle,
    staging: Arc<StagingBuffers>,
    /// Set once the file system has rejected direct I/O.
    never_direct: AtomicBool,
    /// Set once the file system has rejected [`Platform::write_uncached`].
    always_caches: AtomicBool,
}

impl RealFile {
    pub(super) fn new(file: File, disk: &RealDisk) -> Self {
        Self {
            file,
            platform: disk.platform,
            direct: DirectHandle::default(),
            staging: Arc::clone(&disk.staging),
            never_direct: AtomicBool::new(false),
            always_caches: AtomicBool::new(false),
        }
    }

    fn write_parts(
        parts: &[&[u8]],
        position: u64,
        write: impl Fn(&[IoSlice<'_>], u64) -> io::Result<usize>,
    ) -> io::Result<()> {
        let mut at = position;
        for chunk in parts.chunks(PARTS_PER_CALL) {
            at += write_all(chunk, at, &write)?;
        }
        Ok(())
    }

    /// Evicts the clean pages of a range from the page cache, and starts writeback of the dirty ones.
    fn drop_pages(&self, from: u64, to: u64) {
        self.platform
            .evict(&self.file, from, to.saturating_sub(from));
    }

    /// Writes with direct I/O. Returns false if that is not possible, perhaps after a partial write.
    fn write_directly(&self, parts: &[&[u8]], position: u64) -> io::Result<bool> {
        if self.never_direct.load(Ordering::Relaxed) || !direct::fits(parts, position) {
            return Ok(false);
        }
        let Some(file) = self.direct.file(&self.file, self.platform) else {
            return Ok(false);
        };
        let written = self.staging.write(file, parts, position);
        unless_unsupported(written, &self.never_direct)
    }

    /// Writes through the page cache without leaving the pages cached. Returns false if that is unsupported.
    fn write_through(&self, parts: &[&[u8]], position: u64) -> io::Result<bool> {
        if self.always_caches.load(Ordering::Relaxed) {
            return Ok(false);
        }
        // An uncached write lets the kernel reuse a few pages, which is several times cheaper than allocating new ones.
        let written = Self::write_parts(parts, position, |parts, at| {
            self.platform.write_uncached(&self.file, parts, at)
        });
        unless_unsupported(written, &self.always_caches)
    }
}

/// Converts an "unsupported" error to `Ok(false)`, and sets the flag `unknown` so that the call is not tried again.
pub(super) fn unless_unsupported(
    written: io::Result<()>,
    unknown: &AtomicBool,
) -> io::Result<bool> {
    let Err(error) = written else {
        return Ok(true);
    };
    let raw = error.raw_os_error().map(Errno::from_raw_os_error);
    if matches!(raw, Some(Errno::OPNOTSUPP | Errno::INVAL | Errno::NOSYS)) {
        unknown.store(true, Ordering::Relaxed);
        return Ok(false);
    }
    Err(error)
}

impl DiskFile for RealFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<()> {
        self.file.read_exact_at(buf, position)
    }

    fn write_at(&self, parts: &[&[u8]], position: u64) -> io::Result<()> {
        Self::write_parts(parts, position, |parts, at| {
            Ok(rustix::io::pwritev(&self.file, parts, at)?)
        })
    }

    fn stream_at(&self, parts: &[&[u8]], position: u64) -> io::Result<()> {
        if self.write_directly(parts, position)? || self.write_through(parts, position)? {
            return Ok(());
        }
        self.write_at(parts, position)?;
        let bytes: usize = parts.iter().map(|part| part.len()).sum();
        self.begin_sending(position..position + bytes as u64);
        Ok(())
    }

    fn stream_from(&self, buf: &mut [u8], position: u64) -> io::Result<()> {
        // Read normally and evict afterwards, because a read with `RWF_DONTCACHE` gets no readahead.
        self.read_at(buf, position)?;
        let end = position + buf.len() as u64;
        self.drop_pages(position - position % PAGE_BYTES, end - end % PAGE_BYTES);
        Ok(())
    }

    fn begin_sending(&self, range: Range<u64>) {
        // On Linux, evicting dirty pages starts their writeback. Skip the last partial page, which the next append
        // writes again.
        let whole = |position: u64| position - position % PAGE_BYTES;
        self.drop_pages(whole(range.start), whole(range.end));
    }

    fn reserve(&self, len: u64) -> io::Result<()> {
        // Allocate only beyond the current length: XFS demands free space for the whole range, even where blocks exist.
        let from = self.len()?;
        let Some(more) = len.checked_sub(from).filter(|more| *more > 0) else {
            return Ok(());
        };
        self.platform.allocate(&self.file, from, more)
    }

    fn occupy(&self, len: u64) -> io::Result<()> {
        self.platform.occupy(&self.file, len)
    }

    fn expect_rewrites(&self) {
        self.platform.disable_copy_on_write(&self.file);
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn written_at(&self) -> io::Result<Timestamp> {
        let since = self.file.metadata()?.modified()?.duration_since(UNIX_EPOCH);
        let millis = since.map_or(0, |since| since.as_millis());
        let millis = i64::try_from(millis).unwrap_or(i64::MAX);
        Ok(Timestamp::from_millis(millis).unwrap_or_default())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.platform.sync_data(&self.file)
    }
}

/// Writes all slices in `parts`, continuing after short writes. Returns the number of bytes written.
fn write_all(
    parts: &[&[u8]],
    position: u64,
    write: impl Fn(&[IoSlice<'_>], u64) -> io::Result<usize>,
) -> io::Result<u64> {
    let mut slices: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
    let mut rest = slices.as_mut_slice();
    // Skip leading empty parts, whose zero-length write would look like an error.
    IoSlice::advance_slices(&mut rest, 0);
    let mut at = position;
    while !rest.is_empty() {
        match write(rest, at) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(written) => {
                at += written as u64;
                IoSlice::advance_slices(&mut rest, written);
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(at - position)
}
