//! Looks up the newest record of one name.

use model::Timestamp;

use super::RetainedIndex;
use crate::Position;

/// The record of a companion that holds a name's value, or has deleted it.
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
