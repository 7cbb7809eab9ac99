//! Machines: what outlives a process, and the process that runs there.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use broker::Broker;
use catalog::Catalog;
use model::{BootId, Incarnation, NodeId, StorageId};
use parking_lot::Mutex;
use simdisk::SimDisk;

use super::contents::Contents;
use super::life::Life;
use super::store::SimStore;
use super::view::View;

/// A place where a process can run.
#[derive(Debug)]
pub(super) struct SimMachine {
    pub(super) id: NodeId,
    pub(super) disk: SimDisk,
    /// Where `hark.db` is: a real file, for SQLite reads and writes it itself.
    pub(super) files: Option<PathBuf>,
    /// Where there is room for such files.
    root: PathBuf,
    starts: usize,
    pub(super) storage: StorageId,
    /// The last start that was registered, and those tried since.
    pub(super) boots: Vec<BootId>,
    pub(super) incarnation: Incarnation,
    /// The catalog as the last process knew it.
    pub(super) known: Arc<Catalog>,
    pub(super) contents: Arc<Mutex<Contents>>,
    pub(super) process: Option<Process>,
    /// It has left the cluster for good.
    pub(super) is_removed: bool,
    /// How long a sync takes, in microseconds.
    pub(super) sync_us: u64,
    /// No controller hears it or is heard by it, though others may be.
    pub(super) is_cut_off: bool,
}

/// A process. Clones are the same one.
#[derive(Debug, Clone)]
pub(super) struct Process {
    pub(super) life: Life,
    pub(super) view: View,
    pub(super) store: Arc<SimStore>,
    /// Whether the cluster has registered this start.
    pub(super) is_registered: Arc<AtomicBool>,
    /// Once it is open.
    pub(super) broker: Option<Broker>,
}

impl SimMachine {
    pub(super) fn new(number: usize, seed: u64, root: &Path) -> Self {
        Self {
            id: NodeId(u16::try_from(number).unwrap_or(u16::MAX)),
            disk: SimDisk::new(seed),
            files: None,
            root: root.to_owned(),
            starts: 0,
            storage: StorageId::from_bytes(bytes(seed, 1)),
            boots: Vec::new(),
            incarnation: Incarnation(0),
            known: Arc::default(),
            contents: Arc::default(),
            process: None,
            is_removed: false,
            sync_us: 500,
            is_cut_off: false,
        }
    }

    /// The directory for the next process, with what the one before has left at this moment. What that one
    /// still writes goes to a place that nobody looks at.
    pub(super) fn next_files(&mut self) -> io::Result<PathBuf> {
        self.starts += 1;
        let next = self.root.join(format!("{}-{}", self.id, self.starts));
        fs::create_dir(&next)?;
        if let Some(last) = &self.files {
            for entry in fs::read_dir(last)? {
                let entry = entry?;
                fs::copy(entry.path(), next.join(entry.file_name()))?;
            }
        }
        self.files = Some(next.clone());
        Ok(next)
    }
}

/// Sixteen bytes that no other seed or purpose has.
pub(super) fn bytes(seed: u64, purpose: u64) -> [u8; 16] {
    let mut bytes = [0; 16];
    let (first, second) = bytes.split_at_mut(8);
    first.copy_from_slice(&seed.to_be_bytes());
    second.copy_from_slice(&purpose.to_be_bytes());
    bytes
}
