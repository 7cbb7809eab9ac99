//! Appends the markers of transactions as the leader.
//!
//! A delayed marker must not end a later transaction of the same producer. Each transaction of a producer has an
//! increasing number, its *serial*. The leader can compare serials for the transactions that it has admitted itself. It
//! does not know the serials of transactions from earlier leader epochs. However, a coordinator addresses each marker
//! to one epoch, and stops sending it before the next transaction begins. So a marker for the current epoch is never
//! older than a transaction from an earlier epoch.

use std::sync::Arc;

use broker_api::Acks;
use broker_api::error::{Outage, PublishError};
use model::{LeaderEpoch, Offset, ProducerId, Timestamp};
use seglog::Store;
use tokio::sync::oneshot;
use wire::transaction::{Marker, Outcome, Serial};

use super::{OpenTransaction, State};
use crate::replica::outcome::OriginalBatch;
use crate::replica::{AppendOutcome, Log, Replica, deposed};

/// The outcome of the marker's append, or `None` if no marker is needed.
type MarkerAppend = Result<Option<oneshot::Receiver<AppendOutcome>>, PublishError>;

/// The state of a producer's transaction in this log when a request to append its marker arrives.
enum TransactionLogState {
    Open(Offset),
    /// The transaction's marker has been appended at this offset, but is not committed yet.
    Ending(Offset),
    Nothing,
    /// A later transaction has been admitted.
    Later,
}

impl Replica {
    /// Ends a producer's transaction. Appends a marker even if the log has no batches of the transaction: a deposed
    /// leader could be missing them, and only committing the marker proves that this node is still the leader.
    pub fn mark(
        self: &Arc<Self>,
        store: &dyn Store,
        epoch: LeaderEpoch,
        producer: ProducerId,
        serial: Serial,
        outcome: Outcome,
    ) -> MarkerAppend {
        let mut log = self.lock_log();
        self.check_leads_in(&log, epoch)?;
        let found = self.with_transactions(|it| it.find(producer, serial, epoch));
        let first = match found.ok_or_else(deposed)? {
            TransactionLogState::Later => return Ok(None),
            TransactionLogState::Ending(offset) => {
                let timestamp = Timestamp::default();
                let receiver = self.follow(&log, OriginalBatch { offset, timestamp });
                return receiver.map(Some).ok_or_else(deposed);
            }
            // The final offset of a closed log reserves one offset for the marker of each open transaction, and none
            // for this one.
            TransactionLogState::Nothing if self.is_closed() => {
                return Err(PublishError::Superseded);
            }
            TransactionLogState::Nothing => None,
            TransactionLogState::Open(first) => Some(first),
        };
        self.append_marker(&mut log, store, producer, first, outcome)
    }

    /// Aborts a transaction that its coordinator does not know, unless the transaction has changed since the coordinator was
    /// asked. A batch that has arrived since then may belong to the producer's next transaction.
    pub fn abort_orphan(
        self: &Arc<Self>,
        store: &dyn Store,
        orphan: OpenTransaction,
    ) -> MarkerAppend {
        let mut log = self.lock_log();
        self.check_leads(&log)?;
        if !self.open_transactions().contains(&orphan) {
            return Ok(None);
        }
        self.append_marker(
            &mut log,
            store,
            orphan.producer,
            Some(orphan.first),
            Outcome::Abort,
        )
    }

    /// Returns the end that a closed log will have once the markers of its open transactions are appended.
    ///
    /// Returns `None` until all accepted batches are committed, or if a damaged part of the log may contain unknown
    /// transactions.
    pub fn final_end(&self) -> Option<Offset> {
        let log = self.log.lock();
        let open =
            self.with_transactions(|it| it.table.damage.is_none().then_some(it.table.open.len()));
        let open = open.unwrap_or(Some(0))?;
        (log.next == self.end()).then(|| log.next.saturating_add(open as u64))
    }

    fn append_marker(
        self: &Arc<Self>,
        log: &mut Log,
        store: &dyn Store,
        producer: ProducerId,
        first: Option<Offset>,
        outcome: Outcome,
    ) -> MarkerAppend {
        if self.damaged_transactions().is_some() {
            return Err(PublishError::LeaderUnavailable(Outage::TopicNotOpen));
        }
        if !self.is_closed() {
            self.skip_rolled_back(log, store)?;
        }
        let marker = Marker {
            producer,
            outcome,
            first: first.unwrap_or(log.next),
        };
        let batch = marker.to_batch().ok_or(PublishError::Empty)?;
        let batch = batch.placed_at(log.next, self.leader_epoch());
        let stored = self.store(log, store, batch, Acks::All, ());
        stored
            .map(Some)
            .map_err(|error| PublishError::from_append(error, self.id))
    }
}

impl State {
    fn find(
        &mut self,
        producer: ProducerId,
        serial: Serial,
        epoch: LeaderEpoch,
    ) -> TransactionLogState {
        let open = self.table.open.get(&producer);
        if !self.admissions.revoke(producer, serial, epoch)
            || open.is_some_and(|it| it.serial > Some(serial))
        {
            return TransactionLogState::Later;
        }
        let ending = self
            .table
            .ending
            .iter()
            .rfind(|it| it.marker.producer == producer);
        match (open, ending) {
            (Some(open), _) => TransactionLogState::Open(open.first),
            (None, Some(ending)) => TransactionLogState::Ending(ending.at),
            (None, None) => TransactionLogState::Nothing,
        }
    }
}
