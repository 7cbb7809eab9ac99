//! One replica: gives batches their offsets, hands them to the store, and tells who waits.
//!
//! A partition has copies on other nodes, or is one: `replica` says what of it is committed, and only that
//! is acknowledged and shown to readers.
//!
//! Two locks. `log` decides offsets and is held across [`Appender::append`], so that the order of
//! offsets is the order in the store. `outcomes` is what the store's thread takes when a batch is
//! durable or lost; nothing is called under it. So the store may take a batch while it refuses
//! others, and neither waits for the other. A failure is noted in `outcomes` and applied by the next
//! one that takes `log`.

mod begun;
mod copying;
pub(crate) mod fresh;
mod left_out;
pub(crate) mod origin;
mod outcome;
pub(crate) mod producers;
pub(crate) mod signer;
pub(crate) mod unfinished;

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use catalog::PartitionState;
use model::{Instant, LeaderEpoch, Mode, NodeId, Offset, PartitionId};
use parking_lot::Mutex;
use seglog::{AppendError, Bounds, Store};
use tokio::sync::{Notify, oneshot};
use wire::Batch;

use self::begun::Begun;
use self::fresh::Fresh;
pub(crate) use self::left_out::LeftOut;
use self::origin::{Grown, Origin};
pub(crate) use self::outcome::Appended;
use self::outcome::Outcomes;
use self::producers::{ProducerTable, Remembered, Verdict};
use self::unfinished::Unfinished;
use crate::ages::Marks;
use crate::api::Acks;
use crate::error::{Outage, PublishError, StoreFailure, TopicError, TopicRef};
use crate::node::counts::Counts;
use crate::waiters::Waiters;

/// This node's copy of a partition.
#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) id: PartitionId,
    pub(crate) cache: Cache,
    /// How old its records are.
    pub(crate) marks: Mutex<Marks>,
    context: Context,
    log: Mutex<Log>,
    outcomes: Mutex<Outcomes>,
    role: Role,
    extent: Watermarks,
    pub(crate) snapshot: Snapshot,
    pub(crate) origin: Origin,
}

/// What readers find without the store.
#[derive(Debug)]
pub(crate) struct Cache {
    pub(crate) fresh: Fresh,
    pub(crate) unfinished: Unfinished,
}

/// What `hark.db` knows of the producers that write here.
#[derive(Debug)]
pub(crate) struct Snapshot {
    /// Whether `hark.db` knows that idempotent producers write here.
    pub(crate) has_producers: AtomicBool,
    /// Bytes taken since the producers were last saved.
    pub(crate) unsaved_bytes: AtomicU64,
}

/// How far the log reaches. Read without a lock.
#[derive(Debug)]
struct Watermarks {
    start: AtomicU64,
    /// Bytes on disk: as the store said last, and what was appended since.
    bytes: AtomicU64,
    /// One past the last committed record; written under `outcomes` only.
    end: AtomicU64,
    /// One past the last record on this disk.
    synced_end: AtomicU64,
}

/// What the catalog makes of this replica.
#[derive(Debug, Default)]
struct Role {
    /// The leader epoch under which batches are taken.
    leader_epoch: AtomicU32,
    /// Whether this node leads it, and may serve it.
    serves: AtomicBool,
    /// Whether another node is about to lead it: until then it takes nothing.
    resigns: AtomicBool,
    /// Whether other nodes keep copies.
    is_copied: AtomicBool,
    /// Whether one copy is too few for the topic.
    must_be_copied: AtomicBool,
}

/// What a partition holds when the broker opens it.
#[derive(Debug)]
pub(crate) struct Held {
    pub(crate) bounds: Bounds,
    /// Bytes on disk.
    pub(crate) bytes: u64,
    /// What idempotent producers wrote, if any ever did.
    pub(crate) producers: Option<ProducerTable>,
    pub(crate) left_out: LeftOut,
    /// How old its records are.
    pub(crate) marks: Marks,
}

/// What a replica shares with its node and topic.
#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) me: NodeId,
    pub(crate) waiters: Arc<Waiters>,
    pub(crate) counts: Arc<Counts>,
    /// Notified when there is more for those who copy from this node.
    pub(crate) copying: Arc<Notify>,
    pub(crate) mode: Mode,
    /// Told when there is more of it, if this node is the origin.
    pub(crate) grown: Option<Arc<Grown>>,
    /// Whether it takes nothing more, because its topic goes on as another one.
    pub(crate) closed: Arc<AtomicBool>,
    /// Whether publishers wrote to another topic of this name before.
    pub(crate) follows_others: bool,
}

/// Where the next batch goes.
#[derive(Debug)]
struct Log {
    /// Whether this node leads: else only the leader's batches are taken.
    leads: bool,
    /// The epoch of the last record, once it was looked up.
    last_epoch: Option<LeaderEpoch>,
    next: Offset,
    /// The first offset of the last epoch that began here, and where the log ended before it.
    epoch_start: Option<(Offset, Offset)>,
    producers: ProducerTable,
    /// Where producers began here that may have written to the topic before this one.
    begun: Option<Begun>,
    /// Grows whenever batches were taken back, so that a late failure of an earlier attempt is told
    /// from a failure of this one.
    attempt: u64,
}

/// The outcome of a batch to come, or why the store does not take it.
type Appending = Result<oneshot::Receiver<Appended>, AppendError>;

impl Replica {
    /// A partition as it was found. It takes nothing before it is known who [leads](Self::agree).
    pub(crate) fn new(id: PartitionId, held: Held, cache: Cache, context: Context) -> Self {
        let mut replica = replica::Replica::new(context.me, held.bounds.end);
        // Only what was committed is ever deleted.
        replica.heard_committed(held.bounds.start);
        Self {
            id,
            snapshot: Snapshot {
                has_producers: AtomicBool::new(held.producers.is_some()),
                unsaved_bytes: AtomicU64::new(0),
            },
            cache,
            marks: Mutex::new(held.marks),
            log: Mutex::new(Log {
                leads: false,
                last_epoch: None,
                next: held.bounds.end,
                epoch_start: None,
                producers: held.producers.unwrap_or_default(),
                begun: context.follows_others.then(Begun::default),
                attempt: 0,
            }),
            outcomes: Mutex::new(Outcomes::new(replica)),
            role: Role::default(),
            origin: Origin {
                left_out: held.left_out,
                signer: OnceLock::new(),
            },
            extent: Watermarks {
                start: AtomicU64::new(held.bounds.start.get()),
                bytes: AtomicU64::new(held.bytes),
                end: AtomicU64::new(held.bounds.start.get()),
                synced_end: AtomicU64::new(held.bounds.end.get()),
            },
            context,
        }
    }

    /// The first offset kept, as far as it has been heard: it only moves forward.
    pub(crate) fn start(&self) -> Offset {
        Offset::new(self.extent.start.load(Ordering::SeqCst)).unwrap_or_default()
    }

    /// One past the last committed record: readers see what is before.
    pub(crate) fn end(&self) -> Offset {
        Offset::new(self.extent.end.load(Ordering::SeqCst)).unwrap_or_default()
    }

    /// One past the last record on this disk.
    pub(crate) fn synced_end(&self) -> Offset {
        Offset::new(self.extent.synced_end.load(Ordering::SeqCst)).unwrap_or_default()
    }

    /// Whether this node leads it and has found that all it began with is committed.
    pub(crate) fn serves(&self) -> bool {
        self.role.serves.load(Ordering::Acquire)
    }

    /// Whether this node is one of these.
    pub(crate) fn is_one_of(&self, nodes: &[NodeId]) -> bool {
        nodes.contains(&self.context.me)
    }

    /// Whether it is an origin log.
    pub(crate) const fn is_origin_log(&self) -> bool {
        matches!(self.context.mode, Mode::Gossip)
    }

    /// Whether other nodes keep copies, or must before anything is committed.
    pub(crate) fn is_copied(&self) -> bool {
        self.is_origin_log()
            || self.role.is_copied.load(Ordering::Relaxed)
            || self.role.must_be_copied.load(Ordering::Relaxed)
    }

    /// Bytes on disk, nearly: what sealing adds counts from the next time that records go.
    pub(crate) fn bytes(&self) -> u64 {
        self.extent.bytes.load(Ordering::Relaxed)
    }

    /// The leader epoch under which batches are taken.
    pub(crate) fn leader_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.role.leader_epoch.load(Ordering::Acquire))
    }

    /// How many copies must be in sync, if the topic says so.
    pub(crate) fn require(&self, in_sync_min: Option<u16>) {
        let must_be_copied = in_sync_min.is_some_and(|min| min > 1);
        self.role
            .must_be_copied
            .store(must_be_copied, Ordering::Relaxed);
        let mut outcomes = self.outcomes.lock();
        outcomes.replica.require(in_sync_min.map(usize::from));
        let due = self.commit(&mut outcomes);
        drop(outcomes);
        due.tell();
    }

    /// Records who leads and who keeps copies. What this node took as the leader before, and what is not
    /// committed, has an unknown outcome once another node leads.
    pub(crate) fn agree(&self, agreed: &PartitionState, now: Instant) {
        let mut log = self.log.lock();
        self.apply_losses(&mut log);
        let led = std::mem::replace(&mut log.leads, agreed.leader == Some(self.context.me));
        if log.leads && !led {
            // Chosen without all that is committed, it lacks batches that the leader has told of.
            let end = log.next;
            log.producers.roll_back(end);
        }
        if !log.leads {
            self.cache.fresh.clear();
            self.role.resigns.store(false, Ordering::Release);
        }
        self.role
            .leader_epoch
            .store(agreed.leader_epoch.0, Ordering::Release);
        self.role
            .is_copied
            .store(agreed.replicas.len() > 1, Ordering::Relaxed);
        let mut outcomes = self.outcomes.lock();
        outcomes.replica.agree(agreed, log.next, now);
        let due = self.commit(&mut outcomes);
        let given_up = (!log.leads).then(|| Self::give_up(&mut outcomes, outcome::MOVED));
        drop(outcomes);
        drop(log);
        due.tell();
        if let Some(given_up) = given_up {
            given_up.tell();
        }
        self.context.waiters.notify(self.id.index);
    }

    /// Takes nothing more, so that another node can lead with all that was taken.
    pub(crate) fn resign(&self) {
        let (_log, _outcome) = (self.log.lock(), self.outcomes.lock());
        self.role.resigns.store(true, Ordering::Release);
        self.role.serves.store(false, Ordering::Release);
    }

    /// Nobody else leads: goes on.
    pub(crate) fn resume(&self) {
        self.role.resigns.store(false, Ordering::Release);
        let due = self.commit(&mut self.outcomes.lock());
        due.tell();
        self.context.waiters.notify(self.id.index);
    }

    /// Whether all that was taken is committed.
    pub(crate) fn is_drained(&self) -> bool {
        let log = self.log.lock();
        log.next == self.end()
    }

    /// Records where the partition begins now. True if that is news.
    pub(crate) fn moved_start(&self, start: Offset) -> bool {
        self.extent.start.fetch_max(start.get(), Ordering::SeqCst) < start.get()
    }

    /// Records where the partition begins and of how large it is. May wait for the disk.
    pub(crate) fn shrunk(&self, store: &dyn Store, start: Offset) {
        if self.moved_start(start) {
            self.measure(store);
        }
    }

    /// Records how large it is. May wait for the disk.
    pub(crate) fn measure(&self, store: &dyn Store) {
        if let Ok(bytes) = store.size(self.id) {
            self.extent.bytes.store(bytes, Ordering::Relaxed);
        }
    }

    /// Takes a batch. The receiver hears once it is as durable as `acks` says, or lost; dropping it changes
    /// nothing.
    /// `budget` is dropped then.
    pub(crate) fn append(
        self: &Arc<Self>,
        store: &dyn Store,
        mut batch: Batch,
        acks: Acks,
        budget: impl Send + Sync + 'static,
    ) -> Result<oneshot::Receiver<Appended>, PublishError> {
        let budget = Arc::new(budget);
        let mut log = self.log.lock();
        loop {
            self.apply_losses(&mut log);
            // Looked at where the epoch is written, so that nobody writes under the epoch of a successor.
            if !log.leads || self.role.resigns.load(Ordering::Acquire) {
                return Err(deposed());
            }
            let attempt = log.attempt;
            let judged = judge(&log, &batch, self.is_origin_log());
            // What it has taken before it still knows.
            if self.context.closed.load(Ordering::SeqCst) && !matches!(judged, Ok(Some(_))) {
                return Err(PublishError::Superseded);
            }
            if let Some(original) = judged? {
                match self.follow(&log, original) {
                    Some(answer) => return Ok(answer),
                    // Its loss was noted a moment ago: judge again.
                    None => continue,
                }
            }
            // Placed while nobody else holds its bytes, so that they are not copied.
            batch = batch.placed_at(log.next, self.leader_epoch());
            match self.store(&mut log, store, (batch.clone(), acks), Arc::clone(&budget)) {
                Err(AppendError::OutOfOrder { .. }) if self.apply_losses(&mut log) > attempt => {}
                result => return result.map_err(|it| PublishError::from_append(it, self.id)),
            }
        }
    }

    /// What is committed of the producers, for nothing else is sure to stay: the encoded table, and where the
    /// log ends with it. `None` while that is not known.
    pub(crate) fn saved_producers(&self) -> Option<(Vec<u8>, Offset)> {
        let mut log = self.log.lock();
        self.apply_losses(&mut log);
        let end = self.end();
        if end == self.start() && end < self.synced_end() {
            return None;
        }
        self.snapshot.unsaved_bytes.store(0, Ordering::Relaxed);
        Some((log.producers.encode(end), end))
    }

    /// Hands over a batch that has its place.
    fn store(
        self: &Arc<Self>,
        log: &mut Log,
        store: &dyn Store,
        (batch, acks): (Batch, Acks),
        budget: impl Send + 'static,
    ) -> Appending {
        let next = log.next.checked_add(u64::from(batch.header().record_count));
        let Some(next) = next else {
            return Err(AppendError::Stopped(
                "the partition is out of offsets".to_owned(),
            ));
        };
        let batch = match self.origin.signer.get() {
            Some(signer) => signer.sign(self.id, batch),
            None => batch,
        };
        let (answer, receiver) = oneshot::channel();
        let header = batch.header();
        let (this, kept, attempt) = (Arc::clone(self), batch.clone(), log.attempt);
        let done = Box::new(move |result| {
            this.finish(attempt, (kept, acks), result, answer);
            drop(budget);
        });
        store.append(self.id, batch, done)?;
        log.next = next;
        log.last_epoch = Some(header.leader_epoch);
        if let Some(begun) = &mut log.begun {
            begun.note(&header);
        }
        log.producers.record(&header, self.end());
        Ok(receiver)
    }
}

pub(crate) fn bytes_of(batches: &[Batch]) -> usize {
    batches.iter().map(|batch| batch.bytes().len()).sum()
}

pub(crate) const fn deposed() -> PublishError {
    PublishError::LeaderUnavailable(Outage::Deposed)
}

/// Whether a batch was not taken because another node leads by now, or is about to.
pub(crate) const fn is_deposed(error: &PublishError) -> bool {
    matches!(error, PublishError::LeaderUnavailable(Outage::Deposed))
}

/// What the producers' rules say of a batch: the original, if it was taken before.
/// Of a producer that was at another node meanwhile some are missing in an origin log.
fn judge(
    log: &Log,
    batch: &Batch,
    is_origin_log: bool,
) -> Result<Option<Remembered>, PublishError> {
    let header = batch.header();
    let Some(producer) = header.producer else {
        return Ok(None);
    };
    match log.producers.check(producer, header.record_count) {
        Verdict::Append => Ok(None),
        Verdict::Duplicate(original) => Ok(Some(original)),
        Verdict::Fenced => Err(PublishError::Fenced),
        Verdict::OutOfOrder { expected, given } if is_origin_log && given.is_after(expected) => {
            Ok(None)
        }
        // It was on its way to a node that has died since, and others have overtaken it.
        Verdict::OutOfOrder { .. }
            if log.begun.as_ref().is_some_and(|it| it.is_before(producer)) =>
        {
            Ok(None)
        }
        Verdict::OutOfOrder { expected, given } => {
            let (expected, given) = (expected.to_wire(), given.to_wire());
            Err(PublishError::OutOfOrder { expected, given })
        }
    }
}

impl PublishError {
    fn from_append(error: AppendError, partition: PartitionId) -> Self {
        match error {
            AppendError::Full => Self::Full,
            AppendError::TooLarge { bytes, bytes_max } => Self::TooLarge {
                size: bytes,
                max: bytes_max,
            },
            AppendError::Stopped(why) => Self::store_failed(why),
            AppendError::NoPartition => {
                Self::Topic(TopicError::Unknown(TopicRef::Id(partition.topic)))
            }
            AppendError::OutOfOrder { expected, given } => {
                Self::Stopped(StoreFailure::Misplaced { given, expected })
            }
        }
    }
}
