//! One reader that waits in many topics.

use std::sync::Arc;

use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use super::{Event, Waiters};

const EVENTS: [Event; 2] = [Event::AnyPartition, Event::Topic];

/// A reader that any batch or change in its topics wakes. It counts as one waiting poll.
#[derive(Debug)]
pub struct MultiWaiter {
    registered: Vec<(Arc<Waiters>, u64)>,
    signal: Arc<Notify>,
}

impl MultiWaiter {
    /// Registers a reader. The reader must check for records again before it sleeps.
    pub fn new<'a>(topics: impl Iterator<Item = &'a Arc<Waiters>>) -> Self {
        let signal = Arc::new(Notify::new());
        let register = |it: &Arc<Waiters>| (Arc::clone(it), it.add_signal(&EVENTS, &signal));
        let registered: Vec<_> = topics.map(register).collect();
        if let Some((first, _)) = registered.first() {
            first.counts.polls_waiting.add(1);
        }
        Self { registered, signal }
    }

    pub fn notified(&self) -> Notified<'_> {
        self.signal.notified()
    }
}

impl Drop for MultiWaiter {
    fn drop(&mut self) {
        if let Some((first, _)) = self.registered.first() {
            first.counts.polls_waiting.subtract(1);
        }
        for (waiters, id) in &self.registered {
            waiters.remove_signal(&EVENTS, *id);
        }
    }
}
