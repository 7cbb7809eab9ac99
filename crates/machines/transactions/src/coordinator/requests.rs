//! Validates and applies the requests of producers, operators and participants.

use alloc::vec::Vec;
use core::time::Duration;

use model::Timestamp;
use quota::{Quota, Tenant};
use sorted::{Order as _, SortedSet};
use wire::transaction::{Outcome, Serial};

use super::Coordinator;
use crate::limits::{PARTICIPANTS_MAX, TIMEOUT_MAX};
use crate::{
    EndProtocol, EndRequest, EnrolMode, EnrolRequest, Error, Participant, ParticipantTarget, Phase,
    Producer, Reply, Request, StateRecord, TransactionalId, TransactionalIdState,
};

pub(super) enum RequestOutcome {
    Done(Reply),
    /// The request must be handled again once the markers of its id's transaction are written.
    Later,
}

impl Coordinator {
    pub(super) fn dispatch(
        &mut self,
        request: &Request,
        time: Timestamp,
        sender: &Tenant,
    ) -> Result<RequestOutcome, Error> {
        match request {
            Request::Init {
                id,
                timeout,
                current,
            } => self.init(id, *timeout, *current, sender),
            Request::Enrol(enrol) => self.enrol(enrol, time),
            Request::End(end) => self.end(end),
            Request::Begin(begin) => self.begin(begin, time, sender),
            Request::Finish {
                id,
                attempt,
                receipts,
            } => self.finish(id, *attempt, receipts.as_deref()),
            Request::Abort(id) => self.abort(id),
            Request::Resolve(participants) => Ok(self.resolve(participants)),
        }
    }

    fn init(
        &mut self,
        id: &TransactionalId,
        timeout: Duration,
        current: Option<Producer>,
        sender: &Tenant,
    ) -> Result<RequestOutcome, Error> {
        let quota = sender.limit(Quota::TransactionTimeoutMs);
        let max = quota.map_or(TIMEOUT_MAX, Duration::from_millis);
        if timeout.is_zero() || timeout > max.min(TIMEOUT_MAX) {
            return Err(Error::InvalidTimeout);
        }

        let Some(state) = self.state_of(id) else {
            return self.create(id, timeout, sender);
        };

        // The producer is behind if it still uses the previous epoch. That happens if the reply with the new epoch was
        // lost, or if the coordinator bumped the epoch when the producer's transaction timed out.
        let is_behind = current.is_some() && current == state.previous;
        if !is_behind && current.is_some_and(|it| it != state.producer) {
            return Err(Error::Fenced);
        }

        if state.phase == Phase::Open {
            self.abort_and_fence(id, state, current.is_some());
        }
        if state.phase.is_unfinished() {
            return Ok(RequestOutcome::Later);
        }

        let producer = if is_behind {
            state.producer
        } else {
            self.next_incarnation(state.producer)
        };
        let state = TransactionalIdState {
            producer,
            previous: current,
            timeout,
            phase: Phase::Empty,
            ..state
        };
        self.store(id, state, &[]);
        self.assign(id, sender);
        Ok(RequestOutcome::Done(Reply::Producer(producer)))
    }

    fn create(
        &mut self,
        id: &TransactionalId,
        timeout: Duration,
        sender: &Tenant,
    ) -> Result<RequestOutcome, Error> {
        self.admit(id, sender)?;
        let state = TransactionalIdState {
            producer: self.new_producer(),
            previous: None,
            timeout,
            serial: Serial(0),
            phase: Phase::Empty,
            started: Timestamp::default(),
        };
        self.store(id, state, &[]);
        self.assign(id, sender);
        Ok(RequestOutcome::Done(Reply::Producer(state.producer)))
    }

    fn enrol(&mut self, enrol: &EnrolRequest, time: Timestamp) -> Result<RequestOutcome, Error> {
        let known = self.state_of(&enrol.id).ok_or(Error::UnknownProducer)?;
        check_current(&known, enrol.producer)?;
        let state = match (known.phase, &enrol.enrolment) {
            (Phase::Open, _) => known,
            (_, EnrolMode::Verify { .. }) => return Err(Error::InvalidState),
            (Phase::Ending(_), EnrolMode::Add) => return Ok(RequestOutcome::Later),
            (Phase::Empty | Phase::Ended(_), EnrolMode::Add) => TransactionalIdState {
                previous: None,
                serial: Serial(known.serial.0 + 1),
                phase: Phase::Open,
                started: time,
                ..known
            },
        };
        let added = self.new_participants(enrol)?;
        self.store(&enrol.id, state, &added);
        Ok(RequestOutcome::Done(Reply::Enrolled(state.serial)))
    }

    /// Returns the requested participants that the transaction does not have yet. Fails if they may not be added.
    fn new_participants(&self, enrol: &EnrolRequest) -> Result<Vec<Participant>, Error> {
        let none = SortedSet::new();
        let known = self.unfinished.get(&enrol.id).unwrap_or(&none);
        let mut added = enrol.participants.clone();
        added.retain(|it| !known.contains(it));
        added.order();
        added.dedup();
        if let EnrolMode::Verify { predecessors } = &enrol.enrolment {
            let is_earlier = |it: &Participant| matches!(it.target, ParticipantTarget::Log(log) if predecessors.contains(&log.topic));
            if !added.is_empty() && !known.iter().any(is_earlier) {
                return Err(Error::InvalidState);
            }
        }
        if known.len() + added.len() > PARTICIPANTS_MAX {
            return Err(Error::TooManyParticipants);
        }
        if added.iter().map(Participant::bytes).sum::<usize>() <= self.participant_room(&enrol.id) {
            Ok(added)
        } else {
            Err(Error::OutOfMemory)
        }
    }

    fn end(&mut self, end: &EndRequest) -> Result<RequestOutcome, Error> {
        let mut state = self.state_of(&end.id).ok_or(Error::UnknownProducer)?;
        if state.previous == Some(end.producer) {
            return end_again(&state, end);
        }
        check_current(&state, end.producer)?;

        let is_repeated = state.phase.outcome() == Some(end.outcome);
        match (end.protocol, state.phase) {
            (EndProtocol::SameEpoch(serial), Phase::Open) if serial != Some(state.serial) => {
                return Err(Error::Concurrent(state.serial));
            }
            (EndProtocol::SameEpoch(_), Phase::Open) => self.decide(&end.id, state, end.outcome),
            // The request looks like a retry. But if this coordinator is deposed, the request may be for a later
            // transaction that only the new coordinator knows. So delay the reply behind a barrier record, which only
            // the current leader can commit.
            (EndProtocol::SameEpoch(_), _) if is_repeated => {
                self.unwritten.push(StateRecord::Barrier);
                self.store(&end.id, state, &[]);
            }
            (EndProtocol::NextEpoch, Phase::Ending(_)) => return Ok(RequestOutcome::Later),
            (EndProtocol::NextEpoch, phase)
                if phase == Phase::Open || end.outcome == Outcome::Abort =>
            {
                state.previous = Some(state.producer);
                state.producer = self.next_incarnation(state.producer);
                if phase == Phase::Open {
                    self.decide(&end.id, state, end.outcome);
                } else {
                    // No transaction is open, but a batch of the aborted transaction may still be in flight. The new
                    // epoch fences that batch.
                    state.phase = Phase::Ended(Outcome::Abort);
                    self.store(&end.id, state, &[]);
                }
            }
            _ => return Err(Error::InvalidState),
        }

        Ok(RequestOutcome::Done(Reply::Producer(state.producer)))
    }

    fn abort(&mut self, id: &TransactionalId) -> Result<RequestOutcome, Error> {
        let state = self.state_of(id).filter(|it| it.phase == Phase::Open);
        let state = state.ok_or(Error::NotOpen)?;
        self.abort_and_fence(id, state, true);
        Ok(RequestOutcome::Done(Reply::Producer(state.producer)))
    }

    fn resolve(&mut self, participants: &[Participant]) -> RequestOutcome {
        let mut orphans = SortedSet::from_iter(participants);
        for enrolled in self.unfinished.values().flatten() {
            orphans.remove(enrolled);
        }
        if !orphans.is_empty() {
            // A deposed coordinator does not know the latest transactions, and would report them as orphans. So delay
            // the reply behind a barrier record, which only the current leader can commit.
            self.out.persist([StateRecord::Barrier].into());
        }
        RequestOutcome::Done(Reply::Orphans(orphans.into_iter().cloned().collect()))
    }
}

/// Answers an `End` request that carries the producer's previous epoch. The transaction of that epoch is already
/// decided.
fn end_again(state: &TransactionalIdState, end: &EndRequest) -> Result<RequestOutcome, Error> {
    // A client that uses `SameEpoch` never learns the new epoch from this reply, so after an abort it must be fenced.
    // If it asks for a commit and the transaction has committed, the request can still succeed.
    let may_succeed = end.protocol == EndProtocol::NextEpoch || end.outcome == Outcome::Commit;
    match state.phase.outcome() {
        Some(outcome) if outcome == end.outcome && may_succeed => {
            Ok(RequestOutcome::Done(Reply::Producer(state.producer)))
        }
        Some(Outcome::Commit) if end.protocol == EndProtocol::NextEpoch => Err(Error::InvalidState),
        // This includes a commit request after a timeout. Kafka Streams recovers from a fencing error, but not from an
        // invalid-state error (KAFKA-20785).
        _ => Err(Error::Fenced),
    }
}

fn check_current(state: &TransactionalIdState, producer: Producer) -> Result<(), Error> {
    let mut known = state.previous.into_iter().chain([state.producer]);
    if producer == state.producer {
        Ok(())
    } else if known.any(|it| it.id == producer.id) {
        Err(Error::Fenced)
    } else {
        Err(Error::UnknownProducer)
    }
}
