//! Where producers began to write to a topic that has changed its mode.

use std::collections::BTreeMap;

use model::{ProducerEpoch, ProducerId, Sequence};
use wire::BatchHeader;
use wire::batch::Producer;

/// Most producers that are remembered.
const PRODUCERS_MAX: usize = 10_000;

/// The first batch of each producer since this start.
#[derive(Debug, Default)]
pub(super) struct Begun(BTreeMap<ProducerId, (ProducerEpoch, Sequence)>);

impl Begun {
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
            // Ids grow: the oldest goes.
            self.0.pop_first();
        }
    }

    /// Whether a batch comes before the first one that was taken here.
    pub(super) fn is_before(&self, producer: Producer) -> bool {
        let first = self.0.get(&producer.id);
        first.is_some_and(|(epoch, first)| {
            *epoch == producer.epoch && first.is_after(producer.base_sequence)
        })
    }
}
