//! Direct I/O, which bypasses the page cache.
//!
//! A buffered write allocates and fills pages, and its sync competes with the writeback of segments. A direct write
//! starts at once, and its sync only flushes the drive's cache. Under sustained load, this makes the seconds with the
//! lowest throughput a third faster.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::OnceLock;

use parking_lot::Mutex;
use system::os::Platform;

use super::shortage::with_descriptor;

/// The alignment of file positions, lengths and buffers, sufficient for all known disks.
const ALIGN: usize = 4096;
const PIECE_BYTES_MAX: usize = 2 << 20;

/// A lazily opened `O_DIRECT` handle for a file.
#[derive(Debug, Default)]
pub(super) struct DirectHandle(OnceLock<Option<File>>);

impl DirectHandle {
    /// Returns the direct handle, or `None` if the file system does not support direct I/O.
    pub(super) fn file(&self, of: &File, platform: &dyn Platform) -> Option<&File> {
        let open = || with_descriptor(|| platform.open_direct(of)).ok();
        self.0.get_or_init(open).as_ref()
    }
}

/// Returns true if the write is aligned for direct I/O. Journal groups always are; segment writes rarely are.
pub(super) fn fits(parts: &[&[u8]], position: u64) -> bool {
    let bytes: usize = parts.iter().map(|part| part.len()).sum();
    bytes.is_multiple_of(ALIGN) && position.is_multiple_of(ALIGN as u64)
}

/// The idle aligned buffers into which direct writes copy their data. Concurrent writes get one buffer each, so that a
/// commit never waits for another write.
#[derive(Debug, Default)]
pub(super) struct StagingBuffers(Mutex<Vec<Vec<u8>>>);

impl StagingBuffers {
    /// Writes the slices in `parts` back to back, starting at `position`. An error may leave a partial write.
    pub(super) fn write(&self, file: &File, parts: &[&[u8]], position: u64) -> io::Result<()> {
        let bytes: usize = parts.iter().map(|part| part.len()).sum();
        let mut memory = self.0.lock().pop().unwrap_or_default();
        let piece = aligned_piece(&mut memory, bytes.min(PIECE_BYTES_MAX))
            .ok_or(io::ErrorKind::OutOfMemory)?;

        // Direct I/O needs aligned memory, so copy the parts into the aligned buffer and write it whenever it is full.
        let mut at = position;
        let mut filled = 0;
        for part in parts {
            let mut rest = *part;
            while !rest.is_empty() {
                let (now, later) = rest.split_at(rest.len().min(piece.len() - filled));
                if let Some(room) = piece.get_mut(filled..filled + now.len()) {
                    room.copy_from_slice(now);
                }
                rest = later;
                filled += now.len();

                if filled == piece.len() {
                    file.write_all_at(piece, at)?;
                    at += filled as u64;
                    filled = 0;
                }
            }
        }

        file.write_all_at(piece.get(..filled).unwrap_or_default(), at)?;
        self.0.lock().push(memory);
        Ok(())
    }
}

fn aligned_piece(memory: &mut Vec<u8>, bytes: usize) -> Option<&mut [u8]> {
    if memory.len() < bytes + ALIGN {
        *memory = vec![0; bytes.next_power_of_two() + ALIGN];
    }
    let from = memory.as_ptr().align_offset(ALIGN);
    memory.get_mut(from..from.checked_add(bytes)?)
}
