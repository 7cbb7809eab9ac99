//! Decides which unsynced changes survive a power cut.

use model::Rng;
use sorted::SortedMap;

use super::tree::{self, Change, DirNode, FileNode, Inode, Node, ROOT};

const SECTOR_BYTES: usize = 512;

/// The fate of unsynced changes in a power cut. Synced changes always survive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CrashMode {
    LoseAll,
    KeepAll,
    /// Random sectors of each write and random directory changes survive.
    Torn,
    /// Random whole writes and directory changes survive, regardless of their order.
    Reordered,
}

impl CrashMode {
    pub const ALL: [Self; 4] = [Self::LoseAll, Self::KeepAll, Self::Torn, Self::Reordered];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::LoseAll => "lose-all",
            Self::KeepAll => "keep-all",
            Self::Torn => "torn",
            Self::Reordered => "reordered",
        }
    }
}

/// Returns the inodes that exist after the power cut.
pub(super) fn survivors(
    nodes: &SortedMap<Inode, Node>,
    crash: CrashMode,
    rng: &mut Rng,
) -> SortedMap<Inode, Node> {
    let odds = SurvivalProbability::draw(crash, rng);
    let mut found = SortedMap::new();
    let mut open = vec![ROOT];
    while let Some(inode) = open.pop() {
        // After a rename across directories, two entries may point to one inode. Visit it only once.
        let Some(node) = nodes.get(&inode).filter(|_| !found.contains_key(&inode)) else {
            continue;
        };
        let node = match node {
            Node::File(file) => Node::File(FileNode::found(odds.bytes(file, rng))),
            Node::Dir(dir) => Node::Dir(DirNode::found(odds.names(dir, rng))),
        };
        if let Node::Dir(dir) = &node {
            open.extend(dir.durable.values());
        }
        found.insert(inode, node);
    }
    found
}

/// The probability that an unsynced change survives.
struct SurvivalProbability {
    percent: u64,
    by_sector: bool,
}

impl SurvivalProbability {
    fn draw(crash: CrashMode, rng: &mut Rng) -> Self {
        let percent = match crash {
            CrashMode::LoseAll => 0,
            CrashMode::KeepAll => 100,
            // Each of these survival rates exposes different bugs.
            CrashMode::Torn | CrashMode::Reordered => [15, 50, 85]
                .get(rng.below(3) as usize)
                .copied()
                .unwrap_or(50),
        };
        Self {
            percent,
            by_sector: crash == CrashMode::Torn,
        }
    }

    fn names(&self, dir: &DirNode, rng: &mut Rng) -> SortedMap<String, Inode> {
        let mut names = dir.durable.clone();
        for change in dir.pending.iter().filter(|_| rng.chance(self.percent)) {
            change.apply(&mut names);
        }
        names
    }

    fn bytes(&self, file: &FileNode, rng: &mut Rng) -> Vec<u8> {
        let mut bytes = file.durable.clone();
        for change in &file.pending {
            match change {
                Change::Write { position, data } if self.by_sector => {
                    self.tear(&mut bytes, *position, data, rng);
                }
                _ if rng.chance(self.percent) => change.apply(&mut bytes),
                _ => {}
            }
        }
        bytes
    }

    fn tear(&self, bytes: &mut Vec<u8>, position: usize, data: &[u8], rng: &mut Rng) {
        let end = position.saturating_add(data.len());
        // The new length may reach the disk before the data.
        if bytes.len() < end && rng.chance(self.percent) {
            bytes.resize(end, 0);
        }
        let mut from = 0;
        while from < data.len() {
            let sector_left = SECTOR_BYTES - (position + from) % SECTOR_BYTES;
            let to = data.len().min(from + sector_left);
            if let Some(part) = data.get(from..to).filter(|_| rng.chance(self.percent)) {
                tree::write(bytes, position + from, part);
            }
            from = to;
        }
    }
}
