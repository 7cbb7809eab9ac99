//! Looks up the newest record of one name.

use model::Timestamp;

use super::RetainedIndex;
use crate::Position;

/// The companion topic's latest record for a name: either the name's retained value, or its deletion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LatestRecord {
    pub position: Position,
    pub timestamp: Timestamp,
}

impl RetainedIndex {
    pub fn latest(&self, name: &str) -> Option<LatestRecord> {
        self.names.get(name).map(|it| LatestRecord {
            position: it.position,
            timestamp: it.timestamp,
        })
    }
}
