//! Counts answers for the metrics.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// Answers by label and status.
#[derive(Debug, Default)]
pub struct Tally(Mutex<BTreeMap<(&'static str, u16), u64>>);

impl Tally {
    /// Counts one. Labels come from a table of the door, so their number is bounded.
    pub fn add(&self, label: &'static str, status: u16) {
        *self.0.lock().entry((label, status)).or_default() += 1;
    }

    /// The counts so far.
    pub fn all(&self) -> BTreeMap<(&'static str, u16), u64> {
        self.0.lock().clone()
    }
}
