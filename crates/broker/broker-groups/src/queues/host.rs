//! Hosts one queue's state machine. Inputs enter under one lock, and writes reach the log under the same lock.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker_api::error::{GroupError, QueueError};
use broker_partitions::node::tenants::{current_tenant, with_tenant};
use groups::GroupName;
use memory::PoolShare;
use model::{Instant, Offset, PartitionId, TopicId};
use parking_lot::Mutex;
use queue::{
    CallId, GrantedLease, Input, Members, Message, Output, Queue, QueueReply, Request, Totals,
};
use quota::{Quota, QuotaHolding, Tenant};
use sorted::SortedMap;
use tokio::sync::{Notify, SetOnce, oneshot};
use tokio::time::timeout;

use super::cache::RecordCache;
use super::gossip::ProgressReport;
use super::key_filter::key_filter;
use super::reader::{ReaderSignals, ReaderState};
use super::share::HolderDeadlines;
use super::{QueueService, stored};
use crate::error::stopping;
use crate::holders::with_holders;
use crate::log::{Log, PendingBatch};

/// The approximate memory of an open message, with its share of the indexes.
const OPEN_MESSAGE_BYTES: usize = 256;
/// The number of open messages that a queue may have even when the node's budget is used up.
pub(super) const OPEN_MESSAGES_MIN: usize = 100;
const WRITE_TIMEOUT: Duration = Duration::from_secs(8);

type Reply = Result<QueueReply, queue::Error>;
pub(super) type PendingReply = oneshot::Receiver<Reply>;

#[derive(Debug)]
pub(crate) struct QueueHost {
    pub(crate) name: GroupName,
    pub(super) services: Arc<QueueService>,
    pub(super) log: Arc<Log>,
    pub(super) state: Mutex<HostState>,
    pub(super) signals: QueueSignals,
    /// Held while failed messages are copied, redriven or discarded, so that none is both copied and redriven.
    pub(super) failed_lock: tokio::sync::Mutex<()>,
    /// Held while the share group with this queue's name changes its queues or their settings.
    pub(super) group_lock: tokio::sync::Mutex<()>,
}

/// The events that wake the queue's tasks.
#[derive(Debug, Default)]
pub(super) struct QueueSignals {
    pub(super) write_submitted: Notify,
    pub(super) deadline_moved: Notify,
    pub(super) message_failed: Notify,
    pub(super) became_unreadable: Notify,
    pub(super) range_due: Notify,
    pub(super) reader: ReaderSignals,
    pub(super) stopped: SetOnce<()>,
}

#[derive(Debug)]
pub(super) struct HostState {
    pub(super) queue: Queue,
    /// The members of the share group that has the queue's name.
    pub(super) members: Members,
    pub(super) holders: HolderDeadlines,
    replies: SortedMap<CallId, oneshot::Sender<Reply>>,
    last_token: u64,
    /// The write in flight. The queue's task takes it from here when it starts to wait for the write.
    pub(super) write: Option<SubmittedWrite>,
    /// The time at which the task's timer fires.
    pub(super) armed: Option<Instant>,
    pub(super) reader: ReaderState,
    pub(super) cache: RecordCache,
    /// The marks (offsets in a gossip topic) that this queue has shared with other nodes or adopted from them.
    pub(super) marks: SortedMap<PartitionId, Offset>,
    /// The first predecessor of its topic that the queue has read to the end at this coordinator.
    pub(super) first_passed_link: Option<TopicId>,
    /// The queue's counters at the time when it last gossiped its ranges of finished messages. The ranges are gossiped
    /// again only if the counters have changed.
    pub(super) shared_totals: Totals,
    pub(super) unshared: Option<ProgressReport>,
    pub(super) copy_error: Option<String>,
    /// The first unreadable message of each unavailable partition. Workers get no message of that partition from there
    /// on, until it can be read again.
    pub(super) unreadable: SortedMap<PartitionId, Message>,
    /// The estimated memory of the open messages, cached records and members. `None` once the queue has stopped.
    memory: Option<PoolShare>,
    holding: QuotaHolding,
}

#[derive(Debug)]
pub(super) struct SubmittedWrite {
    pub(super) batches: Vec<PendingBatch>,
    pub(super) erases: bool,
}

impl QueueHost {
    pub(super) fn new(
        name: GroupName,
        mut queue: Queue,
        tenant: Tenant,
        services: Arc<QueueService>,
        log: Arc<Log>,
    ) -> Self {
        // Spread bursts over the members of a shared MQTT subscription, because those members cannot choose how many
        // messages they take.
        if key_filter(name.as_str()).is_some() {
            queue.spread_bursts();
        }

        let mut holding = QuotaHolding::new(tenant, Quota::Queues);
        holding.set(1, 0);
        let state = HostState {
            holding,
            queue,
            members: Members::default(),
            holders: HolderDeadlines::default(),
            replies: SortedMap::new(),
            last_token: 0,
            write: None,
            armed: None,
            reader: ReaderState::new(services.node.now()),
            cache: RecordCache::default(),
            marks: SortedMap::new(),
            first_passed_link: None,
            shared_totals: Totals::default(),
            unshared: None,
            copy_error: None,
            unreadable: SortedMap::new(),
            memory: Some(services.node.budget.queues.share()),
        };

        services.usage.queues.fetch_add(1, Ordering::Relaxed);
        Self {
            name,
            services,
            log,
            state: Mutex::new(state),
            signals: QueueSignals::default(),
            failed_lock: tokio::sync::Mutex::default(),
            group_lock: tokio::sync::Mutex::default(),
        }
    }

    /// Returns true once the coordinator has stopped, or the queue was deleted.
    pub(super) fn is_stopped(&self) -> bool {
        self.signals.stopped.initialized()
    }

    pub(super) fn stop(&self) {
        let mut state = self.state.lock();
        let _ = self.signals.stopped.set(());
        state.replies.clear();
        state.holding.set(0, 0);
        if state.memory.take().is_some() {
            self.services.usage.queues.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Submits a request, and waits until its effect is on disk.
    pub(super) async fn call(&self, request: Request) -> Result<QueueReply, GroupError> {
        let (_, mut reply) = self.update(|state| self.submit(state, request));
        stored_reply(&mut reply).await
    }

    pub(super) fn feed(&self, input: Input) {
        self.update(|state| self.handle(state, input));
    }

    /// Runs `change` under the lock, then carries out the state machine's outputs. All inputs that `change` feeds to
    /// the machine are persisted in one write.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut HostState) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state);
        if self.is_stopped() {
            state.replies.clear();
        } else {
            self.carry_out(&mut state);
            state.account();
            self.wake_task(&mut state);
        }
        result
    }

    pub(super) fn submit(&self, state: &mut HostState, request: Request) -> (CallId, PendingReply) {
        let (sender, receiver) = oneshot::channel();
        state.holding.adopt(&current_tenant());
        state.last_token += 1;
        let token = CallId(state.last_token);
        state.replies.insert(token, sender);
        self.handle(state, Input::Request { token, request });
        (token, receiver)
    }

    pub(super) fn handle(&self, state: &mut HostState, input: Input) {
        state.queue.handle(self.log.clock.now(), input);
    }

    fn carry_out(&self, state: &mut HostState) {
        while let Some(output) = state.queue.poll() {
            match output {
                Output::Reply { token, result } => {
                    if let Some(Ok(QueueReply::Leased(grants))) = state.reply(token, result) {
                        self.handle(state, undelivered(&grants));
                    }
                }
                Output::Persist(records) => self.write(state, records.iter().map(Some), false),
                Output::Erase => self.write(state, [None].into_iter(), true),
            }
        }
    }

    fn write<'a>(
        &self,
        state: &mut HostState,
        records: impl Iterator<Item = Option<&'a queue::Record>>,
        erases: bool,
    ) {
        let node = &self.services.node;
        let tenant = state.tenant();
        let records = records.map(|it| {
            let record = with_tenant(stored::encode(&self.name, it), tenant.name());
            // Store the user of each lease only if the queue belongs to a user. A queue gets an owner as soon as any
            // user sends it a request, so in a queue without one no lease has a user.
            match it.filter(|_| tenant.name().is_some()) {
                Some(it) => with_holders(record, it.lease_users(), &node.catalog()),
                None => record,
            }
        });
        let batches = self.log.append(node.clock.wall(), records);
        state.write = Some(SubmittedWrite { batches, erases });
        self.signals.write_submitted.notify_one();
    }

    fn wake_task(&self, state: &mut HostState) {
        if let Some(deadline) = state.queue.deadline()
            && state.armed.is_none_or(|armed| deadline < armed)
        {
            state.armed = Some(deadline);
            self.signals.deadline_moved.notify_one();
        }
        if state.queue.counts().failed > 0 && state.queue.settings().failed_topic.is_some() {
            self.signals.message_failed.notify_one();
        }
        if state.queue.due_ranges().next().is_some() {
            self.signals.range_due.notify_one();
        }
        self.wake_reader(state);
    }
}

impl Drop for QueueHost {
    fn drop(&mut self) {
        self.stop();
    }
}

impl HostState {
    /// Returns the number of further messages that the queue may open, within its own limit and the node's budget.
    pub(super) fn room(&self) -> usize {
        let free = self.free_bytes() / OPEN_MESSAGE_BYTES;
        let guaranteed = OPEN_MESSAGES_MIN.saturating_sub(self.queue.open_count());
        self.queue.room().min(free.max(guaranteed))
    }

    pub(super) const fn tenant(&self) -> &Tenant {
        self.holding.tenant()
    }

    pub(super) fn free_bytes(&self) -> usize {
        self.memory.as_ref().map_or(0, PoolShare::room)
    }

    fn account(&mut self) {
        let open = self.queue.open_count() * OPEN_MESSAGE_BYTES + self.queue.status_bytes();
        if let Some(memory) = &mut self.memory {
            memory.set(open + self.cache.bytes() + self.members.bytes());
        }
    }

    /// Sends a reply to the request `token`. If that request was cancelled, returns the reply instead.
    pub(super) fn reply(&mut self, token: CallId, reply: Reply) -> Option<Reply> {
        match self.replies.remove(&token) {
            Some(sender) => sender.send(reply).err(),
            None => Some(reply),
        }
    }
}

/// Waits for a reply that the queue sends once its state is on disk, which takes at most two writes. Fails with
/// `NotStored` after [`WRITE_TIMEOUT`].
pub(super) async fn stored_reply(reply: &mut PendingReply) -> Result<QueueReply, GroupError> {
    let received = timeout(WRITE_TIMEOUT, reply).await;
    converted(received.map_err(|_| QueueError::NotStored)?)
}

pub(super) fn converted(
    received: Result<Reply, oneshot::error::RecvError>,
) -> Result<QueueReply, GroupError> {
    received
        .map_err(|_| stopping())?
        .map_err(|error| match error {
            queue::Error::Setting(why) => why.into(),
            queue::Error::WrongTopic => QueueError::WrongTopic.into(),
            queue::Error::InUse => QueueError::InUse.into(),
            queue::Error::TooManyChosen => QueueError::TooManyChosen.into(),
            queue::Error::Deleted => stopping(),
            queue::Error::NotPersisted => QueueError::NotStored.into(),
        })
}

pub(super) fn undelivered(grants: &[GrantedLease]) -> Input {
    Input::Undelivered(grants.iter().map(|it| it.lease).collect())
}
