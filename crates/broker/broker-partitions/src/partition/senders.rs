//! Producer ids that this node attaches to the batches it forwards.
//!
//! If the leader dies before it responds, a batch without a producer id has an unknown outcome and cannot be retried
//! safely. So the forwarding node attaches an id of its own, and the next leader deduplicates the retry.

use model::limits::PRODUCER_BATCHES_REMEMBERED;
use model::{ProducerEpoch, ProducerId, Sequence};
use parking_lot::Mutex;
use sorted::SortedMap;
use wire::Batch;
use wire::batch::Producer;

/// The maximum number of ids per partition. Further batches are forwarded without one.
const IDS_MAX: usize = 32;

#[derive(Debug, Default)]
pub struct ForwardingProducerIds(Mutex<SortedMap<ProducerId, ProducerIdState>>);

#[derive(Debug)]
struct ProducerIdState {
    next: Sequence,
    /// The number of batches that are still waiting for their outcome. It is limited because a leader deduplicates only
    /// a producer's last few batches.
    in_flight: usize,
}

/// A guard for the producer id of a batch in flight. Dropping it without [`ProducerIdLease::placed`] retires the id.
#[derive(Debug)]
pub struct ProducerIdLease<'a> {
    senders: &'a ForwardingProducerIds,
    id: ProducerId,
    is_placed: bool,
}

impl ForwardingProducerIds {
    /// Attaches one of this node's producer ids, unless the batch already has one or none is available.
    pub fn attach(
        &self,
        batch: Batch,
        new_id: impl FnOnce() -> Option<ProducerId>,
    ) -> (Batch, Option<ProducerIdLease<'_>>) {
        let header = batch.header();
        if header.producer.is_some() {
            return (batch, None);
        }

        let mut senders = self.0.lock();
        let has_room = |sender: &ProducerIdState| sender.in_flight < PRODUCER_BATCHES_REMEMBERED;
        let usable = senders.iter().find(|(_, sender)| has_room(sender));
        let id = match usable {
            Some((id, _)) => Some(*id),
            None if senders.len() < IDS_MAX => new_id(),
            None => None,
        };
        let Some(id) = id else {
            return (batch, None);
        };

        let sender = senders.entry(id).or_insert(ProducerIdState {
            next: Sequence::ZERO,
            in_flight: 0,
        });
        let producer = Producer {
            id,
            epoch: ProducerEpoch(0),
            base_sequence: sender.next,
        };
        sender.next = sender.next.wrapping_add(header.record_count);
        sender.in_flight += 1;
        drop(senders);

        let sent = ProducerIdLease {
            senders: self,
            id,
            is_placed: false,
        };
        (batch.produced_by(producer), Some(sent))
    }
}

impl ProducerIdLease<'_> {
    /// Records that the leader has appended the batch.
    pub fn placed(mut self) {
        self.is_placed = true;
    }
}

impl Drop for ProducerIdLease<'_> {
    fn drop(&mut self) {
        let mut senders = self.senders.0.lock();
        // Stop using the id if the batch may not have been appended. A missing batch leaves a sequence gap, so the
        // leader would reject all later batches with this id.
        if !self.is_placed {
            senders.remove(&self.id);
        } else if let Some(sender) = senders.get_mut(&self.id) {
            sender.in_flight -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::testing::batch_of;

    fn sequence(batch: &Batch) -> Option<(u64, i32)> {
        let producer = batch.header().producer?;
        Some((producer.id.0, producer.base_sequence.to_wire()))
    }

    #[test]
    fn an_id_is_reused_until_one_of_its_batches_is_lost() {
        let senders = ForwardingProducerIds::default();
        let mut ids = 10..;
        let mut attach =
            |records| senders.attach(batch_of(records, 1), || ids.next().map(ProducerId));
        let (first, sent) = attach(3);
        assert_eq!(sequence(&first), Some((10, 0)));
        sent.unwrap().placed();
        let (second, lost) = attach(1);
        assert_eq!(sequence(&second), Some((10, 3)));
        drop(lost);
        let (third, sent) = attach(1);
        assert_eq!(sequence(&third), Some((11, 0)));
        // A batch that already has a producer id keeps it.
        let (same, lease) = senders.attach(third.clone(), || None);
        assert_eq!((same, lease.is_some()), (third, false));
        drop(sent);
    }

    #[test]
    fn no_id_has_more_batches_in_flight_than_a_leader_remembers() {
        let senders = ForwardingProducerIds::default();
        let mut ids = 0..;
        let mut sent = Vec::new();
        for _ in 0..IDS_MAX * PRODUCER_BATCHES_REMEMBERED + 1 {
            sent.push(senders.attach(batch_of(1, 1), || ids.next().map(ProducerId)));
        }
        let plain = sent.pop().unwrap();
        assert!(plain.1.is_none() && sequence(&plain.0).is_none());
        let last = sequence(&sent.last().unwrap().0);
        assert_eq!(last, Some((IDS_MAX as u64 - 1, 4)));
    }
}
