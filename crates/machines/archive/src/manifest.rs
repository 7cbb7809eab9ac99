//! The table of contents of a backup's directory, and the progress of an unfinished backup.
//!
//! A *run* is one execution of `hark backup`. A later run into the same directory continues where the last one ended.

use alloc::vec::Vec;

use model::{ClusterId, Offset, PartitionId, Timestamp};

use crate::contents::{SavedAccess, SavedGroup, SavedTopic};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    /// A random id, which each backup run draws anew.
    pub id: [u8; 16],
    pub cluster: ClusterId,
    /// The cluster's time when the backup run began.
    pub begun: Timestamp,
    /// True if the cluster encrypts its records.
    pub is_cluster_encrypted: bool,
    pub topics: Vec<CopiedTopic>,
    /// The queues that read none of the backup's topics, and the durable subscriptions of groups.
    pub queues: Vec<SavedGroup>,
    pub access: SavedAccess,
    /// Each file holds a list of [MQTT sessions](crate::contents::SavedSession).
    pub sessions: Vec<DataFile>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopiedTopic {
    pub topic: SavedTopic,
    /// The cluster's time when the ends of the logs were read.
    pub copied: Timestamp,
    /// True if the cluster no longer has the topic.
    pub is_deleted: bool,
    /// The copied records of each log, in the order of [`SavedTopic::logs`].
    pub logs: Vec<CopiedLog>,
    /// The groups' committed offsets in this topic, and the queues that read it.
    pub groups: Vec<SavedGroup>,
    /// Each file holds a list of [delayed messages](crate::contents::DelayedMessage).
    pub delayed: Vec<DataFile>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopiedLog {
    pub id: PartitionId,
    /// The time at which the first chunk was read.
    pub since: Timestamp,
    /// The offset at which the next backup run continues copying. The chunks beyond this offset lack the records of a
    /// transaction that was still open, so the next run replaces them.
    pub next: Offset,
    /// The base offset and the CRC-32C of the last batch before `next`. The next backup run compares them with the
    /// cluster's batch, to detect that the log has diverged from the backup.
    pub last: Option<(Offset, u32)>,
    pub chunks: Vec<ChunkFile>,
}

/// A file with a list of batches, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChunkFile {
    pub file: DataFile,
    /// One past the offset of the last record.
    pub end: Offset,
    pub records: u64,
}

/// A file in `data/`. It never changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DataFile {
    /// The file's name, which is random.
    pub name: [u8; 12],
    pub bytes: u64,
    /// The CRC-32C at the end of the file.
    pub checksum: u32,
    /// The id of the key, if the file is encrypted.
    pub key: Option<u32>,
}

/// The logs that interrupted backup runs have already copied, so that the next run can continue from there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupProgress {
    pub cluster: ClusterId,
    pub logs: Vec<CopiedLog>,
}

impl CopiedTopic {
    /// Counts the records from each log's start offset on. The count is an upper bound if that offset lies within a
    /// file whose offsets have gaps.
    pub fn records(&self) -> u64 {
        let logs = self.logs.iter().zip(self.topic.logs());
        logs.flat_map(|(copied, (_, log))| {
            let chunks = copied.chunks.iter();
            chunks.map(|it| it.records.min(it.end.since(log.start)))
        })
        .sum()
    }

    pub fn files(&self) -> impl Iterator<Item = &DataFile> {
        let chunks = self.logs.iter().flat_map(|log| &log.chunks);
        chunks.map(|chunk| &chunk.file).chain(&self.delayed)
    }

    pub(crate) fn is_valid(&self) -> bool {
        self.topic
            .logs()
            .map(|(id, _)| id)
            .eq(self.logs.iter().map(|log| log.id))
    }
}
