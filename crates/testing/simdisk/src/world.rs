//! The state shared by all handles of a simulated disk, and fault injection.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use model::Rng;
use sorted::SortedMap;

use super::crash::{self, CrashMode};
use super::oplog::{Op, OpKind};
use super::tree::{DirNode, FileNode, Inode, Node, ROOT};

const SYNC_COST: Duration = Duration::from_micros(100);
const OTHER_COST: Duration = Duration::from_micros(2);

pub(super) struct DiskState {
    pub(super) nodes: SortedMap<Inode, Node>,
    pub(super) next_inode: Inode,
    next_process: u64,
    pub(super) lock_holder: Option<u64>,
    log: Vec<Op>,
    faults: Vec<Fault>,
    off_at: Option<u64>,
    pub(super) capacity: Option<u64>,
    pub(super) copies_on_write: bool,
    /// The number of blocks in the reflink copy.
    pub(super) copied_blocks: u64,
    open: SortedMap<Arc<str>, usize>,
    sync_cost: Duration,
    elapsed: Duration,
    rng: Rng,
}

struct Fault {
    kind: OpKind,
    part: String,
    skip: u64,
}

enum Verdict {
    Proceed,
    Fail,
    /// The power fails during the operation: it takes effect, but returns an error.
    Interrupted,
    Off,
}

impl DiskState {
    pub(super) fn new(seed: u64) -> Self {
        let root = Node::Dir(DirNode::default());
        Self::with(SortedMap::from([(ROOT, root)]), ROOT + 1, Rng::new(seed))
    }

    fn with(nodes: SortedMap<Inode, Node>, next_inode: Inode, rng: Rng) -> Self {
        Self {
            nodes,
            next_inode,
            next_process: 1,
            lock_holder: None,
            log: Vec::new(),
            faults: Vec::new(),
            off_at: None,
            capacity: None,
            copies_on_write: false,
            copied_blocks: 0,
            open: SortedMap::new(),
            sync_cost: SYNC_COST,
            elapsed: Duration::ZERO,
            rng,
        }
    }

    /// Returns the state after a power cut, without pending faults, lock, capacity limit or reflink copy.
    pub(super) fn after(&self, crash: CrashMode, mut rng: Rng) -> Self {
        let nodes = crash::survivors(&self.nodes, crash, &mut rng);
        Self {
            copies_on_write: self.copies_on_write,
            ..Self::with(nodes, self.next_inode, rng)
        }
    }

    pub(super) fn crash_at(&mut self, number: u64) {
        self.off_at = Some(number);
    }

    pub(super) fn fail(&mut self, kind: OpKind, part: &str, skip: u64) {
        self.faults.push(Fault {
            kind,
            part: part.to_owned(),
            skip,
        });
    }

    pub(super) fn heal(&mut self) {
        self.faults.clear();
    }

    pub(super) fn has_faults(&self) -> bool {
        !self.faults.is_empty()
    }

    pub(super) fn set_capacity(&mut self, capacity: Option<u64>) {
        self.capacity = capacity;
    }

    pub(super) fn set_sync_cost(&mut self, cost: Duration) {
        self.sync_cost = cost;
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.elapsed
    }

    pub(super) fn opened(&mut self, path: &Arc<str>) {
        *self.open.entry(Arc::clone(path)).or_default() += 1;
    }

    pub(super) fn closed(&mut self, path: &Arc<str>) {
        if let Some(count) = self.open.get_mut(path) {
            *count -= 1;
        }
        self.open.retain(|_, count| *count > 0);
    }

    pub(super) fn open_files(&self, suffix: &str) -> usize {
        let open = self.open.iter().filter(|(path, _)| path.ends_with(suffix));
        open.map(|(_, count)| count).sum()
    }

    pub(super) fn op_count(&self) -> u64 {
        self.log.len() as u64
    }

    pub(super) fn ops_since(&self, from: u64) -> Vec<Op> {
        let from = usize::try_from(from).unwrap_or(usize::MAX);
        self.log.get(from..).unwrap_or_default().to_vec()
    }

    /// Returns the operation logged after the first `count`, if it modified the disk.
    pub(super) fn changed_since(&self, count: u64) -> Option<Op> {
        self.log
            .last()
            .filter(|op| op.number >= count && op.kind.changes())
            .cloned()
    }

    pub(super) fn next_process(&mut self) -> u64 {
        self.next_process += 1;
        self.next_process
    }

    pub(super) fn used(&self) -> u64 {
        let files = self.linked();
        let taken = |file: &&FileNode| file.allocated() + file.blocks.held_bytes();
        let own: u64 = files.values().map(taken).sum();
        own + self.copied_bytes(files.into_values())
    }

    pub(super) fn free_bytes(&self) -> Option<u64> {
        let capacity = self.capacity?;
        Some(capacity.saturating_sub(self.used()))
    }

    pub(super) fn files(&self) -> Vec<(String, u64)> {
        self.linked()
            .into_iter()
            .map(|(path, file)| (path, file.cached.len() as u64))
            .collect()
    }

    pub(super) fn contents(&self, path: &str) -> Option<Vec<u8>> {
        match self.nodes.get(&self.find(path)?)? {
            Node::File(file) => Some(file.cached.clone()),
            Node::Dir(_) => None,
        }
    }

    pub(super) fn flip_bit(&mut self, path: &str, byte: u64, bit: u8) -> bool {
        let Some(Node::File(file)) = self.find(path).and_then(|inode| self.nodes.get_mut(&inode))
        else {
            return false;
        };
        let Ok(byte) = usize::try_from(byte) else {
            return false;
        };
        let mask = 1u8 << (bit % 8);
        let mut flipped = false;
        for bytes in [&mut file.cached, &mut file.durable] {
            if let Some(byte) = bytes.get_mut(byte) {
                *byte ^= mask;
                flipped = true;
            }
        }
        flipped
    }

    pub(super) fn linked_inodes(&self) -> Vec<Inode> {
        let mut found = vec![ROOT];
        let mut at = 0;
        while let Some(inode) = found.get(at) {
            if let Some(Node::Dir(dir)) = self.nodes.get(inode) {
                found.extend(dir.cached.values());
            }
            at += 1;
        }
        found
    }

    fn linked(&self) -> SortedMap<String, &FileNode> {
        let mut files = SortedMap::new();
        let mut open = vec![(String::new(), ROOT)];
        while let Some((path, inode)) = open.pop() {
            match self.nodes.get(&inode) {
                Some(Node::File(file)) => {
                    files.insert(path, file);
                }
                Some(Node::Dir(dir)) => open.extend(dir.cached.iter().map(|(name, child)| {
                    let slash = if path.is_empty() { "" } else { "/" };
                    (format!("{path}{slash}{name}"), *child)
                })),
                None => {}
            }
        }
        files
    }

    pub(super) fn operate<T>(
        &mut self,
        kind: OpKind,
        path: &str,
        effect: impl FnOnce(&mut Self, &mut Op) -> io::Result<T>,
    ) -> io::Result<T> {
        self.operate_file(kind, &Arc::from(path), ROOT, 0, effect)
    }

    pub(super) fn operate_file<T>(
        &mut self,
        kind: OpKind,
        path: &Arc<str>,
        inode: Inode,
        position: u64,
        effect: impl FnOnce(&mut Self, &mut Op) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut op = Op {
            number: self.op_count(),
            kind,
            path: Arc::clone(path),
            to: None,
            inode,
            position,
            data: Arc::default(),
            len: 0,
            error: None,
        };
        let syncs = matches!(kind, OpKind::Sync | OpKind::SyncDir);
        self.elapsed += if syncs { self.sync_cost } else { OTHER_COST };
        let result = match self.verdict(&op) {
            Verdict::Off => return Err(off()),
            Verdict::Fail => self.fail_op(&mut op, effect),
            Verdict::Proceed => effect(self, &mut op),
            // An interrupted sync does nothing here. The crash decides which dirty data survives.
            Verdict::Interrupted if syncs => Err(off()),
            Verdict::Interrupted => effect(self, &mut op).and_then(|_| Err(off())),
        };
        op.error = result.as_ref().err().map(io::Error::kind);
        self.log.push(op);
        result
    }

    fn verdict(&mut self, op: &Op) -> Verdict {
        if self.is_off() {
            return Verdict::Off;
        }
        if self.off_at == Some(op.number) {
            return Verdict::Interrupted;
        }
        let matching = |fault: &&mut Fault| fault.kind == op.kind && op.path.contains(&fault.part);
        let mut due = false;
        for fault in self.faults.iter_mut().filter(matching) {
            due |= fault.skip == 0;
            fault.skip = fault.skip.wrapping_sub(1);
        }
        // Drop the faults that just fired: their `skip` wrapped from 0 to `u64::MAX`.
        self.faults.retain(|fault| fault.skip != u64::MAX);
        if due { Verdict::Fail } else { Verdict::Proceed }
    }

    /// Fails an operation. A failed sync loses some dirty data, and a failed write may still take effect.
    fn fail_op<T>(
        &mut self,
        op: &mut Op,
        effect: impl FnOnce(&mut Self, &mut Op) -> io::Result<T>,
    ) -> io::Result<T> {
        if op.kind == OpKind::Sync {
            let drop_cache = self.rng.chance(50);
            let mut rng = self.rng.clone();
            self.rng.next();
            self.file_mut(op.inode)?
                .fail_sync(drop_cache, || rng.chance(50));
        } else if op.kind == OpKind::Write && self.rng.chance(50) {
            effect(self, op)?;
        }
        Err(io::Error::other(format!(
            "simulated i/o error: {} {}",
            op.kind.as_str(),
            op.path
        )))
    }

    pub(super) fn is_off(&self) -> bool {
        self.off_at.is_some_and(|number| self.op_count() > number)
    }
}

pub(super) fn off() -> io::Error {
    io::Error::other("the machine is off")
}
