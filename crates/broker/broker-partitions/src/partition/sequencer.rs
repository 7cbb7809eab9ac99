//! Reorders the batches of a producer that has several in flight on different connections.
//!
//! The leader rejects a batch that leaves a sequence gap. So a batch that overtook its predecessor waits here briefly.
//! This is only an optimisation: the leader alone decides what to accept.

use std::time::Duration;

use model::{ProducerEpoch, ProducerId, Sequence};
use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use wire::BatchHeader;
use wire::batch::Producer;

/// The maximum wait for the preceding batch, which may never arrive.
const REORDER_TIMEOUT: Duration = Duration::from_millis(500);
const PUBLISHERS_MAX: usize = 64;

#[derive(Debug, Default)]
pub struct BatchReorderer {
    /// The next expected sequence number of each producer.
    next: Mutex<SortedMap<ProducerId, (ProducerEpoch, Sequence)>>,
    passed: Notify,
}

impl BatchReorderer {
    /// Waits until the producer's earlier batches have been accepted, or until the timeout.
    pub async fn wait(&self, header: &BatchHeader) {
        let Some(producer) = header.producer.filter(|it| self.is_early(*it)) else {
            return;
        };
        let until = Instant::now() + REORDER_TIMEOUT;
        loop {
            let passed = self.passed.notified();
            if !self.is_early(producer) || timeout_at(until, passed).await.is_err() {
                return;
            }
        }
    }

    /// Records that a batch was accepted, and wakes the batches that wait for it.
    pub fn pass(&self, header: &BatchHeader) {
        let Some(producer) = header.producer else {
            return;
        };
        let next = producer.base_sequence.wrapping_add(header.record_count);
        let mut known = self.next.lock();
        match known.get(&producer.id) {
            Some((epoch, at)) if *epoch == producer.epoch && !next.is_after(*at) => return,
            None if known.len() >= PUBLISHERS_MAX => drop(known.pop_first()),
            _ => {}
        }
        known.insert(producer.id, (producer.epoch, next));
        drop(known);
        self.passed.notify_waiters();
    }

    /// Returns true if a batch of the same producer was accepted.
    pub fn knows(&self, header: &BatchHeader) -> bool {
        header
            .producer
            .is_some_and(|it| self.next.lock().contains_key(&it.id))
    }

    /// Returns true if a batch directly follows the last accepted batch of its producer.
    pub fn is_next(&self, producer: Producer) -> bool {
        self.next.lock().get(&producer.id) == Some(&(producer.epoch, producer.base_sequence))
    }

    /// Returns true if an earlier batch is missing. Always false for an unknown producer.
    fn is_early(&self, producer: Producer) -> bool {
        let known = self.next.lock();
        let next = known.get(&producer.id);
        next.is_some_and(|(epoch, next)| {
            *epoch == producer.epoch && producer.base_sequence.is_after(*next)
        })
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::replica::testing::produced;

    #[tokio::test(start_paused = true)]
    async fn a_batch_waits_for_the_one_before_it() {
        let sequencer = BatchReorderer::default();
        let [first, second, third] = [0, 1, 2].map(|number| produced(7, number, 1));
        assert!(
            sequencer.wait(&second).now_or_never().is_some(),
            "nothing is known yet"
        );
        sequencer.pass(&first);
        let mut waiting = Box::pin(sequencer.wait(&third));
        assert!(waiting.as_mut().now_or_never().is_none());
        sequencer.pass(&produced(8, 1, 1));
        assert!(
            waiting.as_mut().now_or_never().is_none(),
            "another publisher's"
        );
        sequencer.pass(&second);
        assert!(waiting.as_mut().now_or_never().is_some());

        // A retry changes nothing, and the wait for a batch that never arrives times out.
        sequencer.pass(&first);
        assert!(sequencer.wait(&third).now_or_never().is_some());
        let before = Instant::now();
        sequencer.wait(&produced(7, 9, 1)).await;
        assert_eq!(before.elapsed(), REORDER_TIMEOUT);
    }

    #[test]
    fn the_number_of_remembered_publishers_is_bounded() {
        let sequencer = BatchReorderer::default();
        for id in 0..1000 {
            sequencer.pass(&produced(id, 0, 1));
        }
        assert_eq!(sequencer.next.lock().len(), PUBLISHERS_MAX);
    }
}
