//! An open file of the simulated disk.

use std::fmt;
use std::io;
use std::sync::Arc;

use model::Timestamp;
use system::DiskFile;

use super::tree::Inode;
use super::{DiskDevice, run};

/// An open file, which stays usable after it is unlinked, as on a real disk.
pub(super) struct SimFile {
    machine: Arc<DiskDevice>,
    path: Arc<str>,
    inode: Inode,
}

impl SimFile {
    pub(super) fn new(machine: Arc<DiskDevice>, path: &str, inode: Inode) -> Self {
        let path = Arc::from(path);
        machine.world.lock().opened(&path);
        Self {
            machine,
            path,
            inode,
        }
    }
}

impl Drop for SimFile {
    fn drop(&mut self) {
        self.machine.world.lock().closed(&self.path);
    }
}

impl DiskFile for SimFile {
    fn len(&self) -> io::Result<u64> {
        self.machine.world.lock().len_of(self.inode)
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<()> {
        run(&self.machine, |world| {
            world.read_at(self.inode, &self.path, buf, position)
        })
    }

    fn write_at(&self, parts: &[&[u8]], position: u64) -> io::Result<()> {
        run(&self.machine, |world| {
            world.write_at(self.inode, &self.path, parts, position)
        })
    }

    fn reserve(&self, len: u64) -> io::Result<()> {
        run(&self.machine, |world| {
            world.reserve(self.inode, &self.path, len)
        })
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        run(&self.machine, |world| {
            world.set_len(self.inode, &self.path, len)
        })
    }

    /// This disk has no clock.
    fn written_at(&self) -> io::Result<Timestamp> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        run(&self.machine, |world| {
            world.sync_data(self.inode, &self.path)
        })
    }
}

impl fmt::Debug for SimFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SimFile").field(&self.path).finish()
    }
}
