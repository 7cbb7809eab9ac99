//! Single-request transactions: one client request runs the transaction from start to end.
//!
//! The request's id serves as the transactional id. The receipts of a commit (the partition and offset of each message)
//! are stored under that id, so that a retry of the request gets the same response. The producer id is borrowed from a
//! pool, so that partitions do not have to remember a new producer for each request.

use alloc::vec::Vec;

use model::Timestamp;
use quota::Tenant;
use wire::transaction::{Outcome, Serial};

use super::Coordinator;
use super::requests::RequestOutcome;
use crate::limits::{PARTICIPANTS_MAX, REQUEST_TIMEOUT};
use crate::{
    BeginRequest, Error, Participant, Phase, Reply, SingleRequestTransaction, StateRecord,
    TransactionalId, TransactionalIdState,
};

impl Coordinator {
    pub(super) fn begin(
        &mut self,
        begin: &BeginRequest,
        time: Timestamp,
        sender: &Tenant,
    ) -> Result<RequestOutcome, Error> {
        let Some((state, known)) = self.state_of(&begin.id).zip(self.requests.get(&begin.id))
        else {
            return self.open_for(begin, time, sender);
        };
        Ok(match state.phase {
            Phase::Open if known.attempt == begin.attempt => {
                RequestOutcome::Done(Reply::Begun(state.producer, state.serial))
            }
            Phase::Open | Phase::Ending(_) => RequestOutcome::Later,
            _ if known.digest != begin.digest => return Err(Error::IdReused),
            _ => RequestOutcome::Done(Reply::Committed(known.receipts.clone())),
        })
    }

    /// Commits the transaction if there are receipts, and otherwise aborts it. Replies when all participants have their
    /// markers.
    pub(super) fn finish(
        &mut self,
        id: &TransactionalId,
        attempt: u64,
        receipts: Option<&[u8]>,
    ) -> Result<RequestOutcome, Error> {
        let known = self.requests.get(id).filter(|it| it.attempt == attempt);
        let (state, known) = self.state_of(id).zip(known).ok_or(Error::Fenced)?;
        match (state.phase, receipts) {
            (Phase::Open, None) => self.decide(id, state, Outcome::Abort),
            (Phase::Open, Some(receipts)) => {
                let receipts = receipts.to_vec();
                self.store_request(id, SingleRequestTransaction { receipts, ..*known });
                self.decide(id, state, Outcome::Commit);
            }
            (Phase::Ending(Outcome::Commit), _) => {}
            (Phase::Ended(Outcome::Commit), _) => {
                return Ok(RequestOutcome::Done(Reply::Committed(Vec::new())));
            }
            _ => return Err(Error::Fenced),
        }
        Ok(RequestOutcome::Later)
    }

    /// Puts the producer of an ended transaction back into the pool, with a new epoch. After an abort, also forgets the
    /// request id, so that the client can use it again.
    pub(super) fn release(&mut self, id: &TransactionalId, state: TransactionalIdState) {
        let next = self.next_incarnation(state.producer);
        self.spare.push((next, state.serial));
        if state.phase.outcome() == Some(Outcome::Abort) {
            self.forget(id);
        }
    }

    pub(crate) fn set_request(
        &mut self,
        id: &TransactionalId,
        request: Option<SingleRequestTransaction>,
    ) {
        self.id_bytes += request.as_ref().map_or(0, SingleRequestTransaction::bytes);
        let before = match request {
            Some(request) => self.requests.insert(id.clone(), request),
            None => self.requests.remove(id),
        };
        self.id_bytes -= before.as_ref().map_or(0, SingleRequestTransaction::bytes);
    }

    fn open_for(
        &mut self,
        begin: &BeginRequest,
        time: Timestamp,
        sender: &Tenant,
    ) -> Result<RequestOutcome, Error> {
        if begin.targets.len() > PARTICIPANTS_MAX {
            return Err(Error::TooManyParticipants);
        }
        self.admit(&begin.id, sender)?;

        let (producer, last) = self
            .spare
            .pop()
            .unwrap_or_else(|| (self.new_producer(), Serial(0)));
        let state = TransactionalIdState {
            producer,
            previous: None,
            timeout: REQUEST_TIMEOUT,
            serial: Serial(last.0 + 1),
            phase: Phase::Open,
            started: time,
        };
        let participants = begin.targets.iter().map(|target| Participant {
            target: target.clone(),
            producer: producer.id,
        });
        let request = SingleRequestTransaction {
            digest: begin.digest,
            attempt: begin.attempt,
            receipts: Vec::new(),
        };

        self.store_request(&begin.id, request);
        self.store(&begin.id, state, &Vec::from_iter(participants));
        self.assign(&begin.id, sender);
        Ok(RequestOutcome::Done(Reply::Begun(producer, state.serial)))
    }

    /// Updates a request in memory, and queues its record. The next `store` writes that record before the id's state.
    fn store_request(&mut self, id: &TransactionalId, request: SingleRequestTransaction) {
        self.set_request(id, Some(request.clone()));
        let id = id.clone();
        self.unwritten.push(StateRecord::Request { id, request });
    }
}
