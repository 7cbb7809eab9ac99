//! Reserves disk space, so that deletions and metadata changes still work on a full disk.

use std::io;

use super::Fault;
use crate::Disk;

const RESERVE_FILE: &str = "hark-log.reserve";
const PROBE_FILE: &str = "hark-log.probe";
/// The size of the free-space probe, which is larger than any single write. If the probe does not fit, a failed write
/// is attributed to a full disk.
const PROBE_BYTES: u64 = 8 << 20;
/// The smallest useful reserve.
const REST_BYTES_MIN: u64 = 64 * 1024;

#[derive(Debug)]
pub(super) struct DiskReserve {
    bytes: u64,
}

impl DiskReserve {
    pub(super) const fn new(bytes: u64) -> Self {
        Self { bytes }
    }

    /// Allocates the reserve. Accepts as little as half of its size, because the database may have used some of the
    /// space. Fails with `StorageFull` if not even half fits.
    pub(super) fn take(&self, disk: &dyn Disk) -> io::Result<()> {
        if self.bytes == 0 || reserve(disk, self.bytes).is_ok() {
            return Ok(());
        }
        if self.take_rest(disk)? < self.bytes / 2 {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }

    /// Recreates the reserve, because a file system snapshot may share the old file's blocks. Deleting that file would
    /// then free no space.
    pub(super) fn renew(&self, disk: &dyn Disk) -> io::Result<()> {
        self.release(disk)?;
        self.take(disk)
    }

    /// Allocates as much of the reserve as fits, and returns that size.
    pub(super) fn take_rest(&self, disk: &dyn Disk) -> io::Result<u64> {
        // A failed allocation may have left a partial file.
        self.release(disk)?;
        let mut bytes = self.bytes;
        while bytes >= REST_BYTES_MIN {
            if reserve(disk, bytes).is_ok() {
                return Ok(bytes);
            }
            self.release(disk)?;
            bytes /= 2;
        }
        Ok(0)
    }

    /// Reclassifies a `Fault::Refused` as `Full` or `Failed` by probing for free space.
    pub(super) fn judge(disk: &dyn Disk, fault: Fault) -> Fault {
        match fault {
            Fault::Refused(_) if is_full(disk) => Fault::Full,
            Fault::Refused(why) => Fault::Failed(why),
            fault => fault,
        }
    }

    pub(super) fn release(&self, disk: &dyn Disk) -> io::Result<()> {
        disk.remove(RESERVE_FILE)
    }
}

/// Returns true if the disk has no room for a probe of [`PROBE_BYTES`].
pub(super) fn is_full(disk: &dyn Disk) -> bool {
    let made = disk
        .remove(PROBE_FILE)
        .and_then(|()| disk.create(PROBE_FILE)?.occupy(PROBE_BYTES));
    let _ = disk.remove(PROBE_FILE);
    made.is_err_and(|error| files::durable::is_full(&error))
}

fn reserve(disk: &dyn Disk, bytes: u64) -> io::Result<()> {
    let file = match disk.open(RESERVE_FILE) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => disk.create(RESERVE_FILE)?,
        opened => opened?,
    };
    file.occupy(bytes)
}
