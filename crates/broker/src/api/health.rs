//! The state of a node's store and disk.

use seglog::{DiskSpace, Health};

/// Whether a store takes records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// It does.
    Ok,
    /// Its disk is full; it serves readers.
    DiskFull,
    /// It has failed, or the node is about to stop.
    Stopped,
}

/// How the store of a node is, and its disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeHealth {
    /// Whether it takes records.
    pub condition: Condition,
    /// How full the file system with its data is, if that is known.
    pub disk: Option<DiskSpace>,
}

impl NodeHealth {
    /// Whether others must hear it at once. At its start a node has not looked at its disk yet.
    pub(crate) fn is_news_after(&self, told: Self) -> bool {
        self.condition != told.condition || self.disk.is_some() && told.disk.is_none()
    }
}

impl From<&Health> for Condition {
    fn from(health: &Health) -> Self {
        match health {
            Health::Ok => Self::Ok,
            Health::Full => Self::DiskFull,
            Health::Failed(_) => Self::Stopped,
        }
    }
}

impl Condition {
    /// The word for it in every API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::DiskFull => "disk_full",
            Self::Stopped => "stopped",
        }
    }
}
