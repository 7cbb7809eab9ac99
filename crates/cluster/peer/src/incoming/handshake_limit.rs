//! Limits unauthenticated connections.
//!
//! Anyone who reaches the port can open a connection, and each connection costs memory, so pending handshakes are
//! limited in total and per source address. At the total limit, the oldest connection of the source with the most
//! connections is evicted. A source from which a node has authenticated before is chosen last, and is exempt from the
//! limit per source. A real handshake takes milliseconds, so the oldest connection is the least likely to come from a
//! node.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::sync::Arc;

use model::limits::{PEER_HANDSHAKES_MAX, PEER_HANDSHAKES_PER_ADDRESS_MAX};
use parking_lot::Mutex;
use sorted::SortedMap;
use tasks::LogRateLimiter;
use tokio::sync::oneshot;

use crate::sources::{KnownSources, SourceAddress};

/// Clones share one set of slots.
#[derive(Debug, Clone, Default)]
pub(super) struct HandshakeLimiter(Arc<Mutex<PendingHandshakes>>);

/// The slot of one unauthenticated connection. Released on drop.
#[derive(Debug)]
pub(super) struct HandshakeSlot {
    all: HandshakeLimiter,
    source: SourceAddress,
    number: u64,
    evicted: oneshot::Receiver<()>,
}

type HandshakeQueue = VecDeque<(u64, oneshot::Sender<()>)>;

#[derive(Debug, Default)]
struct PendingHandshakes {
    /// The pending handshakes of each source, oldest first. Dropping an entry's channel sender evicts its connection.
    by_source: SortedMap<SourceAddress, HandshakeQueue>,
    count: usize,
    arrivals: u64,
    eviction_log: LogRateLimiter,
}

impl HandshakeLimiter {
    /// Returns a slot for a new connection, evicting another if necessary. Returns `None` if the new connection is
    /// itself the one to evict.
    pub(super) fn acquire(
        &self,
        source: SourceAddress,
        known: &KnownSources,
    ) -> Option<HandshakeSlot> {
        let (evict, evicted) = oneshot::channel();
        let number = self.0.lock().acquire(source, evict, known)?;
        Some(HandshakeSlot {
            all: self.clone(),
            source,
            number,
            evicted,
        })
    }
}

impl HandshakeSlot {
    pub(super) async fn evicted(&mut self) {
        // The sender signals by being dropped.
        let _dropped = (&mut self.evicted).await;
    }
}

impl Drop for HandshakeSlot {
    fn drop(&mut self) {
        self.all.0.lock().leave(self.source, self.number);
    }
}

impl PendingHandshakes {
    fn acquire(
        &mut self,
        source: SourceAddress,
        evict: oneshot::Sender<()>,
        known: &KnownSources,
    ) -> Option<u64> {
        self.arrivals += 1;
        self.count += 1;
        let number = self.arrivals;
        let queue = self.by_source.entry(source).or_default();
        queue.push_back((number, evict));
        let queue = queue.len();
        if queue > PEER_HANDSHAKES_PER_ADDRESS_MAX && !known.has(source) {
            self.evict(source);
        } else if self.count > PEER_HANDSHAKES_MAX
            && let Some(source) = self.busiest(known)
        {
            self.evict(source);
        }
        self.has(source, number).then_some(number)
    }

    fn leave(&mut self, source: SourceAddress, number: u64) {
        let Some(queue) = self.by_source.get_mut(&source) else {
            return;
        };
        let before = queue.len();
        queue.retain(|(waiting, _)| *waiting != number);
        self.count -= before - queue.len();
        if queue.is_empty() {
            self.by_source.remove(&source);
        }
    }

    /// Returns the source from which to evict a connection. Prefers unknown sources to known ones, then the source with
    /// the most connections, then the source with the oldest connection.
    fn busiest(&self, known: &KnownSources) -> Option<SourceAddress> {
        let rank = |(source, queue): &(&SourceAddress, &HandshakeQueue)| {
            let oldest = queue.front().map(|(number, _)| Reverse(*number));
            (!known.has(**source), queue.len(), oldest)
        };
        let busiest = self.by_source.iter().max_by_key(rank);
        busiest.map(|(source, _)| *source)
    }

    fn evict(&mut self, source: SourceAddress) {
        if let Some(others) = self.eviction_log.permit() {
            tracing::warn!(
                %source,
                others,
                "too many unauthenticated connections on the peer port; closing the oldest"
            );
        }
        let oldest = self.by_source.get(&source).and_then(VecDeque::front);
        if let Some(number) = oldest.map(|(number, _)| *number) {
            self.leave(source, number);
        }
    }

    fn has(&self, source: SourceAddress, number: u64) -> bool {
        let queue = self.by_source.get(&source);
        queue.is_some_and(|queue| queue.iter().any(|(waiting, _)| *waiting == number))
    }
}

#[cfg(test)]
mod tests;
