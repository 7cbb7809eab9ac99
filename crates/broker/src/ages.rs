//! How old records are.
//!
//! The times in records are those of their publishers' clocks, and say nothing sure. So each node notes how far its logs
//! reach at which moment of [its own life](Lifetime). Records are too old once they have been here for the retention time;
//! copies follow their leader.

pub(crate) mod lifetime;
pub(crate) mod marks;

use std::collections::BTreeMap;

use model::{Offset, PartitionId};
use parking_lot::Mutex;
use seglog::Bounds;

pub(crate) use self::lifetime::{Lifetime, Moment};
pub(crate) use self::marks::Marks;
use crate::metadata::rows::SavedAges;

/// What this node knows of ages, besides the marks of each log.
#[derive(Debug)]
pub(crate) struct Ages {
    pub(crate) lifetime: Mutex<Lifetime>,
    /// Whether an older release has run here, which has noted nothing.
    is_first: bool,
    /// Of logs that were not opened yet.
    saved: Mutex<BTreeMap<PartitionId, Vec<u8>>>,
    /// Logs of which nothing was noted, and how far they went at the start.
    pub(crate) unknown: Mutex<Vec<(PartitionId, Offset)>>,
    pub(crate) last_saved: Mutex<Option<Moment>>,
}

impl Ages {
    pub(crate) fn new(saved: SavedAges) -> Self {
        let lifetime = saved.lifetime.as_deref().and_then(Lifetime::resume);
        Self {
            is_first: saved.lifetime.is_none(),
            lifetime: Mutex::new(lifetime.unwrap_or_else(Lifetime::new)),
            saved: Mutex::new(saved.logs),
            unknown: Mutex::default(),
            last_saved: Mutex::default(),
        }
    }

    /// What was noted of a log that is opened. What has come behind the last mark counts as new.
    pub(crate) fn of(&self, id: PartitionId, bounds: Bounds) -> Marks {
        let saved = self.saved.lock().remove(&id);
        if saved.is_none() && self.is_first && bounds.start < bounds.end {
            self.unknown.lock().push((id, bounds.end));
        }
        let marks = saved.and_then(|saved| Marks::decode(&saved, bounds.end));
        let mut marks = marks.unwrap_or_default();
        let begun = self.lifetime.lock().begun();
        marks.found(bounds.end, begun);
        marks
    }
}
