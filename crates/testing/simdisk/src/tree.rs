//! Files and directories, each with its cached state, its durable state and its unsynced changes.

use std::io;
use std::sync::Arc;

use sorted::SortedMap;

use super::blocks::CopyOnWriteBlocks;

pub(super) type Inode = u64;

/// The inode of the data directory itself.
pub(super) const ROOT: Inode = 0;

#[derive(Debug, Clone)]
pub(super) enum Node {
    File(FileNode),
    Dir(DirNode),
}

#[derive(Debug, Clone, Default)]
pub(super) struct FileNode {
    pub(super) cached: Vec<u8>,
    pub(super) durable: Vec<u8>,
    pub(super) pending: Vec<Change>,
    pub(super) reserved: u64,
    pub(super) blocks: CopyOnWriteBlocks,
}

#[derive(Debug, Clone, Default)]
pub(super) struct DirNode {
    pub(super) cached: SortedMap<String, Inode>,
    pub(super) durable: SortedMap<String, Inode>,
    pub(super) pending: Vec<NameChange>,
}

/// An unsynced change to a file.
#[derive(Debug, Clone)]
pub(super) enum Change {
    Write { position: usize, data: Arc<[u8]> },
    SetLen(usize),
}

/// An unsynced change to a directory. A rename within the directory removes and adds atomically.
#[derive(Debug, Clone)]
pub(super) struct NameChange {
    pub(super) removed: Option<String>,
    pub(super) added: Option<(String, Inode)>,
}

impl FileNode {
    pub(super) fn found(durable: Vec<u8>) -> Self {
        Self {
            cached: durable.clone(),
            durable,
            ..Self::default()
        }
    }

    pub(super) fn allocated(&self) -> u64 {
        self.reserved.max(self.cached.len() as u64)
    }

    /// Applies a change to the cached state, and queues it for the next sync.
    pub(super) fn change(&mut self, change: Change) {
        change.apply(&mut self.cached);
        self.pending.push(change);
    }

    pub(super) fn sync(&mut self) {
        self.blocks.free_old();
        for change in self.pending.drain(..) {
            change.apply(&mut self.durable);
        }
    }

    /// Simulates a failed sync: the changes selected by `kept` become durable, and all are marked clean. With
    /// `drop_cache`, readers then see the durable state; otherwise they still see the lost changes.
    pub(super) fn fail_sync(&mut self, drop_cache: bool, mut kept: impl FnMut() -> bool) {
        self.blocks.free_old();
        for change in self.pending.drain(..).filter(|_| kept()) {
            change.apply(&mut self.durable);
        }
        if drop_cache {
            self.cached.clone_from(&self.durable);
        }
    }
}

impl DirNode {
    pub(super) fn found(durable: SortedMap<String, Inode>) -> Self {
        Self {
            cached: durable.clone(),
            durable,
            pending: Vec::new(),
        }
    }

    /// Applies a change to the cached state, and queues it for the next sync.
    pub(super) fn change(&mut self, change: NameChange) {
        change.apply(&mut self.cached);
        self.pending.push(change);
    }

    pub(super) fn sync(&mut self) {
        for change in self.pending.drain(..) {
            change.apply(&mut self.durable);
        }
    }
}

impl Change {
    pub(super) fn apply(&self, bytes: &mut Vec<u8>) {
        match self {
            Self::Write { position, data } => write(bytes, *position, data),
            Self::SetLen(len) => bytes.resize(*len, 0),
        }
    }
}

impl NameChange {
    pub(super) fn apply(&self, names: &mut SortedMap<String, Inode>) {
        if let Some(name) = &self.removed {
            names.remove(name);
        }
        if let Some((name, inode)) = &self.added {
            names.insert(name.clone(), *inode);
        }
    }
}

/// Writes `data` at `position`, zero-filling any gap before it.
pub(super) fn write(bytes: &mut Vec<u8>, position: usize, data: &[u8]) {
    let end = position.saturating_add(data.len());
    if bytes.len() < end {
        bytes.resize(end, 0);
    }
    if let Some(target) = bytes.get_mut(position..end) {
        target.copy_from_slice(data);
    }
}

pub(super) fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

pub(super) fn names(path: &str) -> impl Iterator<Item = &str> {
    path.split('/')
        .filter(|name| !name.is_empty() && *name != ".")
}

pub(super) fn index(value: u64) -> io::Result<usize> {
    usize::try_from(value).map_err(|_| io::Error::from(io::ErrorKind::FileTooLarge))
}
