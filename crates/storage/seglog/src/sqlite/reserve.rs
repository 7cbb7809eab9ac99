//! Space set aside, so that a full disk still takes deletions and positions.

use std::io;

use super::Fault;
use crate::Disk;

const RESERVE_FILE: &str = "hark-log.reserve";
const PROBE_FILE: &str = "hark-log.probe";
/// Where this does not fit, a write may have been refused for want of space: no single one is as large.
const PROBE_BYTES: u64 = 8 << 20;
/// Less is not worth keeping.
const REST_BYTES_MIN: u64 = 64 * 1024;

/// A file that holds nothing but blocks.
#[derive(Debug)]
pub(super) struct Reserve {
    bytes: u64,
}

impl Reserve {
    pub(super) const fn new(bytes: u64) -> Self {
        Self { bytes }
    }

    /// Takes the space, or half of it: the files may have grown into the rest a little. `StorageFull`
    /// when there is less.
    pub(super) fn take(&self, disk: &dyn Disk) -> io::Result<()> {
        if self.bytes == 0 || reserve(disk, self.bytes).is_ok() {
            return Ok(());
        }
        if self.take_rest(disk)? < self.bytes / 2 {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }

    /// Takes the space again: a snapshot may have the old file too, and giving that up would free
    /// nothing.
    pub(super) fn renew(&self, disk: &dyn Disk) -> io::Result<()> {
        self.release(disk)?;
        self.take(disk)
    }

    /// Takes as much of the space as there is, so that nobody else does. Gives how much that is.
    pub(super) fn take_rest(&self, disk: &dyn Disk) -> io::Result<u64> {
        // A reservation that failed may have taken a part.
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

    /// Finds out whether a refused write was for want of space.
    pub(super) fn judge(disk: &dyn Disk, fault: Fault) -> Fault {
        match fault {
            Fault::Refused(_) if is_full(disk) => Fault::Full,
            Fault::Refused(why) => Fault::Failed(why),
            fault => fault,
        }
    }

    /// Gives the space back.
    pub(super) fn release(&self, disk: &dyn Disk) -> io::Result<()> {
        disk.remove(RESERVE_FILE)
    }
}

/// Whether there is no room for what one write may need.
pub(super) fn is_full(disk: &dyn Disk) -> bool {
    let made = disk
        .remove(PROBE_FILE)
        .and_then(|()| disk.create(PROBE_FILE)?.occupy(PROBE_BYTES));
    // Its space comes back, however it ends.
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
