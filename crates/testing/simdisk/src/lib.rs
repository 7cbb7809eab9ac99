//! An in-memory [`Disk`] that gives the trait's guarantees and nothing more.
//!
//! Each file has its cached contents, which readers see, its durable contents, which survive a power cut, and a list of
//! unsynced changes. Directories work the same way. [`SimDisk::crash`] returns the disk as it would be after a power
//! cut.
//!
//! The disk is deterministic: the same seed and calls give the same bytes, errors and operation log.
//!
//! | fault | API |
//! |---|---|
//! | unsynced writes are lost, torn by sector, or reordered | [`CrashMode`] |
//! | unsynced directory changes are lost | [`CrashMode`] |
//! | an operation fails once; a failed sync marks dirty pages as clean | [`SimDisk::fail`] |
//! | the disk is full | [`SimDisk::set_capacity`] |
//! | overwrites need space | [`SimDisk::set_copy_on_write`], [`SimDisk::copy_all_files`] |
//! | bit rot | [`SimDisk::flip_bit`] |
//! | slow syncs | [`SimDisk::set_sync_cost`], [`SimDisk::elapsed`] |
//! | a power cut at a given operation | [`SimDisk::crash_at`] |

mod blocks;
mod bytes;
mod crash;
mod file;
mod names;
mod oplog;
mod tree;
mod world;

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use model::Rng;
use parking_lot::Mutex;
use system::{Disk, DiskFile};

pub use crash::CrashMode;
pub use oplog::{Op, OpKind};

use self::world::DiskState;

/// A callback that runs after each modifying operation, before the operation returns.
pub type Observer = Box<dyn FnMut(&SimDisk, &Op) + Send>;

/// One process's handle to a simulated disk. Dropping it releases its lock.
pub struct SimDisk {
    machine: Arc<DiskDevice>,
    process: u64,
}

/// The disk itself, shared by all handles and open files.
struct DiskDevice {
    world: Mutex<DiskState>,
    // The observer has its own lock, so that it can inspect the disk.
    observer: Mutex<Option<Observer>>,
}

impl SimDisk {
    pub fn new(seed: u64) -> Self {
        Self::from_world(DiskState::new(seed))
    }

    fn from_world(world: DiskState) -> Self {
        let machine = DiskDevice {
            world: Mutex::new(world),
            observer: Mutex::new(None),
        };
        Self {
            machine: Arc::new(machine),
            process: 0,
        }
    }

    /// Returns a handle for another process, which shares everything except the lock.
    #[must_use]
    pub fn another_process(&self) -> Self {
        let process = self.machine.world.lock().next_process();
        Self {
            machine: Arc::clone(&self.machine),
            process,
        }
    }

    /// Returns a new disk in the state after a power cut at this moment. This disk is unchanged.
    #[must_use]
    pub fn crash(&self, crash: CrashMode, seed: u64) -> Self {
        Self::from_world(self.machine.world.lock().after(crash, Rng::new(seed)))
    }

    /// Cuts the power during operation `number`. It reaches the cache but fails, as do all later operations.
    pub fn crash_at(&self, number: u64) {
        self.machine.world.lock().crash_at(number);
    }

    /// Makes one operation of this kind on a path that contains `part` fail, after `skip` such operations succeed.
    pub fn fail(&self, kind: OpKind, part: &str, skip: u64) {
        self.machine.world.lock().fail(kind, part, skip);
    }

    pub fn heal(&self) {
        self.machine.world.lock().heal();
    }

    pub fn has_faults(&self) -> bool {
        self.machine.world.lock().has_faults()
    }

    /// Limits the total size of all files. `None` removes the limit.
    pub fn set_capacity(&self, capacity: Option<u64>) {
        self.machine.world.lock().set_capacity(capacity);
    }

    /// Returns the total size of all files, including preallocated space.
    pub fn used(&self) -> u64 {
        self.machine.world.lock().used()
    }

    /// Enables copy-on-write, as on btrfs: an overwritten block takes extra space until the file's next sync.
    pub fn set_copy_on_write(&self, copies: bool) {
        self.machine.world.lock().set_copy_on_write(copies);
    }

    /// Creates a reflink copy of all files, replacing any earlier one. Afterwards the first overwrite of each block
    /// takes space, and removing a file frees no shared blocks.
    pub fn copy_all_files(&self) {
        self.machine.world.lock().copy_all_files();
    }

    pub fn forget_copies(&self) {
        self.machine.world.lock().forget_copies();
    }

    pub fn set_sync_cost(&self, cost: Duration) {
        self.machine.world.lock().set_sync_cost(cost);
    }

    pub fn elapsed(&self) -> Duration {
        self.machine.world.lock().elapsed()
    }

    /// Flips a bit of a file, on the disk and in the cache. Returns false if the bit does not exist.
    pub fn flip_bit(&self, path: &str, byte: u64, bit: u8) -> bool {
        self.machine.world.lock().flip_bit(path, byte, bit)
    }

    pub fn files(&self) -> Vec<(String, u64)> {
        self.machine.world.lock().files()
    }

    /// Returns the cached contents of a file.
    pub fn contents(&self, path: &str) -> Option<Vec<u8>> {
        self.machine.world.lock().contents(path)
    }

    pub fn open_files(&self, suffix: &str) -> usize {
        self.machine.world.lock().open_files(suffix)
    }

    /// Returns the number of operations so far, which is also the number of the next one.
    pub fn op_count(&self) -> u64 {
        self.machine.world.lock().op_count()
    }

    pub fn ops_since(&self, from: u64) -> Vec<Op> {
        self.machine.world.lock().ops_since(from)
    }

    /// Sets or clears the observer. It may inspect or copy the disk, but must not call [`Disk`] operations on it.
    pub fn observe(&self, observer: Option<Observer>) {
        *self.machine.observer.lock() = observer;
    }

    fn run<T>(&self, operate: impl FnOnce(&mut DiskState) -> io::Result<T>) -> io::Result<T> {
        run(&self.machine, operate)
    }

    fn file(&self, path: &str, inode: tree::Inode) -> Box<dyn DiskFile> {
        Box::new(file::SimFile::new(Arc::clone(&self.machine), path, inode))
    }
}

/// Runs one operation and notifies the observer.
fn run<T>(
    machine: &Arc<DiskDevice>,
    operate: impl FnOnce(&mut DiskState) -> io::Result<T>,
) -> io::Result<T> {
    let (result, op) = {
        let mut world = machine.world.lock();
        let before = world.op_count();
        let result = operate(&mut world);
        (result, world.changed_since(before))
    };
    if let (Some(op), Some(observer)) = (op, machine.observer.lock().as_mut()) {
        // Use a process id that holds no lock, because dropping the handle unlocks.
        let view = SimDisk {
            machine: Arc::clone(machine),
            process: u64::MAX,
        };
        observer(&view, &op);
    }
    result
}

impl Disk for SimDisk {
    fn open(&self, path: &str) -> io::Result<Box<dyn DiskFile>> {
        self.run(|world| world.open(path))
            .map(|inode| self.file(path, inode))
    }

    fn create(&self, path: &str) -> io::Result<Box<dyn DiskFile>> {
        self.run(|world| world.create(path))
            .map(|inode| self.file(path, inode))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.run(|world| world.list(dir))
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        self.run(|world| world.create_dir(dir))
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.run(|world| world.remove(path))
    }

    fn remove_dir(&self, dir: &str) -> io::Result<()> {
        self.run(|world| world.remove_dir(dir))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.run(|world| world.rename(from, to))
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.run(|world| world.sync_dir(dir))
    }

    fn free_bytes(&self) -> io::Result<Option<u64>> {
        Ok(self.machine.world.lock().free_bytes())
    }

    fn moves_blocks(&self) -> bool {
        self.machine.world.lock().moves_blocks()
    }

    fn lock(&self, path: &str) -> io::Result<()> {
        self.run(|world| world.lock_for(path, self.process))
    }
}

impl Drop for SimDisk {
    fn drop(&mut self) {
        self.machine.world.lock().unlock(self.process);
    }
}

impl fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimDisk")
            .field("process", &self.process)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
