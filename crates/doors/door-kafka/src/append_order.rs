//! Keeps a connection's batches in order within each partition, although its Produce requests run concurrently.
//!
//! A batch takes an [`AppendTicket`] when it arrives. It is validated concurrently with other batches, and then waits
//! for the previous batch of its partition.
//!
//! A client retries a refused batch, and the batches that it had already sent behind it must not be stored before the
//! retry. The leader cannot enforce that order for a producer that it does not know yet, or that is not idempotent. So
//! this module refuses those later batches too:
//! - For an idempotent producer, it refuses every batch that continues the sequence of a refused one. A retry is accepted,
//!   because it starts at an earlier sequence number.
//! - For other producers, it refuses batches only after a redirect, until the first batch is sent again or the client pauses.
//!   After other errors, Kafka does not keep their order either.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use model::Sequence;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The maximum number of partitions for which a connection remembers a refused batch.
const REFUSALS_MAX: usize = 16 * 1024;
/// The shortest pause between batches that counts as a client's retry backoff. Clients wait 100 ms or longer by default.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
/// The longest time for which further batches are refused after a redirect, if the client neither backs off nor retries
/// the redirected batch.
const REDIRECT_PERIOD_MAX: Duration = Duration::from_secs(2);

/// The order of one connection's batches in each partition. Partitions are identified by a keyed hash, which is smaller than
/// their names. A collision is harmless: it only puts the batches of two partitions into one order.
#[derive(Debug, Default)]
pub(crate) struct AppendOrder {
    hasher: RandomState,
    /// For each partition with a batch in flight, the signal with which its last batch releases the next one.
    last: Mutex<HashMap<u64, Arc<Notify>>>,
    refusals: Mutex<HashMap<u64, Refusal>>,
}

/// The header fields that distinguish a retry from a later batch.
#[derive(Debug, Clone, Copy)]
pub(crate) enum OrderingMark {
    Idempotent {
        start: ProducerPosition,
        end: ProducerPosition,
    },
    Plain {
        checksum: [u8; 4],
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ProducerPosition {
    /// The producer's id and epoch.
    pub(crate) producer: (i64, i16),
    pub(crate) sequence: Sequence,
}

/// A batch's place in the append order of its partition. Dropping the ticket releases the next batch, so call
/// [`wait`](Self::wait) before dropping it.
#[derive(Debug)]
pub(crate) struct AppendTicket<'a> {
    order: &'a AppendOrder,
    partition: u64,
    mark: OrderingMark,
    previous: Option<Arc<Notify>>,
    release: Arc<Notify>,
}

#[derive(Debug, Clone, Copy)]
enum Refusal {
    /// An idempotent producer's batches have been refused up to this position.
    UpTo(ProducerPosition),
    Redirect {
        checksum: [u8; 4],
        first: Instant,
        last: Instant,
    },
}

impl AppendOrder {
    pub(crate) fn enqueue(&self, topic: &str, index: i32, mark: OrderingMark) -> AppendTicket<'_> {
        let partition = self.hasher.hash_one((topic, index));
        let release = Arc::default();
        AppendTicket {
            order: self,
            partition,
            mark,
            previous: self.last.lock().insert(partition, Arc::clone(&release)),
            release,
        }
    }
}

impl AppendTicket<'_> {
    pub(crate) async fn wait(&mut self) {
        if let Some(previous) = self.previous.take() {
            previous.notified().await;
        }
    }

    /// Returns the signal that lets the next batch proceed early, before the outcome of this batch is known.
    pub(crate) fn release(&self) -> &Notify {
        &self.release
    }

    /// Returns true if the client sent this batch behind a refused one, so that appending it would break the order. In
    /// that case, records this batch as refused too.
    pub(crate) fn would_overtake(&self, now: Instant) -> bool {
        let mut refusals = self.order.refusals.lock();
        let continued = match (refusals.remove(&self.partition), self.mark) {
            (Some(Refusal::UpTo(refused)), OrderingMark::Idempotent { start, end })
                if start == refused =>
            {
                Refusal::UpTo(end)
            }
            (
                Some(Refusal::Redirect {
                    checksum,
                    first,
                    last,
                }),
                OrderingMark::Plain { checksum: own },
            ) if own != checksum
                && now < last + BACKOFF_MIN
                && now < first + REDIRECT_PERIOD_MAX =>
            {
                Refusal::Redirect {
                    checksum,
                    first,
                    last: now,
                }
            }
            _ => return false,
        };

        refusals.insert(self.partition, continued);
        true
    }

    pub(crate) fn note_failure(&self) {
        let OrderingMark::Idempotent { end, .. } = self.mark else {
            return;
        };
        // Batches that were released early can fail in any order, so an earlier batch must not overwrite a later one's refusal.
        let known = self.order.refusals.lock().get(&self.partition).copied();
        let is_covered = matches!(known, Some(Refusal::UpTo(known))
            if known.producer == end.producer && known.sequence.is_after(end.sequence));
        if !is_covered {
            self.note(Refusal::UpTo(end));
        }
    }

    pub(crate) fn note_redirect(&self, now: Instant) {
        match self.mark {
            OrderingMark::Idempotent { .. } => self.note_failure(),
            OrderingMark::Plain { checksum } => self.note(Refusal::Redirect {
                checksum,
                first: now,
                last: now,
            }),
        }
    }

    fn note(&self, refusal: Refusal) {
        let mut refusals = self.order.refusals.lock();
        if refusals.len() < REFUSALS_MAX || refusals.contains_key(&self.partition) {
            refusals.insert(self.partition, refusal);
        }
    }
}

impl Drop for AppendTicket<'_> {
    fn drop(&mut self) {
        self.release.notify_one();
        let mut last = self.order.last.lock();
        let is_last = |it: &Arc<Notify>| Arc::ptr_eq(it, &self.release);
        if last.get(&self.partition).is_some_and(is_last) {
            last.remove(&self.partition);
        }
        if last.is_empty() {
            last.shrink_to(64);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    fn numbered(number: u32) -> OrderingMark {
        let at = |number| ProducerPosition {
            producer: (7, 0),
            sequence: Sequence::ZERO.wrapping_add(number),
        };
        OrderingMark::Idempotent {
            start: at(number),
            end: at(number + 1),
        }
    }

    fn plain(number: u32) -> OrderingMark {
        let checksum = number.to_be_bytes();
        OrderingMark::Plain { checksum }
    }

    #[test]
    fn a_batch_waits_only_for_its_own_partition() {
        let order = AppendOrder::default();
        let [first, mut second, mut third] = [0, 1, 2].map(|it| order.enqueue("a", 0, plain(it)));
        let mut other = order.enqueue("a", 1, plain(0));
        assert!(other.wait().now_or_never().is_some());
        let mut waiting = Box::pin(third.wait());
        first.release().notify_one();
        assert!(second.wait().now_or_never().is_some());
        drop(first);
        assert!(waiting.as_mut().now_or_never().is_none());
        drop(second);
        assert!(waiting.now_or_never().is_some());
        drop((third, other));
        assert!(order.last.lock().is_empty());
    }

    /// Batch 0 is redirected. Each step is a batch's number, its time in milliseconds, and whether it is refused.
    #[test]
    fn batches_behind_a_redirect_are_refused_until_the_client_retries() {
        let check = |mark: fn(u32) -> OrderingMark, steps: &[(u32, u64, bool)]| {
            let order = AppendOrder::default();
            let start = Instant::now();
            order.enqueue("a", 0, mark(0)).note_redirect(start);
            for &(number, millis, is_refused) in steps {
                let now = start + Duration::from_millis(millis);
                let turn = order.enqueue("a", 0, mark(number));
                assert_eq!(
                    turn.would_overtake(now),
                    is_refused,
                    "{number} in {steps:?}"
                );
            }
        };
        for mark in [numbered, plain] {
            let retried = [(1, 1, true), (2, 2, true), (0, 3, false), (1, 4, false)];
            check(mark, &retried);
        }
        // Batch 0 was stored through another connection.
        check(numbered, &[(1, 9000, true), (1, 9001, false)]);
        check(numbered, &[(5, 1, false), (1, 2, false)]);
        // The client has put its records into new batches.
        check(plain, &[(1, 40, true), (2, 80, true), (3, 180, false)]);
        let restless = (1..=50).map(|it| (it, u64::from(it) * 40, it < 50));
        check(plain, &Vec::from_iter(restless));
    }

    #[test]
    fn a_late_failure_does_not_shorten_the_refused_range() {
        let order = AppendOrder::default();
        let [first, second, third] = [0, 1, 2].map(|it| order.enqueue("a", 0, numbered(it)));
        second.note_failure();
        first.note_failure();
        assert!(third.would_overtake(Instant::now()));
    }
}
