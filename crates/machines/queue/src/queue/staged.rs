//! Acks that take effect only if their transaction commits.
//!
//! A message with a staged ack stays leased, keeps blocking its key, does not expire, and accepts no other answer. If
//! the transaction aborts, the lease restarts.

use alloc::vec::Vec;

use sorted::{SortedMap, SortedSet};
use wire::transaction::{Outcome, Transaction};

use super::Queue;
use crate::{Lease, LeaseError, MessageNumber, MessageState, QueueReply};

pub(crate) type StagedAcks = SortedMap<MessageNumber, Transaction>;

impl Queue {
    /// Returns the transactions that have staged acks.
    pub fn transactions(&self) -> SortedSet<Transaction> {
        self.staged.values().copied().collect()
    }

    /// Stages an ack for each lease. If any lease is refused, stages none.
    pub(super) fn stage(&mut self, transaction: Transaction, leases: &[Lease]) -> QueueReply {
        let results: Vec<_> = leases
            .iter()
            .map(|it| self.check_stageable(transaction, it))
            .collect();
        if results.iter().all(Result::is_ok) {
            for lease in leases {
                self.staged.insert(lease.number, transaction);
                self.open.update(lease.number, |entry| {
                    entry.status.state = MessageState::Leased;
                    entry.deadline = None;
                });
            }
        }
        // Write even if nothing was staged. Only a successful write proves that no other coordinator has taken over.
        self.storage.require_write();
        QueueReply::Answered(results)
    }

    /// Applies or drops a transaction's staged acks. Also drops acks that were staged late, for transactions of the
    /// same producer that had already ended.
    pub(super) fn end_transaction(
        &mut self,
        transaction: Transaction,
        outcome: Outcome,
    ) -> QueueReply {
        let ended = self
            .staged
            .extract_if(.., |_, it| it.is_ended_by(transaction));
        for (number, staged_by) in Vec::from_iter(ended) {
            // An operator may have closed the message.
            if self
                .open
                .get(number)
                .is_none_or(|it| it.status.state != MessageState::Leased)
            {
                continue;
            }
            if staged_by == transaction && outcome == Outcome::Commit {
                self.close(number, true);
                self.totals.acked += 1;
            } else {
                self.open.update(number, |_| {});
                self.open.start_timer(number, self.now);
            }
        }
        self.storage.require_write();
        QueueReply::Done
    }

    /// Checks that an ack can be staged. Unlike a plain ack, a staged ack is refused for a closed message, because
    /// another transaction has already published the results of processing it.
    fn check_stageable(&self, transaction: Transaction, lease: &Lease) -> Result<(), LeaseError> {
        let status = self.open.get(lease.number).map(|it| it.status);
        let is_newest = status.is_some_and(|it| {
            it.serial == lease.serial
                && matches!(
                    it.state,
                    MessageState::Leased | MessageState::Ready | MessageState::Waiting
                )
        });
        if lease.queue != self.definition.id {
            Err(LeaseError::Foreign)
        } else if lease.number >= self.next {
            Err(LeaseError::Invalid)
        } else if !is_newest
            || self
                .staged
                .get(&lease.number)
                .is_some_and(|it| *it != transaction)
        {
            Err(LeaseError::Ended)
        } else {
            Ok(())
        }
    }
}
