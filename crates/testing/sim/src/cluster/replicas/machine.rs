//! The disks and clocks of simulated machines.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use catalog::Catalog;
use model::{BootId, Incarnation, Instant, NodeId, StorageId};
use parking_lot::Mutex;
use simcluster::{Machine, node_id};
use simdisk::SimDisk;

use super::contents::DiskContents;
use super::store::SimStore;

/// A machine: the state that survives a restart, plus the store of the current process.
#[derive(Debug)]
pub(super) struct SimMachine {
    pub(super) id: NodeId,
    pub(super) disk: SimDisk,
    /// The directory of `hark.db`. It is on the real file system, because SQLite does its own I/O.
    pub(super) files: Option<PathBuf>,
    /// The parent directory of `files`.
    pub(super) root: PathBuf,
    pub(super) starts: usize,
    pub(super) storage: StorageId,
    /// The last registered boot, followed by the boots attempted since.
    pub(super) boots: Vec<BootId>,
    pub(super) incarnation: Incarnation,
    /// The previous process's last catalog.
    pub(super) known: Arc<Catalog>,
    pub(super) contents: Arc<Mutex<DiskContents>>,
    pub(super) store: Option<Arc<SimStore>>,
    pub(super) is_removed: bool,
    pub(super) sync_us: u64,
    /// No write completes before this time.
    pub(super) disk_hangs_until: Instant,
    pub(super) disk_is_full_until: Instant,
    /// The time by which the wall clock is ahead; negative if it is behind.
    pub(super) clock_error_ms: Arc<AtomicI64>,
}

impl SimMachine {
    pub(super) fn new(number: Machine, seed: u64, root: &Path) -> Self {
        Self {
            id: node_id(number),
            disk: SimDisk::new(seed),
            files: None,
            root: root.to_owned(),
            starts: 0,
            storage: StorageId::from_bytes(bytes(seed, 1)),
            boots: Vec::new(),
            incarnation: Incarnation(0),
            known: Arc::default(),
            contents: Arc::default(),
            store: None,
            is_removed: false,
            sync_us: 500,
            disk_hangs_until: Instant::ZERO,
            disk_is_full_until: Instant::ZERO,
            clock_error_ms: Arc::default(),
        }
    }

    /// Gives a stopped machine an empty disk.
    pub(super) fn wipe(&mut self, seed: u64) {
        self.disk = SimDisk::new(seed);
        self.files = None;
        self.storage = StorageId::from_bytes(bytes(seed, 1));
        self.boots.clear();
        self.incarnation = Incarnation(0);
        self.known = Arc::default();

        let mut contents = self.contents.lock();
        *contents = DiskContents {
            number: contents.number + 1,
            ..DiskContents::default()
        };
    }

    /// Copies the directory of `hark.db` for the next process. Leftover tasks of a killed process may still write to
    /// the old directory, and the next process must not see those writes.
    pub(super) fn next_files(&mut self) -> io::Result<PathBuf> {
        self.starts += 1;
        let next = self.root.join(format!("{}-{}", self.id, self.starts));
        fs::create_dir(&next)?;
        if let Some(last) = &self.files {
            for entry in fs::read_dir(last)? {
                let entry = entry?;
                // Skip the file by which the broker detects a copied directory, or it would take this copy for a
                // restored backup.
                if entry.file_name() != "ORIGINAL" {
                    fs::copy(entry.path(), next.join(entry.file_name()))?;
                }
            }
        }
        self.files = Some(next.clone());
        Ok(next)
    }
}

/// Returns an id that is unique to `seed` and `purpose`.
pub(super) fn bytes(seed: u64, purpose: u64) -> [u8; 16] {
    let mut bytes = [0; 16];
    let (first, second) = bytes.split_at_mut(8);
    first.copy_from_slice(&seed.to_be_bytes());
    second.copy_from_slice(&purpose.to_be_bytes());
    bytes
}
