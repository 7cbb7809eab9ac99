//! Lets a transaction begin in a log only while its coordinator is certain to send a marker there.
//!
//! The leader takes a ticket, asks the coordinator for confirmation, and then exchanges the ticket for a permit. The
//! exchange fails if the transaction's marker has arrived in the meantime, or if the leader has changed. The
//! transaction's first batch uses the permit, and a marker revokes it.

use std::sync::Arc;

use broker_api::error::PublishError;
use model::{LeaderEpoch, ProducerEpoch, ProducerId, Sequence};
use sorted::SortedMap;
use wire::BatchHeader;
use wire::transaction::Serial;

use crate::replica::{Log, Replica};

/// The coordinator's confirmation that a log takes part in a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AdmissionPermit {
    pub epoch: ProducerEpoch,
    pub serial: Serial,
    /// True if the transaction starts a new producer epoch, so that its first batch has the sequence number 0.
    pub starts_epoch: bool,
}

/// A pending request to the coordinator to admit a transaction's first batch to a log.
#[derive(Debug)]
pub struct AdmissionTicket {
    replica: Arc<Replica>,
    key: (ProducerId, u64),
    leader_epoch: LeaderEpoch,
}

#[derive(Debug, Default)]
pub(super) struct TransactionAdmissions {
    /// The outstanding tickets. Each has the highest transaction serial among its producer's markers that have arrived
    /// since the ticket was taken.
    tickets: SortedMap<(ProducerId, u64), Option<Serial>>,
    last_ticket: u64,
    permits: SortedMap<ProducerId, AdmissionPermit>,
    /// The leader epoch in which `permits` are valid.
    leader_epoch: Option<LeaderEpoch>,
}

impl Replica {
    /// Takes a ticket. Returns `None` if the node's memory for transactions is full. The replica must already
    /// [track](Self::track_transactions) transactions.
    pub fn begin_admission(self: &Arc<Self>, producer: ProducerId) -> Option<AdmissionTicket> {
        let key = self.with_transactions(|state| {
            let admissions = &mut state.admissions;
            admissions.last_ticket += 1;
            let key = (producer, admissions.last_ticket);
            (state.memory.room() > 0).then(|| admissions.tickets.insert(key, None))?;
            Some(key)
        });
        Some(AdmissionTicket {
            key: key??,
            replica: Arc::clone(self),
            leader_epoch: self.leader_epoch(),
        })
    }

    /// Checks that a transactional batch belongs to its producer's open or admitted transaction, and that the producer
    /// of any other batch has no open transaction.
    pub(in crate::replica) fn check_admitted(
        &self,
        log: &Log,
        header: &BatchHeader,
    ) -> Result<(), PublishError> {
        let Some(producer) = header.producer else {
            return Ok(());
        };
        let known = self.with_transactions(|state| {
            let open = state.table.open.get(&producer.id).map(|it| it.epoch);
            let permits = state.admissions.permits(self.leader_epoch());
            (open, permits.get(&producer.id).copied())
        });
        match (header.is_transactional, known.unwrap_or_default()) {
            (_, (Some(epoch), _)) if producer.epoch < epoch => Err(PublishError::Fenced),
            (false, (Some(_), _)) => Err(PublishError::OutsideTransaction),
            (false, (None, _)) => Ok(()),
            (true, (Some(epoch), _)) if producer.epoch == epoch => Ok(()),
            (true, (None, Some(permit))) if producer.epoch == permit.epoch => {
                // Check the sequence here, because the producer table accepts any sequence number from an unknown producer,
                // even if an earlier batch was refused.
                let is_first = producer.base_sequence == Sequence::ZERO;
                let must_be_first = permit.starts_epoch && !self.context.follows_others;
                if must_be_first && !is_first && !log.producers.table().is_next(producer) {
                    Err(PublishError::OutOfOrder {
                        expected: 0,
                        given: producer.base_sequence.to_wire(),
                    })
                } else {
                    Ok(())
                }
            }
            (true, _) => Err(PublishError::NotAdmitted {
                log: self.id,
                producer: producer.id,
            }),
        }
    }
}

impl AdmissionTicket {
    /// Exchanges the ticket for the permit. Does nothing if the transaction has already begun or ended in this log, or
    /// if the leader epoch has changed.
    pub fn admit(self, permit: AdmissionPermit) {
        let replica = &self.replica;
        let (producer, _) = self.key;
        replica.with_transactions(|state| {
            let admissions = &mut state.admissions;
            let ended = admissions.tickets.get(&self.key).copied().flatten();
            // The transaction may already be open, if a concurrent request obtained a permit first.
            if ended < Some(permit.serial)
                && replica.leader_epoch() == self.leader_epoch
                && !state.table.open.contains_key(&producer)
            {
                let known = admissions
                    .permits(self.leader_epoch)
                    .entry(producer)
                    .or_insert(permit);
                if known.serial < permit.serial {
                    *known = permit;
                }
            }
        });
    }
}

impl Drop for AdmissionTicket {
    fn drop(&mut self) {
        self.replica
            .with_transactions(|state| state.admissions.tickets.remove(&self.key));
    }
}

impl TransactionAdmissions {
    pub(super) fn take_permit(
        &mut self,
        producer: ProducerId,
        epoch: LeaderEpoch,
    ) -> Option<AdmissionPermit> {
        self.permits(epoch).remove(&producer)
    }

    /// Revokes the permits of a transaction that is ending. Returns false if a later transaction has already been
    /// admitted.
    pub(super) fn revoke(
        &mut self,
        producer: ProducerId,
        serial: Serial,
        epoch: LeaderEpoch,
    ) -> bool {
        for (_, ended) in self.tickets.range_mut((producer, 0)..=(producer, u64::MAX)) {
            *ended = Some(serial).max(*ended);
        }
        let permits = self.permits(epoch);
        let is_superseded = permits.get(&producer).is_some_and(|it| it.serial > serial);
        if !is_superseded {
            permits.remove(&producer);
        }
        !is_superseded
    }

    fn permits(&mut self, epoch: LeaderEpoch) -> &mut SortedMap<ProducerId, AdmissionPermit> {
        if self.leader_epoch.replace(epoch) != Some(epoch) {
            self.permits.clear();
        }
        &mut self.permits
    }
}
