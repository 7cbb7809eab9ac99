//! One partition: gives batches their offsets, hands them to the store, and tells who waits.
//!
//! A partition has copies on other nodes, or is one: `replica` says what of it is committed, and only that
//! is acknowledged and shown to readers.
//!
//! Two locks. `log` decides offsets and is held across [`Store::append`], so that the order of
//! offsets is the order in the store. `outcome` is what the store's thread takes when a batch is
//! durable or lost; nothing is called under it. So the store may take a batch while it refuses
//! others, and neither waits for the other. A failure is noted in `outcome` and applied by the next
//! one that takes `log`.

mod begun;
mod copying;
mod fate;
mod left_out;
mod origin;

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use catalog::PartitionState;
use model::{Instant, LeaderEpoch, NodeId, Offset, PartitionId};
use parking_lot::Mutex;
use replica::Replica;
use seglog::{AppendError, Bounds, Store};
use tokio::sync::{Notify, oneshot};
use wire::Batch;

pub(crate) use self::fate::{Appended, Place};
pub(crate) use self::left_out::LeftOut;

use self::begun::Begun;
use self::fate::Outcome;
use crate::ages::Marks;
use crate::api::Acks;
use crate::counts::Counts;
use crate::error::PublishError;
use crate::fresh::Fresh;
use crate::gossip::Grown;
use crate::producers::{ProducerTable, Remembered, Verdict};
use crate::signing::Signer;
use crate::unfinished::Unfinished;
use crate::waiters::Waiters;

/// The state of one partition.
#[derive(Debug)]
pub(crate) struct Partition {
    pub(crate) id: PartitionId,
    /// Whether `hark.db` knows that idempotent producers write here.
    pub(crate) has_producers: AtomicBool,
    /// Bytes taken since the producers were last saved.
    pub(crate) unsaved_bytes: AtomicU64,
    pub(crate) fresh: Fresh,
    pub(crate) unfinished: Unfinished,
    /// How old its records are.
    pub(crate) marks: Mutex<Marks>,
    me: NodeId,
    log: Mutex<Log>,
    outcome: Mutex<Outcome>,
    /// The reign under which batches are taken.
    leader_epoch: AtomicU32,
    /// Whether this node leads it, and may serve it.
    serves: AtomicBool,
    /// Whether another node is about to lead it: until then it takes nothing.
    resigns: AtomicBool,
    /// Whether other nodes keep copies.
    is_copied: AtomicBool,
    /// Whether one copy is too few for the topic.
    must_be_copied: AtomicBool,
    /// Whether it is an origin log.
    is_gossiped: bool,
    /// Told when there is more of it, if this node is the origin.
    grown: Option<Arc<Grown>>,
    /// Whether it takes nothing more, because its topic goes on as another one.
    closed: Arc<AtomicBool>,
    pub(crate) left_out: LeftOut,
    /// Signs what this node writes, if the topic is signed.
    pub(crate) signer: OnceLock<Arc<Signer>>,
    /// Rung when there is more for those who copy from this node.
    copying: Arc<Notify>,
    start: AtomicU64,
    /// Bytes on disk: as the store said last, and what was appended since.
    bytes: AtomicU64,
    /// One past the last committed record; written under `outcome` only.
    end: AtomicU64,
    /// One past the last record on this disk.
    synced_end: AtomicU64,
    waiters: Arc<Waiters>,
    counts: Arc<Counts>,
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

/// What a partition has from its node.
#[derive(Debug)]
pub(crate) struct Equipment {
    pub(crate) me: NodeId,
    pub(crate) fresh: Fresh,
    pub(crate) unfinished: Unfinished,
    pub(crate) waiters: Arc<Waiters>,
    pub(crate) counts: Arc<Counts>,
    /// Rung when there is more for those who copy from this node.
    pub(crate) copying: Arc<Notify>,
    /// Whether it is an origin log.
    pub(crate) is_gossiped: bool,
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

/// The fate of a batch to come, or why the store does not take it.
type Appending = Result<oneshot::Receiver<Appended>, AppendError>;

impl Partition {
    /// A partition as it was found. It takes nothing before it is known who [leads](Self::agree).
    pub(crate) fn new(id: PartitionId, held: Held, equipment: Equipment) -> Self {
        let Equipment {
            me,
            fresh,
            unfinished,
            waiters,
            counts,
            copying,
            is_gossiped,
            grown,
            closed,
            follows_others,
        } = equipment;
        let mut replica = Replica::new(me, held.bounds.end);
        // Only what was committed is ever deleted.
        replica.heard_committed(held.bounds.start);
        Self {
            id,
            has_producers: AtomicBool::new(held.producers.is_some()),
            unsaved_bytes: AtomicU64::new(0),
            fresh,
            unfinished,
            marks: Mutex::new(held.marks),
            log: Mutex::new(Log {
                leads: false,
                last_epoch: None,
                next: held.bounds.end,
                epoch_start: None,
                producers: held.producers.unwrap_or_default(),
                begun: follows_others.then(Begun::default),
                attempt: 0,
            }),
            outcome: Mutex::new(Outcome::new(replica)),
            me,
            leader_epoch: AtomicU32::new(0),
            serves: AtomicBool::new(false),
            resigns: AtomicBool::new(false),
            is_copied: AtomicBool::new(false),
            must_be_copied: AtomicBool::new(false),
            is_gossiped,
            grown,
            closed,
            left_out: held.left_out,
            signer: OnceLock::new(),
            copying,
            start: AtomicU64::new(held.bounds.start.get()),
            bytes: AtomicU64::new(held.bytes),
            end: AtomicU64::new(held.bounds.start.get()),
            synced_end: AtomicU64::new(held.bounds.end.get()),
            waiters,
            counts,
        }
    }

    /// The first offset kept, as far as it has been heard: it only moves forward.
    pub(crate) fn start(&self) -> Offset {
        Offset::new(self.start.load(Ordering::SeqCst)).unwrap_or_default()
    }

    /// One past the last committed record: readers see what is before.
    pub(crate) fn end(&self) -> Offset {
        Offset::new(self.end.load(Ordering::SeqCst)).unwrap_or_default()
    }

    /// One past the last record on this disk.
    pub(crate) fn synced_end(&self) -> Offset {
        Offset::new(self.synced_end.load(Ordering::SeqCst)).unwrap_or_default()
    }

    /// Whether this node leads it and has found that all it began with is committed.
    pub(crate) fn serves(&self) -> bool {
        self.serves.load(Ordering::Acquire)
    }

    /// Whether this node is one of these.
    pub(crate) fn is_one_of(&self, nodes: &[NodeId]) -> bool {
        nodes.contains(&self.me)
    }

    /// Whether it is an origin log.
    pub(crate) const fn is_gossiped(&self) -> bool {
        self.is_gossiped
    }

    /// Whether other nodes keep copies, or must before anything is committed.
    pub(crate) fn is_copied(&self) -> bool {
        self.is_gossiped
            || self.is_copied.load(Ordering::Relaxed)
            || self.must_be_copied.load(Ordering::Relaxed)
    }

    /// Bytes on disk, nearly: what sealing adds counts from the next time that records go.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// The reign under which batches are taken.
    pub(crate) fn leader_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.leader_epoch.load(Ordering::Acquire))
    }

    /// How many copies must be in sync, if the topic says so.
    pub(crate) fn require(&self, in_sync_min: Option<u16>) {
        let must_be_copied = in_sync_min.is_some_and(|min| min > 1);
        self.must_be_copied.store(must_be_copied, Ordering::Relaxed);
        let mut outcome = self.outcome.lock();
        outcome.replica.require(in_sync_min.map(usize::from));
        let due = self.commit(&mut outcome);
        drop(outcome);
        due.tell();
    }

    /// Takes note of who leads and who keeps copies. What this node took as the leader before, and what is not
    /// committed, has an unknown fate once another node leads.
    pub(crate) fn agree(&self, agreed: &PartitionState, now: Instant) {
        let mut log = self.log.lock();
        self.apply_losses(&mut log);
        let led = std::mem::replace(&mut log.leads, agreed.leader == Some(self.me));
        if log.leads && !led {
            // Chosen without all that is committed, it lacks batches that the leader has told of.
            let end = log.next;
            log.producers.roll_back(end);
        }
        if !log.leads {
            self.fresh.clear();
            self.resigns.store(false, Ordering::Release);
        }
        self.leader_epoch
            .store(agreed.leader_epoch.0, Ordering::Release);
        self.is_copied
            .store(agreed.replicas.len() > 1, Ordering::Relaxed);
        let mut outcome = self.outcome.lock();
        outcome.replica.agree(agreed, log.next, now);
        let due = self.commit(&mut outcome);
        let given_up = (!log.leads).then(|| Self::give_up(&mut outcome, fate::MOVED));
        drop(outcome);
        drop(log);
        due.tell();
        if let Some(given_up) = given_up {
            given_up.tell();
        }
        self.waiters.notify(self.id.index);
    }

    /// Takes nothing more, so that another node can lead with all that was taken.
    pub(crate) fn resign(&self) {
        let (_log, _outcome) = (self.log.lock(), self.outcome.lock());
        self.resigns.store(true, Ordering::Release);
        self.serves.store(false, Ordering::Release);
    }

    /// Nobody else leads: goes on.
    pub(crate) fn resume(&self) {
        self.resigns.store(false, Ordering::Release);
        let due = self.commit(&mut self.outcome.lock());
        due.tell();
        self.waiters.notify(self.id.index);
    }

    /// Whether all that was taken is committed.
    pub(crate) fn is_drained(&self) -> bool {
        let log = self.log.lock();
        log.next == self.end()
    }

    /// Takes note of where the partition begins now. True if that is news.
    pub(crate) fn moved_start(&self, start: Offset) -> bool {
        self.start.fetch_max(start.get(), Ordering::SeqCst) < start.get()
    }

    /// Takes note of where the partition begins and of how large it is. May wait for the disk.
    pub(crate) fn shrunk(&self, store: &dyn Store, start: Offset) {
        if self.moved_start(start) {
            self.measure(store);
        }
    }

    /// Takes note of how large it is. May wait for the disk.
    pub(crate) fn measure(&self, store: &dyn Store) {
        if let Ok(bytes) = store.size(self.id) {
            self.bytes.store(bytes, Ordering::Relaxed);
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
            if !log.leads || self.resigns.load(Ordering::Acquire) {
                return Err(deposed());
            }
            let attempt = log.attempt;
            let judged = judge(&log, &batch, self.is_gossiped);
            // What it has taken before it still knows.
            if self.closed.load(Ordering::SeqCst) && !matches!(judged, Ok(Some(_))) {
                return Err(PublishError::Succeeded);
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
                result => return result.map_err(PublishError::from),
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
        self.unsaved_bytes.store(0, Ordering::Relaxed);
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
        let room = log.next.checked_add(u64::from(batch.header().record_count));
        let Some(next) = room else {
            return Err(AppendError::Stopped(
                "the partition is out of offsets".to_owned(),
            ));
        };
        let batch = match self.signer.get() {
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

/// Why a node does not take a batch for a partition that it led until now.
const DEPOSED: &str = "it no longer leads the partition";

pub(crate) fn deposed() -> PublishError {
    PublishError::LeaderUnavailable(DEPOSED.to_owned())
}

/// Whether a batch was not taken because another node leads by now, or is about to.
pub(crate) fn is_deposed(error: &PublishError) -> bool {
    matches!(error, PublishError::LeaderUnavailable(why) if why == DEPOSED)
}

/// What the producers' rules say of a batch: the original, if it was taken before.
/// Of a producer that was at another node meanwhile some are missing in an origin log.
fn judge(log: &Log, batch: &Batch, is_gossiped: bool) -> Result<Option<Remembered>, PublishError> {
    let header = batch.header();
    let Some(producer) = header.producer else {
        return Ok(None);
    };
    match log.producers.check(producer, header.record_count) {
        Verdict::Append => Ok(None),
        Verdict::Duplicate(original) => Ok(Some(original)),
        Verdict::Fenced => Err(PublishError::Fenced),
        Verdict::OutOfOrder { expected, given } if is_gossiped && given.is_after(expected) => {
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

impl From<AppendError> for PublishError {
    fn from(error: AppendError) -> Self {
        match error {
            AppendError::Full => Self::Full,
            AppendError::TooLarge { bytes, bytes_max } => Self::TooLarge {
                size: bytes,
                max: bytes_max,
            },
            AppendError::Stopped(why) => Self::Stopped(why),
            // Named by the caller, who knows the topic's name.
            AppendError::NoPartition => Self::Topic(crate::TopicError::Unknown(String::new())),
            AppendError::OutOfOrder { expected, given } => Self::Stopped(format!(
                "a batch at {given} met a partition that ends at {expected}"
            )),
        }
    }
}
