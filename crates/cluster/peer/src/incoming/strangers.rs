//! Limits unauthenticated connections.
//!
//! Anyone who reaches the port can open a connection, and each costs memory, so pending handshakes are limited in total
//! and per source address. At the limit, the oldest connection of the busiest source is evicted; sources of known nodes
//! are chosen last. A real handshake takes milliseconds, so the oldest connection is the least likely to be a node.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use model::limits::{PEER_HANDSHAKES_MAX, PEER_HANDSHAKES_PER_ADDRESS_MAX};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::sources::{Acquaintances, Source};
use crate::sparing::Sparing;

/// Clones share one set of slots.
#[derive(Debug, Clone, Default)]
pub(super) struct Strangers(Arc<Mutex<Crowd>>);

/// The slot of one unauthenticated connection. Released on drop.
#[derive(Debug)]
pub(super) struct Stranger {
    all: Strangers,
    source: Source,
    number: u64,
    dismissed: oneshot::Receiver<()>,
}

type Waiting = VecDeque<(u64, oneshot::Sender<()>)>;

#[derive(Debug, Default)]
struct Crowd {
    /// Pending handshakes, oldest first. Dropping a sender evicts its connection.
    by_source: BTreeMap<Source, Waiting>,
    count: usize,
    arrivals: u64,
    /// Rate-limits the eviction warning during a flood.
    crowded: Sparing,
}

impl Strangers {
    /// Returns a slot for a new connection, evicting another if necessary. Returns `None` if the new connection is
    /// itself the one to evict.
    pub(super) fn arrive(&self, source: Source, known: &Acquaintances) -> Option<Stranger> {
        let (dismiss, dismissed) = oneshot::channel();
        let number = self.0.lock().arrive(source, dismiss, known)?;
        Some(Stranger {
            all: self.clone(),
            source,
            number,
            dismissed,
        })
    }
}

impl Stranger {
    /// Waits until this connection is evicted.
    pub(super) async fn dismissed(&mut self) {
        // The sender signals by being dropped.
        let _dropped = (&mut self.dismissed).await;
    }
}

impl Drop for Stranger {
    fn drop(&mut self) {
        self.all.0.lock().leave(self.source, self.number);
    }
}

impl Crowd {
    fn arrive(
        &mut self,
        source: Source,
        dismiss: oneshot::Sender<()>,
        known: &Acquaintances,
    ) -> Option<u64> {
        self.arrivals += 1;
        self.count += 1;
        let number = self.arrivals;
        let here = self.by_source.entry(source).or_default();
        here.push_back((number, dismiss));
        let here = here.len();
        if here > PEER_HANDSHAKES_PER_ADDRESS_MAX && !known.has(source) {
            self.dismiss(source);
        } else if self.count > PEER_HANDSHAKES_MAX
            && let Some(source) = self.busiest(known)
        {
            self.dismiss(source);
        }
        self.has(source, number).then_some(number)
    }

    fn leave(&mut self, source: Source, number: u64) {
        let Some(here) = self.by_source.get_mut(&source) else {
            return;
        };
        let before = here.len();
        here.retain(|(waiting, _)| *waiting != number);
        self.count -= before - here.len();
        if here.is_empty() {
            self.by_source.remove(&source);
        }
    }

    /// Returns the source to evict from: unknown before known, then the most connections, then the oldest connection.
    fn busiest(&self, known: &Acquaintances) -> Option<Source> {
        let rank = |(source, here): &(&Source, &Waiting)| {
            let oldest = here.front().map(|(number, _)| Reverse(*number));
            (!known.has(**source), here.len(), oldest)
        };
        let busiest = self.by_source.iter().max_by_key(rank);
        busiest.map(|(source, _)| *source)
    }

    /// Evicts the oldest connection of `source`.
    fn dismiss(&mut self, source: Source) {
        if let Some(others) = self.crowded.line() {
            tracing::warn!(
                %source,
                others,
                "too many connections of which nobody knows whose they are; the oldest are closed"
            );
        }
        let oldest = self.by_source.get(&source).and_then(VecDeque::front);
        if let Some(number) = oldest.map(|(number, _)| *number) {
            self.leave(source, number);
        }
    }

    fn has(&self, source: Source, number: u64) -> bool {
        let here = self.by_source.get(&source);
        here.is_some_and(|here| here.iter().any(|(waiting, _)| *waiting == number))
    }
}

#[cfg(test)]
mod tests;
