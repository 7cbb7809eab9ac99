//! The read baseline: segment files read directly, bypassing the broker.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use model::Offset;
use sorted::Order as _;
use system::os::NATIVE;

const READ_BYTES: usize = 4 << 20;

#[derive(Debug)]
pub(super) struct SegmentFile {
    path: PathBuf,
    pub base: Offset,
}

impl SegmentFile {
    /// Reads the whole file and returns its size. Evicts it from the page cache before and after.
    pub(super) fn read(&self) -> io::Result<u64> {
        let mut file = File::open(&self.path)?;
        evict(&file)?;
        let mut block = vec![0; READ_BYTES];
        let mut bytes = 0;
        loop {
            let count = file.read(&mut block)?;
            if count == 0 {
                evict(&file)?;
                return Ok(bytes);
            }
            bytes += count as u64;
            std::hint::black_box(&mut block);
        }
    }
}

/// Evicts a file from the page cache. Fails if the platform cannot, because the result would not be the disk's speed.
fn evict(file: &File) -> io::Result<()> {
    // Round the length up, because the kernel does not evict a partly covered page.
    let len = file.metadata()?.len().next_multiple_of(READ_BYTES as u64);
    let unsupported = || io::Error::other("this benchmark needs Linux to empty the page cache");
    NATIVE
        .evict(file, 0, len)
        .then_some(())
        .ok_or_else(unsupported)
}

/// Returns the segment files of the partition under `dir` that has the most segments, in offset order.
pub(super) fn segments(dir: &Path) -> io::Result<Vec<SegmentFile>> {
    let mut largest = Vec::new();
    let mut open = vec![dir.to_owned()];
    while let Some(dir) = open.pop() {
        let mut found = Vec::new();
        for entry in fs::read_dir(dir)? {
            let path = entry?.path();
            if path.is_dir() {
                open.push(path);
            } else if let Some(base) = base_of(&path) {
                found.push(SegmentFile { path, base });
            }
        }
        if found.len() > largest.len() {
            largest = found;
        }
    }
    largest.order_by_key(|segment| segment.base);
    Ok(largest)
}

/// Parses a file name of the form `OFFSET.segment`.
fn base_of(path: &Path) -> Option<Offset> {
    let is_segment = path.extension()? == "segment";
    let digits = path.file_stem()?.to_str().filter(|_| is_segment)?;
    digits.parse().ok().and_then(Offset::new)
}
