//! Appends a batch as the leader: checks it, assigns its offsets, and passes it to the store.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use broker_api::Acks;
use broker_api::error::{Outage, PublishError};
use model::{LeaderEpoch, Offset};
use seglog::{AppendDone, AppendError, Store};
use tokio::sync::oneshot;
use wire::Batch;
use wire::transaction::Marker;

use super::idempotence::check_producer;
use super::ids::marker::Fingerprint;
use super::{AppendOutcome, Log, Replica, deposed};
use crate::node::headroom::{HeadroomReservation, HeadroomShare};

/// A receiver for the outcome of a batch, or the store's immediate rejection.
type AppendSubmission = Result<oneshot::Receiver<AppendOutcome>, AppendError>;

impl Replica {
    /// Appends a batch as the leader. The receiver gets the outcome once the batch is as durable as `acks` requires, or
    /// has failed. Dropping the receiver does not cancel the append. `budget` is dropped when the local write
    /// completes.
    pub fn append(
        self: &Arc<Self>,
        store: &dyn Store,
        batch: Batch,
        acks: Acks,
        budget: impl Send + Sync + 'static,
    ) -> Result<oneshot::Receiver<AppendOutcome>, PublishError> {
        self.append_in_epoch(store, batch, acks, None, budget)
    }

    /// Like [`Self::append`], but fails if `epoch` is given and is no longer the leader epoch.
    pub fn append_in_epoch(
        self: &Arc<Self>,
        store: &dyn Store,
        mut batch: Batch,
        acks: Acks,
        epoch: Option<LeaderEpoch>,
        budget: impl Send + Sync + 'static,
    ) -> Result<oneshot::Receiver<AppendOutcome>, PublishError> {
        let budget = Arc::new(budget);
        let id = Fingerprint::of(&batch);

        let mut log = self.log.lock();
        loop {
            self.apply_losses(&mut log);
            self.check_leads(&log)?;
            if epoch.is_some_and(|it| it != self.leader_epoch()) {
                return Err(deposed());
            }

            let attempt = log.attempt;
            let judged = match id.map(|id| log.ids.find(id)) {
                Some(Err(PublishError::IdReused)) => return Ok(self.reused_id()),
                Some(found) => Ok(found?),
                None => check_producer(&log, &batch, self.is_origin_log()),
            };
            // A replica of a superseded topic rejects new batches, but still answers retries of batches that it
            // accepted.
            if self.is_closed() && !matches!(judged, Ok(Some(_))) {
                return Err(PublishError::Superseded);
            }
            if let Some(original) = judged? {
                match self.follow(&log, original) {
                    Some(reply) => return Ok(reply),
                    // The write of the original batch just failed, so roll back and check the retry again.
                    None => continue,
                }
            }

            self.check_admitted(&log, &batch.header())?;
            let bytes_max = self.context.bytes_max.load(Ordering::Relaxed);
            // An empty log accepts a batch however low its size limit is.
            if self.bytes() >= bytes_max && self.start() < log.next {
                return Err(PublishError::TopicFull { bytes_max });
            }
            if id.is_some() && !log.ids.has_room() {
                return Err(PublishError::TooManyIds);
            }
            let producer = batch.header().producer;
            if producer.is_some_and(|it| !log.producers.admit(it)) {
                return Err(PublishError::TooManyProducers);
            }

            self.skip_rolled_back(&mut log, store)?;
            let end = log.next;
            if let Some(arrivals) = &mut log.arrivals {
                arrivals.note_append(end, tokio::time::Instant::now());
            }

            // Assign the offset while the buffer is unshared, which avoids a copy.
            batch = batch.placed_at(log.next, self.leader_epoch());
            match self.store(&mut log, store, batch.clone(), acks, Arc::clone(&budget)) {
                Err(AppendError::OutOfOrder { .. }) if self.apply_losses(&mut log) > attempt => {}
                Err(error) => return Err(PublishError::from_append(error, self.id)),
                Ok(outcome) => {
                    id.inspect(|id| log.ids.record(*id, &batch.header()));
                    return Ok(outcome);
                }
            }
        }
    }

    /// Appends a batch to a coordinator's log. Fails if the leader epoch has changed since the coordinator loaded the
    /// log. If `at` is given, also fails unless the batch would get that offset.
    pub fn append_state(
        self: &Arc<Self>,
        store: &dyn Store,
        batch: Batch,
        epoch: LeaderEpoch,
        at: Option<Offset>,
        budget: impl Send + 'static,
    ) -> Result<oneshot::Receiver<AppendOutcome>, PublishError> {
        let mut log = self.lock_log();
        self.check_leads_in(&log, epoch)?;
        if at.is_some_and(|at| at != log.next) {
            return Err(deposed());
        }
        let batch = batch.placed_at(log.next, epoch);
        let stored = self.store(&mut log, store, batch, Acks::All, budget);
        stored.map_err(|error| PublishError::from_append(error, self.id))
    }

    pub(super) fn check_leads_in(&self, log: &Log, epoch: LeaderEpoch) -> Result<(), PublishError> {
        if self.leader_epoch() == epoch {
            self.check_leads(log)
        } else {
            Err(deposed())
        }
    }

    /// Fails unless this node leads and has not resigned. The check runs under the lock that guards the epoch, so that no batch
    /// is written in the next leader's epoch.
    pub(super) fn check_leads(&self, log: &Log) -> Result<(), PublishError> {
        if !log.leads || self.role.resigns.load(Ordering::Acquire) {
            return Err(deposed());
        }
        if self.is_spent(self.leader_epoch()) {
            Err(PublishError::LeaderUnavailable(Outage::EpochUnconfirmed))
        } else {
            Ok(())
        }
    }

    pub(super) fn store(
        self: &Arc<Self>,
        log: &mut Log,
        store: &dyn Store,
        batch: Batch,
        acks: Acks,
        budget: impl Send + 'static,
    ) -> AppendSubmission {
        let offsets = batch.header().last_offset.since(batch.header().base_offset) + 1;
        let exhausted = || AppendError::Stopped("the partition is out of offsets".to_owned());
        let next = log.next.checked_add(offsets).ok_or_else(exhausted)?;

        let batch = match self.origin.signer.get() {
            Some(signer) => signer.sign(self.id, batch),
            None => batch,
        };
        let admission = self.admit(&batch, HeadroomShare::None)?;

        let (reply, receiver) = oneshot::channel();
        let header = batch.header();
        let this = Arc::clone(self);
        let kept = batch.clone();
        let attempt = log.attempt;
        let done = Box::new(move |result| {
            this.context.counts.appends.finish();
            this.finish(attempt, kept, acks, result, reply);
            drop((budget, admission));
        });

        let offered = self.offers_unsynced().then(|| batch.clone());
        self.pass_to_store(log, store, batch, done)?;
        if let Some(batch) = offered {
            self.offer(attempt, batch);
        }

        self.context.counts.appends.start();
        log.next = next;
        log.last_epoch = Some(header.leader_epoch);
        log.producers
            .record(&header, self.end(), self.context.follows_others);
        Ok(receiver)
    }

    pub(super) fn pass_to_store(
        &self,
        log: &Log,
        store: &dyn Store,
        batch: Batch,
        done: AppendDone,
    ) -> Result<(), AppendError> {
        let base = batch.header().base_offset;
        self.note_in_transactions(&batch);
        // Readers go to a partition's leader, but to any replica of a gossip topic.
        let accepted = if log.leads || self.is_origin_log() {
            store.append(self.id, batch, done)
        } else {
            store.append_uncached(self.id, batch, done)
        };
        accepted.inspect_err(|_| self.roll_back_transactions(base))
    }

    /// Checks a batch against the disk headroom. A transaction marker may use the headroom. Otherwise its transaction
    /// would stay open, and keep retention from freeing space.
    pub(super) fn admit(
        &self,
        batch: &Batch,
        share: HeadroomShare,
    ) -> Result<Option<HeadroomReservation>, AppendError> {
        match &self.context.headroom {
            Some(headroom) if Marker::read(batch).is_none() => {
                headroom.admit(batch.bytes().len() as u64, share).map(Some)
            }
            _ => Ok(None),
        }
    }
}
