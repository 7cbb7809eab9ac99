//! The table of contents of a backup's directory, and the progress of a run that has not finished.

use alloc::vec::Vec;

use model::{ClusterId, Offset, PartitionId, Timestamp};

use crate::contents::{SavedAccess, SavedGroup, SavedTopic};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    /// Random, and new in each run.
    pub id: [u8; 16],
    pub cluster: ClusterId,
    /// The cluster's time when the run began.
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
    /// One for each of [`SavedTopic::logs`].
    pub logs: Vec<CopiedLog>,
    /// The commits in this topic, and the queues that read it.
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
    /// The base offset and the CRC-32C of the last batch before `next`, which show whether the cluster still has the same history.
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
    /// Random.
    pub name: [u8; 12],
    pub bytes: u64,
    /// The CRC-32C at the end of the file.
    pub checksum: u32,
    /// The id of the key, if the file is encrypted.
    pub key: Option<u32>,
}

/// The logs that unfinished runs have copied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupProgress {
    pub cluster: ClusterId,
    pub logs: Vec<CopiedLog>,
}

impl CopiedTopic {
    /// Counts the records. A log may start within its first file; if that file has gaps, the count is an upper bound.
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
