//! Producer identities of this node, for batches that it passes on to another one.
//!
//! A publisher without an identity could not be told what became of its batch when the leader dies before it answers.
//! So the node sends such a batch under an identity of its own. Then it can ask again, and the next leader knows the
//! batch if it has it.

use std::collections::BTreeMap;

use model::limits::PRODUCER_BATCHES_REMEMBERED;
use model::{ProducerEpoch, ProducerId, Sequence};
use parking_lot::Mutex;
use wire::Batch;
use wire::batch::Producer;

/// Most identities for one partition at a time. What is sent beyond has none.
const SENDERS_MAX: usize = 32;

/// The identities for one partition.
#[derive(Debug, Default)]
pub(crate) struct Senders(Mutex<BTreeMap<ProducerId, Sender>>);

#[derive(Debug)]
struct Sender {
    /// The sequence number of its next record.
    next: Sequence,
    /// Batches whose outcome is not known yet. A leader knows only the last few again.
    in_doubt: usize,
}

/// The identity under which a batch was sent, until its outcome is known.
#[derive(Debug)]
pub(crate) struct Sent<'a> {
    senders: &'a Senders,
    id: ProducerId,
    is_placed: bool,
}

impl Senders {
    /// The batch under an identity of this node, unless it has one already or none is available.
    pub(crate) fn give(
        &self,
        batch: Batch,
        new_id: impl FnOnce() -> Option<ProducerId>,
    ) -> (Batch, Option<Sent<'_>>) {
        let header = batch.header();
        if header.producer.is_some() {
            return (batch, None);
        }
        let mut senders = self.0.lock();
        let has_room = |sender: &Sender| sender.in_doubt < PRODUCER_BATCHES_REMEMBERED;
        let known = senders.iter().find(|(_, sender)| has_room(sender));
        let id = match known {
            Some((id, _)) => Some(*id),
            None if senders.len() < SENDERS_MAX => new_id(),
            None => None,
        };
        let Some(id) = id else {
            return (batch, None);
        };
        let sender = senders.entry(id).or_insert(Sender {
            next: Sequence::ZERO,
            in_doubt: 0,
        });
        let producer = Producer {
            id,
            epoch: ProducerEpoch(0),
            base_sequence: sender.next,
        };
        sender.next = sender.next.wrapping_add(header.record_count);
        sender.in_doubt += 1;
        drop(senders);
        let sent = Sent {
            senders: self,
            id,
            is_placed: false,
        };
        (batch.produced_by(producer), Some(sent))
    }
}

impl Sent<'_> {
    /// The batch is in the log.
    pub(crate) fn placed(mut self) {
        self.is_placed = true;
    }
}

impl Drop for Sent<'_> {
    fn drop(&mut self) {
        let mut senders = self.senders.0.lock();
        // A batch that is missing leaves a gap, which no later one may follow.
        if !self.is_placed {
            senders.remove(&self.id);
        } else if let Some(sender) = senders.get_mut(&self.id) {
            sender.in_doubt -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use model::Record;
    use model::Timestamp;
    use wire::batch::BatchBuilder;

    use super::*;

    fn batch(records: usize) -> Batch {
        let mut builder = BatchBuilder::new(Timestamp::default());
        for _ in 0..records {
            let record = Record {
                value: Some(Bytes::from_static(b"v")),
                ..Record::default()
            };
            builder.push(&record).unwrap();
        }
        builder.build().unwrap()
    }

    fn sequence(batch: &Batch) -> Option<(u64, i32)> {
        let producer = batch.header().producer?;
        Some((producer.id.0, producer.base_sequence.to_wire()))
    }

    #[test]
    fn an_identity_counts_on_until_a_batch_of_it_is_lost() {
        let senders = Senders::default();
        let mut ids = 10..;
        let mut give = |records| senders.give(batch(records), || ids.next().map(ProducerId));
        let (first, sent) = give(3);
        assert_eq!(sequence(&first), Some((10, 0)));
        sent.unwrap().placed();
        let (second, lost) = give(1);
        assert_eq!(sequence(&second), Some((10, 3)));
        drop(lost);
        let (third, sent) = give(1);
        assert_eq!(sequence(&third), Some((11, 0)));
        // What has an identity keeps it.
        let (same, none) = give_again(&senders, &third);
        assert_eq!((same, none), (third, false));
        drop(sent);
    }

    fn give_again(senders: &Senders, batch: &Batch) -> (Batch, bool) {
        let (same, sent) = senders.give(batch.clone(), || None);
        (same, sent.is_some())
    }

    #[test]
    fn no_identity_has_more_in_doubt_than_a_leader_remembers() {
        let senders = Senders::default();
        let mut ids = 0..;
        let mut sent = Vec::new();
        for _ in 0..SENDERS_MAX * PRODUCER_BATCHES_REMEMBERED + 1 {
            sent.push(senders.give(batch(1), || ids.next().map(ProducerId)));
        }
        let plain = sent.pop().unwrap();
        assert!(plain.1.is_none() && sequence(&plain.0).is_none());
        let last = sequence(&sent.last().unwrap().0);
        assert_eq!(last, Some((SENDERS_MAX as u64 - 1, 4)));
    }
}
