//! Lets sessions that look up the same large message share one copy of it, as the sessions of a feed do.

use std::sync::{Arc, Weak};

use mqtt::{Position, SharedMessage};
use parking_lot::Mutex;
use sorted::SortedMap;

const LARGE_BYTES: usize = 16 << 10;

/// The large messages that are on their way to a session.
#[derive(Debug, Default)]
pub(crate) struct LargeMessages(Mutex<SortedMap<Position, Weak<SharedMessage>>>);

impl LargeMessages {
    pub(crate) fn get(&self, position: &Position) -> Option<Arc<SharedMessage>> {
        self.0.lock().get(position)?.upgrade()
    }

    /// Returns the same message as another session already has it in memory, if one does. Otherwise returns `message`,
    /// and registers it for sharing if it is large.
    pub(crate) fn share(&self, message: Arc<SharedMessage>) -> Arc<SharedMessage> {
        if message.size() < LARGE_BYTES {
            return message;
        }
        let mut all = self.0.lock();
        // The number of live entries is bounded by the memory for deliveries.
        all.retain(|_, it| it.strong_count() > 0);
        let known = all.get(&message.position).and_then(Weak::upgrade);
        known.unwrap_or_else(|| {
            all.insert(message.position, Arc::downgrade(&message));
            message
        })
    }
}
