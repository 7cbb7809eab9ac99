//! The log of disk operations, which tests compare with acknowledgements to check invariants.

use std::fmt;
use std::io::ErrorKind;
use std::sync::Arc;

#[derive(Debug, Clone)]
pub struct Op {
    /// Counted from 0.
    pub number: u64,
    pub kind: OpKind,
    /// The path. For an operation on an open file, the path by which it was opened.
    pub path: Arc<str>,
    pub to: Option<Arc<str>>,
    /// The inode, which is stable across renames. It is 0 for the root and for a failed lookup.
    pub inode: u64,
    /// The file position, or the requested length for `Reserve` and `SetLen`.
    pub position: u64,
    /// The written bytes; empty for other operations.
    pub data: Arc<[u8]>,
    /// The number of bytes read or written.
    pub len: u64,
    pub error: Option<ErrorKind>,
}

impl Op {
    pub const fn ok(&self) -> bool {
        self.error.is_none()
    }
}

/// The methods of `Disk` and `DiskFile`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum OpKind {
    Open,
    Create,
    List,
    CreateDir,
    Remove,
    RemoveDir,
    Rename,
    SyncDir,
    Lock,
    Read,
    Write,
    Reserve,
    SetLen,
    Sync,
}

impl OpKind {
    pub const fn changes(self) -> bool {
        !matches!(self, Self::Open | Self::List | Self::Lock | Self::Read)
    }

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Create => "create",
            Self::List => "list",
            Self::CreateDir => "create-dir",
            Self::Remove => "remove",
            Self::RemoveDir => "remove-dir",
            Self::Rename => "rename",
            Self::SyncDir => "sync-dir",
            Self::Lock => "lock",
            Self::Read => "read",
            Self::Write => "write",
            Self::Reserve => "reserve",
            Self::SetLen => "set-len",
            Self::Sync => "sync",
        }
    }
}

/// Writes one line of a trace, such as `12 write journal/3 4096+8192 ok`.
impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.number, self.kind.as_str(), self.path)?;
        if let Some(to) = &self.to {
            write!(f, " -> {to}")?;
        }
        if matches!(
            self.kind,
            OpKind::Read | OpKind::Write | OpKind::Reserve | OpKind::SetLen
        ) {
            write!(f, " {}+{}", self.position, self.len)?;
        }
        f.write_str(if self.ok() { " ok" } else { " failed" })
    }
}
