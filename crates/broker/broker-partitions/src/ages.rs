//! Tracks the age of records, for time-based retention.
//!
//! Record timestamps come from the publishers' clocks and cannot be trusted. So each node periodically samples the end
//! offsets of its logs on its own [`RunTimeHistory`] clock. A record expires once it has been stored for the retention
//! time. Followers delete what their leader has deleted.

pub mod lifetime;
pub mod marks;

use std::collections::HashMap;

use model::{Offset, PartitionId};
use parking_lot::Mutex;
use seglog::Bounds;

pub(crate) use self::lifetime::RunTimeHistory;
pub use self::lifetime::RunTimePoint;
pub use self::marks::AgeMarks;
use crate::metadata::rows::SavedAges;

/// The node-wide state for record ages. Each replica holds its own [`AgeMarks`].
#[derive(Debug)]
pub struct RecordAges {
    pub lifetime: Mutex<RunTimeHistory>,
    /// True if `hark.db` had no [`RunTimeHistory`]: the node is new, or an older release that tracked no ages ran here.
    is_first: bool,
    /// The saved age marks of logs that are not open yet.
    saved: Mutex<HashMap<PartitionId, Vec<u8>>>,
    /// Logs written by an older release that kept no age marks, with their end offsets at startup.
    pub unknown: Mutex<Vec<(PartitionId, Offset)>>,
    pub last_saved: Mutex<Option<RunTimePoint>>,
}

impl RecordAges {
    pub fn new(saved: SavedAges) -> Self {
        let lifetime = saved.lifetime.as_deref().and_then(RunTimeHistory::resume);
        Self {
            is_first: saved.lifetime.is_none(),
            lifetime: Mutex::new(lifetime.unwrap_or_else(RunTimeHistory::new)),
            saved: Mutex::new(saved.logs),
            unknown: Mutex::default(),
            last_saved: Mutex::default(),
        }
    }

    /// Returns the marks of a log that is being opened. Records after the last saved mark count as written at startup.
    pub fn of(&self, id: PartitionId, bounds: Bounds) -> AgeMarks {
        let saved = self.saved.lock().remove(&id);
        if saved.is_none() && self.is_first && bounds.start < bounds.end {
            self.unknown.lock().push((id, bounds.end));
        }
        let marks = saved.and_then(|saved| AgeMarks::decode(&saved, bounds.end));
        let mut marks = marks.unwrap_or_default();
        let begun = self.lifetime.lock().begun();
        marks.extend_to(bounds.end, begun);
        marks
    }
}
