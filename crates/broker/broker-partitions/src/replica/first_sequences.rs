//! Tracks each producer's first sequence number in a topic that has a predecessor.

use std::collections::BTreeMap;

use model::{ProducerEpoch, ProducerId, Sequence};
use wire::BatchHeader;
use wire::batch::Producer;

const PRODUCERS_MAX: usize = 10_000;

/// The first batch of each producer since the replica was opened.
#[derive(Debug, Default)]
pub(super) struct FirstSequences(BTreeMap<ProducerId, (ProducerEpoch, Sequence)>);

impl FirstSequences {
    pub(super) fn note(&mut self, header: &BatchHeader) {
        let Some(producer) = header.producer else {
            return;
        };
        let first = (producer.epoch, producer.base_sequence);
        let known = self.0.entry(producer.id).or_insert(first);
        if known.0 < producer.epoch {
            *known = first;
        }
        if self.0.len() > PRODUCERS_MAX {
            // Ids increase over time, so this evicts the oldest producer.
            self.0.pop_first();
        }
    }

    /// Returns true if a batch precedes its producer's first batch in this replica.
    pub(super) fn is_before(&self, producer: Producer) -> bool {
        let first = self.0.get(&producer.id);
        first.is_some_and(|(epoch, first)| {
            *epoch == producer.epoch && first.is_after(producer.base_sequence)
        })
    }
}
