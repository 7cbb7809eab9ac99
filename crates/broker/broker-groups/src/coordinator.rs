//! Drives the group state machine for one partition of `__groups`.
//!
//! Requests enter under one lock, and each response returns through a channel. Records are appended to the log under
//! the same lock, so the order of their [`WriteId`]s is the order of the log. One task waits for the writes to commit,
//! reports them in order, and runs the timers.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use broker_api::error::QueueError;
use broker_partitions::node::Node;
use broker_partitions::node::tenants::{current_tenant, with_tenant};
use broker_partitions::topic::Topic;
use groups::{
    CallId, Commit, CommitRequest, GroupName, GroupReply, Input, JoinRequest, MemberEpoch,
    MemberFence, Output, Request, StateRecord, WriteId,
};
use model::limits::COMMIT_POSITIONS_IN_FLIGHT_MAX;
use model::{PartitionId, Record};
use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};

use super::Progress;
use super::duplicate_names::DuplicateNameDetector;
use super::handover::HandoverStates;
use super::holders::with_holders;
use super::log::{Log, PendingBatch, encode};
use super::queues::QueueTable;
use super::slot::ConsumerSlots;
use super::usage::CoordinatorUsage;
use crate::message::GroupRequest;

/// The coordinator of the groups in one partition of `__groups`, while this node leads that partition.
#[derive(Debug)]
pub struct Coordinator {
    pub(super) machine: Mutex<CoordinatorState>,
    /// False only if no transaction has offsets staged at this coordinator. It lets polls skip locking the state
    /// machine to check for staged offsets.
    pub(super) may_have_staged: AtomicBool,
    pub(super) queues: QueueTable,
    pub(super) slots: ConsumerSlots,
    /// The records that consumers have received and not committed.
    pub(super) handovers: HandoverStates,
    pub(super) duplicate_names: DuplicateNameDetector,
    pub(super) node: Arc<Node>,
    pub(super) log: Arc<Log>,
    /// Offsets in gossip topics, shared with the coordinators on other nodes.
    pub(super) progress: Arc<Progress>,
    /// The catalog revision at which the stored commits were last added to `progress`.
    pub(super) backfilled_at: AtomicU64,
    /// Limits the number of committed positions that are not yet on disk.
    permits: Arc<Semaphore>,
    pub(super) task: CoordinatorSignals,
}

/// The events that wake [`Coordinator::drive`].
#[derive(Debug)]
pub(super) struct CoordinatorSignals {
    pub(super) deadline_moved: Notify,
    /// Writes submitted to the log. The driver task takes the receiver.
    pub(super) written: Mutex<Option<mpsc::UnboundedReceiver<SubmittedWrite>>>,
    pub(super) stopped: watch::Sender<bool>,
}

#[derive(Debug)]
pub(super) struct CoordinatorState {
    pub(super) coordinator: groups::Coordinator,
    answers: SortedMap<CallId, PendingRequest>,
    last_token: u64,
    /// Number of submitted writes whose outcome the state machine has not seen yet.
    pub(super) in_flight: usize,
    /// Writes that are held back during a log rewrite; `None` at other times.
    pub(super) held: Option<VecDeque<(WriteId, Vec<StateRecord>)>>,
    writes: mpsc::UnboundedSender<SubmittedWrite>,
    is_stopped: bool,
    usage: CoordinatorUsage,
}

#[derive(Debug)]
struct PendingRequest {
    answer: oneshot::Sender<MachineResponse>,
    /// The request's share of [`Coordinator::permits`]. It is released when the response is sent, even if the caller
    /// was cancelled.
    _permit: Option<OwnedSemaphorePermit>,
}

/// A write submitted to the log. It succeeds if all its batches are committed.
#[derive(Debug)]
pub(crate) struct SubmittedWrite {
    pub(super) ticket: WriteId,
    pub(super) batches: Vec<PendingBatch>,
}

pub(crate) type MachineResponse = Result<GroupReply, groups::Error>;

impl Coordinator {
    pub(super) fn new(
        coordinator: groups::Coordinator,
        queues: QueueTable,
        log: Arc<Log>,
        node: Arc<Node>,
        progress: Arc<Progress>,
        mut usage: CoordinatorUsage,
    ) -> Self {
        usage.set(coordinator.group_count(), coordinator.bytes());
        let (writes, written) = mpsc::unbounded_channel();
        let may_have_staged = coordinator.transactions().next().is_some().into();

        Self {
            may_have_staged,
            machine: Mutex::new(CoordinatorState {
                coordinator,
                answers: SortedMap::new(),
                last_token: 0,
                in_flight: 0,
                held: None,
                writes,
                is_stopped: false,
                usage,
            }),
            queues,
            slots: ConsumerSlots::default(),
            handovers: HandoverStates::default(),
            duplicate_names: DuplicateNameDetector::default(),
            node,
            log,
            progress,
            backfilled_at: AtomicU64::new(0),
            permits: Arc::new(Semaphore::new(COMMIT_POSITIONS_IN_FLIGHT_MAX)),
            task: CoordinatorSignals {
                deadline_moved: Notify::new(),
                written: Mutex::new(Some(written)),
                stopped: watch::Sender::new(false),
            },
        }
    }

    /// Reports a topic's new partition count to the state machine; 0 means that the topic was deleted.
    pub(crate) fn partitions_changed(&self, topic: &Topic, count: u32) {
        let catalog = self.node.catalog();
        // First report which topic replaced which. Reconciling members identify a topic by the id of its oldest
        // predecessor, so a successor must never look like an unrelated new topic, even for a moment.
        for &[topic, next] in catalog.ids_of(catalog.newest(topic.id)).array_windows() {
            self.feed(Input::Superseded { topic, next });
        }
        self.feed(Input::PartitionsChanged {
            topic: topic.id,
            name: topic.agreed().name.clone(),
            count,
        });
        if count == 0 {
            self.queues.on_topic_deleted(topic.id);
        }
        self.slots.notify_all();
    }

    /// Runs `work` under the lock of the state machine. `work` must not make the machine produce outputs.
    pub(crate) fn with_machine<T>(&self, work: impl FnOnce(&mut groups::Coordinator) -> T) -> T {
        work(&mut self.machine.lock().coordinator)
    }

    pub(crate) fn count(&self) -> usize {
        self.queues.count() + self.machine.lock().coordinator.group_count()
    }

    /// Rejects a consumer's request if its group is a queue.
    pub(super) fn check_kind(&self, request: &GroupRequest) -> Result<(), QueueError> {
        use GroupRequest::{
            Classic, Delete, Describe, Queue, Reset, ResetWith, Share, Transaction,
        };
        let is_allowed = matches!(
            request,
            Queue(_)
                | Share(_)
                | Describe { .. }
                | Reset { .. }
                | ResetWith(_)
                | Delete { .. }
                | Classic(_)
                | Transaction(_)
        );
        let is_queue =
            |name| self.queues.get(&name).is_some() || self.progress.queue(&name).is_some();
        if is_allowed || !request.group().parse().is_ok_and(is_queue) {
            Ok(())
        } else {
            Err(QueueError::IsQueue)
        }
    }

    pub(crate) fn forget_silent(&self) {
        let catalog = self.node.catalog();
        self.handovers
            .prune(self.log.clock.now(), |topic| catalog.is_deleted(topic));
        // Keep a silent consumer while it has handover state. `evict_ended_sessions` removes the two together, so no
        // such state outlives its consumer.
        self.slots
            .forget_silent(self.node.now(), |slot| self.handovers.knows(slot));
        self.slots.request_eviction();
        self.evict_ended_sessions();
        self.duplicate_names.forget();
    }

    /// Submits a request and waits for the response. Returns `None` if the coordinator stops first.
    pub(crate) async fn call(&self, request: Request) -> Option<MachineResponse> {
        self.request(request).await.ok()
    }

    /// Submits a request that the state machine answers without waiting for the disk. Returns `None` if the coordinator
    /// has stopped, or the response is not ready at once.
    pub(crate) fn call_now(&self, request: Request) -> Option<MachineResponse> {
        self.request(request).try_recv().ok()
    }

    /// Submits a request that stores `offsets`. `kind` selects a regular commit, a late commit, initial offsets or
    /// staged offsets.
    pub(crate) async fn call_commit(
        &self,
        kind: impl FnOnce(CommitRequest) -> Request,
        group: &GroupName,
        fence: Option<MemberFence>,
        offsets: Vec<(PartitionId, Commit)>,
    ) -> Option<MachineResponse> {
        let count = offsets.len();
        let request = kind(CommitRequest {
            group: group.clone(),
            fence,
            offsets,
        });
        self.call_with_permits(request, count).await
    }

    /// Submits a commit of this many positions once the in-flight limit allows it, and waits for the response.
    pub(crate) async fn call_with_permits(
        &self,
        request: Request,
        positions: usize,
    ) -> Option<MachineResponse> {
        // Requesting more permits than exist would wait forever.
        let positions = positions.min(COMMIT_POSITIONS_IN_FLIGHT_MAX);
        let permits = u32::try_from(positions).unwrap_or(u32::MAX);
        let permits = Arc::clone(&self.permits).acquire_many_owned(permits).await;
        self.request_holding(request, permits.ok()).await.ok()
    }

    pub(crate) fn request(&self, request: Request) -> oneshot::Receiver<MachineResponse> {
        self.request_holding(request, None)
    }

    fn request_holding(
        &self,
        request: Request,
        permits: Option<OwnedSemaphorePermit>,
    ) -> oneshot::Receiver<MachineResponse> {
        let (answer, receiver) = oneshot::channel();
        let mut machine = self.machine.lock();
        if machine.is_stopped {
            return receiver;
        }

        // A queue and a consumer group cannot have the same name.
        let creates = match &request {
            Request::Join(JoinRequest { group, .. })
            | Request::Commit(CommitRequest { group, .. })
            | Request::SetTimings(group, _)
            | Request::Stage(_, CommitRequest { group, .. }) => Some(group),
            Request::Reconcile { heartbeat, .. } if heartbeat.epoch == MemberEpoch::Joining => {
                Some(&heartbeat.group)
            }
            _ => None,
        };
        if creates.is_some_and(|group| self.queues.get(group).is_some()) {
            let _ = answer.send(Err(groups::Error::InconsistentProtocol));
            return receiver;
        }

        if matches!(request, Request::Stage(..)) {
            self.may_have_staged.store(true, Ordering::SeqCst);
        }

        let is_new = creates.is_some_and(|group| !machine.coordinator.has_group(group));
        let totals = is_new.then(|| Arc::clone(&machine.usage.node));
        let _creation = totals.as_ref().map(|it| it.creation.lock());

        let tenant = machine.coordinator.set_sender(&request, current_tenant());
        let room = machine.usage.room(&tenant);
        machine.coordinator.set_room(room);
        let user = machine.usage.node.holders.current();
        machine.coordinator.set_user(user);

        machine.last_token += 1;
        let token = CallId(machine.last_token);
        let pending = PendingRequest {
            answer,
            _permit: permits,
        };
        machine.answers.insert(token, pending);
        self.step(&mut machine, Input::Request { token, request });
        receiver
    }

    pub(crate) fn feed(&self, input: Input) {
        self.step(&mut self.machine.lock(), input);
    }

    pub(super) fn step(&self, machine: &mut CoordinatorState, input: Input) {
        let before = machine.coordinator.deadline();
        let bytes = machine.coordinator.bytes();
        machine.coordinator.set_memory(machine.usage.memory());
        machine.coordinator.handle(self.log.clock.now(), input);
        let freed = bytes.saturating_sub(machine.coordinator.bytes());
        self.slots.note_freed(freed);
        while let Some(output) = machine.coordinator.poll() {
            match output {
                Output::Reply { token, result } => {
                    if let Some(pending) = machine.answers.remove(&token) {
                        let _ = pending.answer.send(result);
                    }
                }
                Output::Persist { ticket, records } => self.persist(machine, ticket, records),
            }
        }
        if !machine.is_stopped {
            let groups = &machine.coordinator;
            machine.usage.set(groups.group_count(), groups.bytes());
        }
        let after = machine.coordinator.deadline();
        if after.is_some_and(|after| before.is_none_or(|before| after < before)) {
            self.task.deadline_moved.notify_one();
        }
    }

    fn persist(&self, machine: &mut CoordinatorState, ticket: WriteId, records: Vec<StateRecord>) {
        match &mut machine.held {
            Some(held) => held.push_back((ticket, records)),
            None => self.write(machine, ticket, records),
        }
    }

    /// Submits a write to the log. Immediate failures are reported through the same queue as later ones.
    pub(super) fn write(
        &self,
        machine: &mut CoordinatorState,
        ticket: WriteId,
        records: Vec<StateRecord>,
    ) {
        let records = records.iter().map(|it| machine.encode(it, &self.node));
        let batches = self.log.append(self.node.clock.wall(), records);
        machine.in_flight += 1;
        let _ = machine.writes.send(SubmittedWrite { ticket, batches });
    }
}

impl CoordinatorState {
    pub(super) fn encode(&self, record: &StateRecord, node: &Node) -> Record {
        let groups = &self.coordinator;
        let group = record.group();
        let members = record.members().into_iter();
        with_holders(
            with_tenant(encode(record), groups.tenant_of(group).name()),
            members.map(|it| groups.user_of(group, it)),
            &node.catalog(),
        )
    }
}

impl broker_coordinator::Coordinator for Coordinator {
    fn is_current(&self) -> bool {
        !*self.task.stopped.borrow() && self.log.is_current()
    }

    fn stop(&self) {
        let mut machine = self.machine.lock();
        machine.is_stopped = true;
        machine.answers.clear();
        machine.usage.set(0, 0);
        drop(machine);
        self.task.stopped.send_replace(true);
        self.queues.stop();
        self.slots.notify_all();
    }
}
