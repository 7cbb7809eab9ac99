//! The state of a node's store and disk, and of an edge node's uplink.

use model::Timestamp;
use seglog::{DiskSpace, Health};

const HEADROOM_BYTES_MAX: u64 = 128 << 20;
const HEADROOM_SHARE: u64 = 8;

/// Returns the disk's headroom: the amount of free space at which a node stops accepting users' records.
pub fn headroom_of(disk: DiskSpace) -> u64 {
    (disk.used_bytes.saturating_add(disk.free_bytes) / HEADROOM_SHARE).min(HEADROOM_BYTES_MAX)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoreCondition {
    Ok,
    /// The store still serves reads.
    DiskFull,
    /// The store has failed, or the node is shutting down.
    Stopped,
    /// Writes hang, or have hung recently.
    DiskSlow,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeHealth {
    pub condition: StoreCondition,
    /// The usage of the data directory's file system, if known.
    pub disk: Option<DiskSpace>,
}

/// The checks and repairs of stored records since the node started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RepairStats {
    pub scrubbed_bytes: u64,
    pub repairs: u64,
    /// The repair attempts that failed because no other replica had the records.
    pub repairs_failed: u64,
}

/// The latest report that a hub received from an edge node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct EdgeReport {
    pub last_seen: Timestamp,
    /// The messages that the edge node had accepted and not yet sent.
    pub unsent_messages: u64,
}

impl NodeHealth {
    /// Returns true if other nodes must be notified immediately: since `reported`, the condition or
    /// [`Self::is_in_headroom`] has changed, or the disk usage was measured for the first time.
    pub fn is_urgent_after(&self, reported: Self) -> bool {
        self.condition != reported.condition
            || self.is_in_headroom() != reported.is_in_headroom()
            || self.disk.is_some() && reported.disk.is_none()
    }

    /// Returns true if the disk counts as full only because its free space has dropped into the
    /// [headroom](headroom_of). The node then still replicates the internal topics.
    ///
    /// Returns false if less than an eighth of the headroom is left. Also returns false for a full disk with twice the
    /// headroom or more: the cause must then be a disk quota, which stops all writes.
    pub fn is_in_headroom(&self) -> bool {
        let has_some =
            |it: DiskSpace| (headroom_of(it) / 8..headroom_of(it) * 2).contains(&it.free_bytes);
        self.condition == StoreCondition::DiskFull && self.disk.is_some_and(has_some)
    }
}

impl From<&Health> for StoreCondition {
    fn from(health: &Health) -> Self {
        match health {
            Health::Ok => Self::Ok,
            Health::Full => Self::DiskFull,
            Health::Failed(_) => Self::Stopped,
        }
    }
}

impl StoreCondition {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::DiskFull => "disk_full",
            Self::Stopped => "stopped",
            Self::DiskSlow => "disk_slow",
        }
    }
}
