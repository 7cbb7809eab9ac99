//! Drives the pure machine for the groups of one partition of `__groups`.
//!
//! Requests enter under one lock, and each answer returns through a channel. Records are appended to the log under the
//! same lock, so the order of tickets is the order of the log. One task waits until they are committed, reports that in
//! order, and runs the timers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ::groups::{Answer, Input, Output, Request, StateRecord, Ticket, Token};
use model::LeaderEpoch;
use model::limits::COMMIT_POSITIONS_IN_FLIGHT_MAX;
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};

use super::Progress;
use super::handover::Ledgers;
use super::log::{Log, Pending};
use super::shared::Shared;
use super::slot::Slots;
use crate::node::Node;
use crate::topic::Topic;

/// The groups of one partition of `__groups`, while this node leads it.
#[derive(Debug)]
pub(crate) struct Coordinator {
    /// The leader epoch in which this coordinator began.
    epoch: LeaderEpoch,
    pub(super) machine: Mutex<Machine>,
    /// The consumers that doors spoke for.
    pub(super) slots: Slots,
    /// The records that consumers have received and not committed.
    pub(super) ledgers: Ledgers,
    /// Names that several programs use.
    pub(super) shared: Shared,
    pub(super) node: Arc<Node>,
    pub(super) log: Log,
    /// What other coordinators know of the groups.
    pub(super) progress: Arc<Progress>,
    /// Positions that may still be committed before earlier ones are on disk.
    permits: Arc<Semaphore>,
    pub(super) task: TaskInputs,
}

/// What wakes [`Coordinator::drive`].
#[derive(Debug)]
pub(super) struct TaskInputs {
    /// Notified when the machine's deadline has moved closer.
    pub(super) sooner: Notify,
    /// Writes that were handed to the log. The task takes the receiver.
    pub(super) written: Mutex<Option<mpsc::UnboundedReceiver<Written>>>,
    pub(super) stopped: watch::Sender<bool>,
}

#[derive(Debug)]
pub(super) struct Machine {
    pub(super) coordinator: ::groups::Coordinator,
    answers: BTreeMap<Token, Asked>,
    last_token: u64,
    /// Writes that were handed to the log and not yet reported.
    pub(super) in_flight: usize,
    /// While the log is to be rewritten: writes that wait for that.
    pub(super) held: Option<VecDeque<(Ticket, Vec<StateRecord>)>>,
    writes: mpsc::UnboundedSender<Written>,
    /// Nobody waits for the disk any more, so nothing may be asked.
    is_stopped: bool,
}

/// A request without an answer yet.
#[derive(Debug)]
struct Asked {
    answer: oneshot::Sender<Answered>,
    /// Given back with the answer, even if nobody waits for that any more.
    _permit: Option<OwnedSemaphorePermit>,
}

/// A write that was handed to the log, and the batches whose outcome decides its own.
#[derive(Debug)]
pub(crate) struct Written {
    pub(super) ticket: Ticket,
    pub(super) batches: Vec<Pending>,
}

/// What the coordinator answers.
type Answered = Result<Answer, ::groups::Error>;

impl Coordinator {
    pub(super) fn new(
        coordinator: ::groups::Coordinator,
        epoch: LeaderEpoch,
        log: Log,
        node: Arc<Node>,
        progress: Arc<Progress>,
    ) -> Self {
        let (writes, written) = mpsc::unbounded_channel();
        Self {
            epoch,
            machine: Mutex::new(Machine {
                coordinator,
                answers: BTreeMap::new(),
                last_token: 0,
                in_flight: 0,
                held: None,
                writes,
                is_stopped: false,
            }),
            slots: Slots::default(),
            ledgers: Ledgers::default(),
            shared: Shared::default(),
            node,
            log,
            progress,
            permits: Arc::new(Semaphore::new(COMMIT_POSITIONS_IN_FLIGHT_MAX)),
            task: TaskInputs {
                sooner: Notify::new(),
                written: Mutex::new(Some(written)),
                stopped: watch::Sender::new(false),
            },
        }
    }

    /// Whether this node still leads the partition in the epoch in which this coordinator began.
    pub(crate) fn is_current(&self) -> bool {
        !*self.task.stopped.borrow() && self.log.is_led_in(self.epoch)
    }

    /// Tells the coordinator how many partitions a topic has now; 0 once it is gone.
    pub(crate) fn partitions_changed(&self, topic: &Topic, count: u32) {
        self.tell(Input::PartitionsChanged {
            topic: topic.id,
            name: topic.agreed().name.clone(),
            count,
        });
        self.slots.notify_all();
    }

    /// How many groups there are.
    pub(crate) fn count(&self) -> usize {
        match self.ask_now(Request::List) {
            Some(Ok(Answer::List(list))) => list.len(),
            _ => 0,
        }
    }

    /// Fails all waiting requests, and all later ones.
    pub(crate) fn stop(&self) {
        let mut machine = self.machine.lock();
        machine.is_stopped = true;
        machine.answers.clear();
        drop(machine);
        self.task.stopped.send_replace(true);
        self.slots.notify_all();
    }

    /// Forgets consumers that have not been heard of for long.
    pub(crate) fn forget_silent(&self) {
        self.slots.forget_silent(self.node.now());
        let catalog = self.node.catalog();
        self.ledgers
            .prune(self.node.now(), |topic| catalog.is_deleted(topic));
        self.shared.forget();
    }

    /// Asks and waits. `None` when the coordinator is stopped meanwhile.
    pub(crate) async fn ask(&self, request: Request) -> Option<Answered> {
        self.request(request).await.ok()
    }

    /// Asks something that is answered at once.
    pub(crate) fn ask_now(&self, request: Request) -> Option<Answered> {
        self.request(request).try_recv().ok()
    }

    /// The same for a commit of this many positions, once there is room for them.
    pub(crate) async fn ask_with_permits(
        &self,
        request: Request,
        positions: usize,
    ) -> Option<Answered> {
        // More than there is would wait indefinitely.
        let positions = positions.min(COMMIT_POSITIONS_IN_FLIGHT_MAX);
        let permits = u32::try_from(positions).unwrap_or(u32::MAX);
        let permits = Arc::clone(&self.permits).acquire_many_owned(permits).await;
        self.request_holding(request, permits.ok()).await.ok()
    }

    pub(crate) fn request(&self, request: Request) -> oneshot::Receiver<Answered> {
        self.request_holding(request, None)
    }

    fn request_holding(
        &self,
        request: Request,
        permits: Option<OwnedSemaphorePermit>,
    ) -> oneshot::Receiver<Answered> {
        let (answer, receiver) = oneshot::channel();
        let mut machine = self.machine.lock();
        if machine.is_stopped {
            return receiver;
        }
        machine.last_token += 1;
        let token = Token(machine.last_token);
        let asked = Asked {
            answer,
            _permit: permits,
        };
        machine.answers.insert(token, asked);
        self.step(&mut machine, Input::Request { token, request });
        receiver
    }

    pub(crate) fn tell(&self, input: Input) {
        self.step(&mut self.machine.lock(), input);
    }

    /// Lets the coordinator do one thing, and carries out what it wants done.
    pub(super) fn step(&self, machine: &mut Machine, input: Input) {
        let before = machine.coordinator.deadline();
        machine.coordinator.handle(self.node.now(), input);
        while let Some(output) = machine.coordinator.poll() {
            match output {
                Output::Reply { token, result } => {
                    if let Some(asked) = machine.answers.remove(&token) {
                        // The caller may have gone away.
                        let _ = asked.answer.send(result);
                    }
                }
                Output::Persist { ticket, records } => self.persist(machine, ticket, records),
            }
        }
        let after = machine.coordinator.deadline();
        if after.is_some_and(|after| before.is_none_or(|before| after < before)) {
            self.task.sooner.notify_one();
        }
    }

    fn persist(&self, machine: &mut Machine, ticket: Ticket, records: Vec<StateRecord>) {
        match &mut machine.held {
            Some(held) => held.push_back((ticket, records)),
            None => self.write(machine, ticket, records),
        }
    }

    /// Hands a write to the log. One that is refused at once is reported like one that fails later.
    pub(super) fn write(&self, machine: &mut Machine, ticket: Ticket, records: Vec<StateRecord>) {
        let batches = self.log.append(
            &*self.node.store,
            self.node.clock.wall(),
            records.into_iter(),
        );
        machine.in_flight += 1;
        // Nobody listens any more once the broker is closed.
        let _ = machine.writes.send(Written { ticket, batches });
    }
}
