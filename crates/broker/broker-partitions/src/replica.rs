//! The local replica of a partition: assigns offsets, passes batches to the store, and notifies waiting clients.
//!
//! The `replica` crate's state machine computes the high watermark. Only records below it are visible to readers, and
//! acknowledged with `acks=all`.
//!
//! There are two locks. `log` assigns offsets and is held across [`Appender::append`], so that offset order is store
//! order. The store's thread takes only `outcomes` when a batch is durable or lost, and no callback runs under that
//! lock. So a completion never waits for a call to the store. A failed write is recorded in `outcomes`, and the next
//! holder of `log` rolls it back.

mod append;
mod arrivals;
mod idempotence;
pub mod idle;
pub mod ids;
pub mod jumps;
pub mod origin;
mod outcome;
pub mod partial;
pub mod producers;
mod replication;
pub mod signer;
pub mod skipped;
pub mod tail;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
pub mod transactions;
pub mod unsynced;

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use broker_api::error::{Outage, PublishError};
use catalog::PartitionState;
use model::{Instant, LeaderEpoch, Mode, NodeId, Offset, PartitionId, Timestamp};
use parking_lot::Mutex;
use seglog::{Bounds, Store};
use tokio::sync::Notify;
use wire::Batch;

use self::arrivals::ArrivalTimes;
pub use self::arrivals::HistoricalEnd;
use self::idle::UnsettledPartitions;
use self::ids::MessageIdTable;
use self::jumps::RollbackTime;
use self::origin::{AppendedLogs, OriginLogState};
pub use self::outcome::AppendOutcome;
use self::outcome::AppendOutcomes;
use self::partial::PartialBatchCache;
use self::producers::{ProducerTable, Producers};
pub use self::skipped::SkippedOffsets;
use self::tail::TailCache;
use self::transactions::Transactions;
use self::unsynced::EpochBumpQueue;
use crate::ages::AgeMarks;
use crate::node::counts::{NodeCounters, TopicCounts};
use crate::node::headroom::DiskHeadroom;
use crate::waiters::Waiters;

#[derive(Debug)]
pub struct Replica {
    pub id: PartitionId,
    pub cache: ReplicaCaches,
    pub marks: Mutex<AgeMarks>,
    context: ReplicaContext,
    log: Mutex<Log>,
    outcomes: Mutex<AppendOutcomes>,
    role: Role,
    extent: Watermarks,
    pub snapshot: SnapshotState,
    pub origin: OriginLogState,
    transactions: OnceLock<Box<Transactions>>,
}

/// The caches that let readers bypass the store.
#[derive(Debug)]
pub struct ReplicaCaches {
    pub tail: TailCache,
    pub partial: PartialBatchCache,
}

#[derive(Debug)]
pub struct SnapshotState {
    /// True once `hark.db` records that idempotent producers write to this partition.
    pub has_producers: AtomicBool,
    /// The bytes appended since the last snapshot.
    pub unsaved_bytes: AtomicU64,
    /// The offset from which a restart rebuilds the message ids; `None` if the partition never had any.
    pub id_window_start: Mutex<Option<Offset>>,
}

/// The log's bounds and size, readable without a lock.
#[derive(Debug)]
struct Watermarks {
    start: AtomicU64,
    /// The size on disk: the store's last measurement plus later appends.
    bytes: AtomicU64,
    /// The high watermark. Written only under `outcomes`.
    end: AtomicU64,
    /// One past the last record that is durable on this node.
    synced_end: AtomicU64,
    /// One past the last record that was offered to followers before it was durable; zero if there is none.
    unsynced_end: AtomicU64,
}

#[derive(Debug, Default)]
struct Role {
    leader_epoch: AtomicU32,
    /// The lowest leader epoch in which this replica may append. Earlier epochs are [spent](unsynced).
    first_usable_epoch: AtomicU32,
    serves: AtomicBool,
    /// True during a leadership transfer, which rejects appends.
    resigns: AtomicBool,
    is_replicated: AtomicBool,
    /// True if the topic's minimum ISR size is above one.
    needs_followers: AtomicBool,
}

#[derive(Debug)]
pub struct RecoveredState {
    pub bounds: Bounds,
    pub bytes: u64,
    /// `None` if no idempotent producer has ever written to the partition.
    pub producers: Option<ProducerTable>,
    pub ids: MessageIdTable,
    pub id_window_start: Option<Offset>,
    pub skipped: SkippedOffsets,
    pub marks: AgeMarks,
}

#[derive(Debug)]
pub struct ReplicaContext {
    pub me: NodeId,
    pub waiters: Arc<Waiters>,
    pub counts: Arc<NodeCounters>,
    pub topic_counts: Arc<TopicCounts>,
    pub producer_memory: Arc<memory::PoolAccount>,
    /// The disk headroom that appends must respect. `None` for the internal topics, which may use the headroom.
    pub headroom: Option<Arc<DiskHeadroom>>,
    /// The size in bytes at which the partition starts to refuse publishes.
    pub bytes_max: Arc<AtomicU64>,
    /// Notified when a batch of a replicated partition is offered to followers, and when it is on disk.
    pub written: Arc<Notify>,
    pub unsettled: Arc<UnsettledPartitions>,
    pub spent_epochs: Arc<EpochBumpQueue>,
    pub mode: Mode,
    /// Notified when the log grows. Set only for this node's own origin log.
    pub grown: Option<Arc<AppendedLogs>>,
    /// True once the topic is superseded, and accepts no new batches.
    pub closed: Arc<AtomicBool>,
    /// True if the topic is in leader mode and has a predecessor, so that a producer's earlier batches may be in
    /// another log.
    pub follows_others: bool,
    /// The time at which the cluster was last restored from backups, and the topic's creation time. Set only for user
    /// topics in leader mode.
    pub rollback: Option<Box<(Arc<RollbackTime>, Timestamp)>>,
}

/// The state that each append locks. This lock serializes the appends.
#[derive(Debug)]
struct Log {
    /// True if this replica is the leader. A follower accepts only batches replicated from the leader.
    leads: bool,
    /// The arrival times of the records. Set only on the leader of a partition in leader mode.
    arrivals: Option<Box<ArrivalTimes>>,
    last_epoch: Option<LeaderEpoch>,
    next: Offset,
    /// The offset to which this node last made the log [jump](jumps), and the log's end before that jump.
    epoch_start: Option<(Offset, Offset)>,
    producers: Producers,
    /// Boxed, so that a replica stays within its allocator size class.
    ids: Box<MessageIdTable>,
    /// The number of rollbacks of failed writes. Each write carries this number, so that the late failure of a write
    /// that is already rolled back is not mistaken for a new failure.
    attempt: u64,
}

impl Replica {
    /// Creates a replica from its recovered state. It accepts no appends until [`Self::agree`] sets its role.
    pub fn new(
        id: PartitionId,
        held: RecoveredState,
        cache: ReplicaCaches,
        context: ReplicaContext,
    ) -> Self {
        let mut replica = replica::Replica::new(context.me, held.bounds.end);
        // Only committed records are ever deleted.
        replica.advance_committed(held.bounds.start);

        Self {
            id,
            snapshot: SnapshotState {
                has_producers: AtomicBool::new(held.producers.is_some()),
                unsaved_bytes: AtomicU64::new(0),
                id_window_start: Mutex::new(held.id_window_start),
            },
            cache,
            marks: Mutex::new(held.marks),
            log: Mutex::new(Log {
                leads: false,
                arrivals: None,
                last_epoch: None,
                next: held.bounds.end,
                epoch_start: None,
                producers: Producers::new(
                    held.producers.unwrap_or_default(),
                    context.producer_memory.share(),
                ),
                ids: Box::new(held.ids),
                attempt: 0,
            }),
            outcomes: Mutex::new(AppendOutcomes::new(replica)),
            role: Role::default(),
            origin: OriginLogState {
                skipped: held.skipped,
                signer: OnceLock::new(),
                final_end: AtomicU64::new(u64::MAX),
            },
            extent: Watermarks {
                start: AtomicU64::new(held.bounds.start.get()),
                bytes: AtomicU64::new(held.bytes),
                end: AtomicU64::new(held.bounds.start.get()),
                synced_end: AtomicU64::new(held.bounds.end.get()),
                unsynced_end: AtomicU64::new(0),
            },
            transactions: OnceLock::new(),
            context,
        }
    }

    pub fn start(&self) -> Offset {
        Offset::new(self.extent.start.load(Ordering::SeqCst)).unwrap_or_default()
    }

    /// Returns the high watermark. Readers see at most the records before it; see [`Self::stable_end`].
    pub fn end(&self) -> Offset {
        Offset::new(self.extent.end.load(Ordering::SeqCst)).unwrap_or_default()
    }

    /// Returns the end offset that the log had at an earlier time. Returns `None` unless this node leads the log.
    pub fn past_end(&self, time: tokio::time::Instant) -> Option<HistoricalEnd> {
        let log = self.log.lock();
        Some(log.arrivals.as_ref()?.end_at(time, log.next))
    }

    pub fn synced_end(&self) -> Offset {
        Offset::new(self.extent.synced_end.load(Ordering::SeqCst)).unwrap_or_default()
    }

    /// Returns true if this node is the leader, has not resigned, and has committed all records that it had at its
    /// election.
    pub fn serves(&self) -> bool {
        self.role.serves.load(Ordering::Acquire)
    }

    pub(crate) fn is_one_of(&self, nodes: &[NodeId]) -> bool {
        nodes.contains(&self.context.me)
    }

    /// Returns true once the topic is superseded.
    pub fn is_closed(&self) -> bool {
        self.context.closed.load(Ordering::SeqCst)
    }

    pub const fn is_internal(&self) -> bool {
        self.context.headroom.is_none()
    }

    pub const fn is_origin_log(&self) -> bool {
        matches!(self.context.mode, Mode::Gossip)
    }

    /// Returns true if the partition has replicas on other nodes, or cannot commit records without such replicas.
    /// Always true for an origin log.
    pub fn is_replicated(&self) -> bool {
        self.is_origin_log()
            || self.role.is_replicated.load(Ordering::Relaxed)
            || self.role.needs_followers.load(Ordering::Relaxed)
    }

    /// Returns the approximate size on disk. The overhead of encryption is included only once [`Self::measure`] has
    /// run, as it does after a deletion.
    pub fn bytes(&self) -> u64 {
        self.extent.bytes.load(Ordering::Relaxed)
    }

    pub fn leader_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.role.leader_epoch.load(Ordering::Acquire))
    }

    pub fn require(&self, in_sync_min: Option<u16>) {
        let needs_followers = in_sync_min.is_some_and(|min| min > 1);
        self.role
            .needs_followers
            .store(needs_followers, Ordering::Relaxed);
        let mut outcomes = self.outcomes.lock();
        outcomes.replica.require(in_sync_min.map(usize::from));
        let due = self.commit(&mut outcomes);
        drop(outcomes);
        due.send();
    }

    /// Applies the partition's catalog state. If this node loses leadership, its uncommitted batches fail with an
    /// unknown outcome.
    pub(crate) fn agree(&self, agreed: &PartitionState, now: Instant) {
        let mut log = self.lock_log();
        let led = std::mem::replace(&mut log.leads, agreed.leader == Some(self.context.me));
        if log.leads && !led {
            log.arrivals = (!self.is_origin_log())
                .then(|| Box::new(ArrivalTimes::new(log.next, tokio::time::Instant::now())));
            // Roll the producer table back to the log's end. After an unclean election, the table from the old leader
            // may cover batches that this log lacks.
            let end = log.next;
            log.producers.roll_back(end);
        }
        if !log.leads {
            log.arrivals = None;
            self.cache.tail.clear();
        }

        // A resignation applies only to the epoch in which it was made. Clear it in any new epoch, even if this node
        // never saw the catalog states in which another node was the leader.
        if self.leader_epoch() != agreed.leader_epoch {
            self.role.resigns.store(false, Ordering::Release);
        }
        let epoch = agreed.leader_epoch.0;
        let has_others = agreed.replicas.len() > 1;
        self.role.leader_epoch.store(epoch, Ordering::Release);
        self.role.is_replicated.store(has_others, Ordering::Relaxed);

        let mut outcomes = self.outcomes.lock();
        self.wake(&mut outcomes, None);
        outcomes.replica.apply_state(agreed, log.next, now);
        if !log.leads {
            self.withdraw_unsynced(&mut outcomes);
        }
        if log.leads && has_others {
            self.context.unsettled.add(self.id);
        }

        let due = self.commit(&mut outcomes);
        let given_up = (!log.leads).then(|| Self::give_up(&mut outcomes, outcome::MOVED));
        drop(outcomes);
        drop(log);

        due.send();
        if let Some(given_up) = given_up {
            given_up.send();
        }
        self.context.waiters.notify(self.id.index);
    }

    /// Stops accepting appends, so that the next leader can catch up on all accepted batches.
    pub fn resign(&self) {
        let _log = self.log.lock();
        let _outcome = self.outcomes.lock();
        self.role.resigns.store(true, Ordering::Release);
        self.role.serves.store(false, Ordering::Release);
        self.context.waiters.changes.advance();
    }

    pub fn resume(&self) {
        self.role.resigns.store(false, Ordering::Release);
        let due = self.commit(&mut self.outcomes.lock());
        due.send();
        self.context.waiters.notify(self.id.index);
    }

    /// Waits until `condition` holds. It is checked after each change of the replica's offsets, role or writes.
    pub async fn until(&self, condition: impl FnMut() -> bool) {
        self.context.waiters.changes.until(condition).await;
    }

    /// Returns true if every accepted batch is committed.
    pub fn is_drained(&self) -> bool {
        let log = self.log.lock();
        log.next == self.end()
    }

    pub fn moved_start(&self, start: Offset) -> bool {
        let has_moved = self.extent.start.fetch_max(start.get(), Ordering::SeqCst) < start.get();
        if has_moved {
            self.wake(&mut self.outcomes.lock(), None);
        }
        has_moved
    }

    /// Updates the start offset and size after a deletion. May block.
    pub fn shrunk(&self, store: &dyn Store, start: Offset) {
        if self.moved_start(start) {
            self.forget_transactions_before(start);
            self.measure(store);
        }
    }

    pub fn measure(&self, store: &dyn Store) {
        if let Ok(bytes) = store.size(self.id) {
            self.extent.bytes.store(bytes, Ordering::Relaxed);
        }
    }
}

pub fn bytes_of(batches: &[Batch]) -> usize {
    batches.iter().map(|batch| batch.bytes().len()).sum()
}

pub const fn deposed() -> PublishError {
    PublishError::LeaderUnavailable(Outage::Deposed)
}

/// Returns true if a batch was rejected because leadership has moved or is moving.
pub const fn is_deposed(error: &PublishError) -> bool {
    matches!(error, PublishError::LeaderUnavailable(Outage::Deposed))
}
