//! The durable storage interface: a few keyed values and the log, updated in transactions.
//!
//! A store treats values as opaque bytes. Commits are atomic and ordered, and are durable when [`Store::commit`]
//! returns.

mod sqlite;

use std::fmt;

use thiserror::Error;

use crate::BoxFuture;

pub use sqlite::SqliteStore;

/// Durable storage for the Raft state and the node's identity.
pub trait Store: fmt::Debug + Send + Sync + 'static {
    /// Reads the whole contents. Called once, before the first commit.
    fn load(&self) -> BoxFuture<'_, Result<SavedState, StoreError>>;

    /// Applies the changes in order and atomically, and returns once they are synced. It is never called concurrently.
    /// After an error it is never called again, unless that error was [`StoreError::Full`].
    fn commit(&self, changes: Vec<Change>) -> BoxFuture<'_, Result<(), StoreError>>;

    /// Closes the store. No other method is called afterwards.
    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    Put(Key, Vec<u8>),
    /// Deletes a value. Used only by offline recovery.
    Remove(Key),
    /// Appends a log entry. Its index follows the last entry's, unless the log is empty.
    Append(u64, Vec<u8>),
    /// Deletes the entries at and after this index.
    TruncateFrom(u64),
    /// Deletes the entries up to and including this index.
    PurgeTo(u64),
    /// Removes the remains of replaced values and deleted entries from the files. Skipped on a full disk.
    Erase,
}

/// The key of a stored value. Its text form is part of the database format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    Identity,
    Vote,
    /// The id of the last entry known to be committed.
    Committed,
    Purged,
    Snapshot,
}

impl Key {
    pub const ALL: [Self; 5] = [
        Self::Identity,
        Self::Vote,
        Self::Committed,
        Self::Purged,
        Self::Snapshot,
    ];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Identity => "identity",
            Self::Vote => "vote",
            Self::Committed => "committed",
            Self::Purged => "purged",
            Self::Snapshot => "snapshot",
        }
    }

    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|key| key.as_str() == text)
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SavedState {
    pub values: sorted::SortedMap<Key, Vec<u8>>,
    pub log: sorted::SortedMap<u64, Vec<u8>>,
}

impl SavedState {
    pub fn apply(&mut self, change: Change) {
        match change {
            Change::Put(key, value) => {
                self.values.insert(key, value);
            }
            Change::Remove(key) => {
                self.values.remove(&key);
            }
            Change::Append(position, entry) => {
                self.log.insert(position, entry);
            }
            Change::TruncateFrom(position) => {
                self.log.split_off(&position);
            }
            Change::PurgeTo(position) => {
                self.log.retain(|held, _| *held > position);
            }
            Change::Erase => {}
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum StoreError {
    /// The disk is full. The commit changed nothing, and can be retried.
    #[error("the disk is full")]
    Full,
    #[error("the control database failed: {0}")]
    Failed(String),
    #[error(
        "the control database is damaged ({0}); this node must not vote with it. Run `hark node replace ID` on another node, empty this data directory, and start the node with --id ID"
    )]
    Damaged(String),
    #[error(
        "the cluster uses features of a newer release of Hark: start this node with that release"
    )]
    Newer,
    #[error("the control database has format {found}, and this release reads {expected}")]
    Version { found: i64, expected: i64 },
}
