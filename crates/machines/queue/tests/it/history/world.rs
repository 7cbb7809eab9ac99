//! Feeds the same inputs to a queue and to the reference model, and compares every reply and every state.

use queue::{
    CallId, Error, Input, Lease, MessageNumber, QueueReply, Request, Settings, TakeRequest, Verdict,
};
use sorted::SortedMap;

use super::reference::{Delivery, Reference};
use super::workers::Workers;
use crate::host::{Host, grants};

pub(super) struct World {
    pub(super) host: Host,
    pub(super) workers: Workers,
    /// The takes without a reply.
    pub(super) takes: SortedMap<CallId, TakeRequest>,
    /// The takes whose worker received nothing because of a fault.
    pub(super) interrupted: Vec<TakeRequest>,
    pub(super) loses_replies: bool,
    reference: Reference,
    waiting: SortedMap<CallId, TakeRequest>,
    /// The reference model as of the last stored write, and as of the write in flight.
    stored: Reference,
    writing: Option<Reference>,
    pending: SortedMap<CallId, Pending>,
}

/// The reply that a request must get.
struct Pending {
    expected: Result<Expected, Error>,
    /// The version of the reference model that must be stored first.
    version: u64,
    is_in_write: bool,
    acks: Vec<Lease>,
}

#[derive(Debug, PartialEq)]
enum Expected {
    Leases(Vec<Delivery>),
    Answer(QueueReply),
}

impl World {
    pub(super) fn new(settings: Settings, workers: Workers) -> Self {
        let mut reference = Reference::default();
        reference.settings = settings.clone();
        Self {
            host: Host::new(settings),
            workers,
            takes: SortedMap::new(),
            interrupted: Vec::new(),
            loses_replies: false,
            stored: reference.clone(),
            reference,
            waiting: SortedMap::new(),
            writing: None,
            pending: SortedMap::new(),
        }
    }

    pub(super) fn submit(&mut self, request: Request) {
        let token = self.host.next_token();
        self.feed(Input::Request { token, request });
    }

    pub(super) fn feed(&mut self, input: Input) {
        self.reference.fire_timers(self.host.now);
        match &input {
            Input::Request { token, request } => self.predict(*token, request),
            Input::Found { messages, .. } => self.reference.open(messages),
            Input::EndWait(token) if self.waiting.remove(token).is_some() => {
                self.expect(*token, Expected::Leases(Vec::new())).version = 0;
            }
            Input::Persisted | Input::PersistFailed => self.end_write(input == Input::Persisted),
            _ => {}
        }
        for (token, leases) in self.reference.serve(&mut self.waiting) {
            self.expect(token, Expected::Leases(leases));
        }
        self.host.feed(input);
        for (token, result) in std::mem::take(&mut self.host.replies) {
            self.check_reply(token, result);
        }
        if self.host.write.is_some() && self.writing.is_none() {
            self.writing = Some(self.reference.clone());
            (self.pending.values_mut()).for_each(|it| it.is_in_write = true);
        }
        self.check_state();
    }

    /// Lets the first records of the write in flight reach the log.
    pub(super) fn store(&mut self, parts: usize) {
        let written = self.writing.take().unwrap();
        if self.host.store(parts) {
            self.stored = written;
        }
    }

    pub(super) fn crash(&mut self) {
        assert!(self.host.restart());
        self.reference = self.stored.clone();
        self.reference.restart_timers(self.host.now);
        (self.interrupted).extend(std::mem::take(&mut self.takes).into_values());
        self.waiting.clear();
        self.pending.clear();
        self.feed(Input::Tick);
    }

    pub(super) fn has_pending_replies(&self) -> bool {
        !self.pending.is_empty()
    }

    fn predict(&mut self, token: CallId, request: &Request) {
        let reference = &mut self.reference;
        let now = self.host.now;
        let answer = match request {
            Request::Take(take) => {
                self.takes.insert(token, take.clone());
                match reference.reissue(take) {
                    leases if leases.is_empty() => drop(self.waiting.insert(token, take.clone())),
                    leases => _ = self.expect(token, Expected::Leases(leases)),
                }
                return;
            }
            Request::Answer { leases, verdict } => {
                let results = leases.iter().map(|it| {
                    self.workers.on_answer_sent(*it, verdict);
                    reference.answer(*it, verdict, now)
                });
                QueueReply::Answered(results.collect())
            }
            Request::Configure(change) => {
                reference.configure(change);
                QueueReply::Done
            }
            Request::Redrive { max } => {
                let numbers = reference.redrive(*max);
                self.workers.redriven.extend(&numbers);
                QueueReply::Count(numbers.len() as u64)
            }
            _ => QueueReply::Done,
        };
        let pending = self.expect(token, Expected::Answer(answer));
        if let Request::Answer { leases, verdict } = request
            && *verdict == Verdict::Ack
        {
            pending.acks.clone_from(leases);
        }
    }

    fn expect(&mut self, token: CallId, expected: Expected) -> &mut Pending {
        self.pending.entry(token).or_insert_with(|| Pending {
            expected: Ok(expected),
            version: self.reference.version,
            is_in_write: false,
            acks: Vec::new(),
        })
    }

    fn end_write(&mut self, is_stored: bool) {
        let now = self.host.now;
        for pending in self.pending.values_mut().filter(|it| it.is_in_write) {
            if let Ok(Expected::Leases(leases)) = &mut pending.expected {
                leases.retain(|(lease, _)| self.reference.start(*lease, now));
                for (lease, _) in leases.iter().filter(|_| !is_stored) {
                    self.reference.give_back(*lease, <_>::default(), now);
                }
            }
            if !is_stored {
                pending.expected = Err(Error::NotPersisted);
            }
        }
    }

    fn check_reply(&mut self, token: CallId, result: Result<QueueReply, Error>) {
        let pending = self.pending.remove(&token).unwrap();
        let actual = result.clone().map(|answer| match answer {
            QueueReply::Leased(it) => {
                Expected::Leases(it.iter().map(|it| (it.lease, it.attempt)).collect())
            }
            other => Expected::Answer(other),
        });
        assert_eq!(actual, pending.expected);
        assert!(
            result.is_err() || pending.version <= self.stored.version,
            "{result:?} leaves before its write is stored"
        );
        match (self.takes.remove(&token), result) {
            (Some(_), Ok(answer)) if !self.loses_replies => {
                for grant in grants(answer) {
                    self.workers.on_delivery(&grant, self.host.now);
                }
            }
            (Some(take), _) => self.interrupted.push(take),
            (None, Ok(QueueReply::Answered(results))) => {
                let confirmed = pending.acks.iter().zip(results).filter(|it| it.1.is_ok());
                (self.workers.acked).extend(confirmed.map(|(lease, _)| lease.number.0));
            }
            (None, _) => {}
        }
    }

    fn check_state(&self) {
        let queue = &self.host.queue;
        let open = queue.messages(MessageNumber(0), None);
        let views = Vec::from_iter(open.map(|it| (it.lease, it.state, it.attempts, it.remaining)));
        assert_eq!(views, self.reference.views(self.host.now));
        assert_eq!(*queue.settings(), self.reference.settings);
        for state in queue::MessageState::ALL {
            let count = views.iter().filter(|it| it.1 == state).count();
            assert_eq!(queue.counts().of(state), count as u64);
        }
        assert_eq!(queue.deliverable() as u64, queue.counts().ready);
        assert_eq!(queue.open_count(), views.len());
        let first = views.first().map(|it| it.0.number);
        let mark = first.or_else(|| Some(queue.next_number()));
        let marks = queue.done_before().into_values();
        assert!(marks.map(|it| MessageNumber(it.get())).eq(mark));
    }
}
