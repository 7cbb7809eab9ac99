//! Request counters that each door registers for the metrics page.

use std::sync::Arc;

use parking_lot::Mutex;
use sorted::SortedMap;

use crate::Door;

/// A metric that counts finished requests by operation and status.
#[derive(Debug)]
pub struct RequestCounter {
    pub name: &'static str,
    pub help: &'static str,
    pub labels: [&'static str; 2],
    counts: Mutex<SortedMap<(&'static str, u16), u64>>,
}

impl RequestCounter {
    /// Counts one request. Operations come from a door's static table, so the number of series is bounded.
    pub fn add(&self, operation: &'static str, status: u16) {
        *self.counts.lock().entry((operation, status)).or_default() += 1;
    }

    pub fn counts(&self) -> SortedMap<(&'static str, u16), u64> {
        self.counts.lock().clone()
    }
}

impl Door {
    pub fn register_counter(
        &self,
        name: &'static str,
        help: &'static str,
        labels: [&'static str; 2],
    ) -> Arc<RequestCounter> {
        let counter = Arc::new(RequestCounter {
            name,
            help,
            labels,
            counts: Mutex::default(),
        });
        self.shared
            .request_counters
            .lock()
            .push(Arc::clone(&counter));
        counter
    }

    pub fn request_counters(&self) -> Vec<Arc<RequestCounter>> {
        self.shared.request_counters.lock().clone()
    }
}
