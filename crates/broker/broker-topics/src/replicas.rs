//! Creates and opens the local replicas of a topic.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use broker_api::error::{StoreFailure, TopicError};
use broker_partitions::ages::AgeMarks;
use broker_partitions::blocking::unblock;
use broker_partitions::log_reader::{BatchVisibility, LogReader};
use broker_partitions::metadata::{MetadataDb, MetadataError, SavedProducers, TopicRow};
use broker_partitions::node::Node;
use broker_partitions::node::counts::NodeCounters;
use broker_partitions::replica::idle::UnsettledPartitions;
use broker_partitions::replica::ids::{MessageIdPool, MessageIdTable};
use broker_partitions::replica::jumps::RollbackTime;
use broker_partitions::replica::origin::AppendedLogs;
use broker_partitions::replica::partial::{PartialBatchCache, SharedPartialBatchCache};
use broker_partitions::replica::producers::ProducerTable;
use broker_partitions::replica::tail::TailCache;
use broker_partitions::replica::unsynced::EpochBumpQueue;
use broker_partitions::replica::{
    RecoveredState, Replica, ReplicaCaches, ReplicaContext, SkippedOffsets,
};
use broker_partitions::topic::Topic;
use broker_partitions::topic::duplicates::DuplicateTracker;
use broker_partitions::transaction_table::{self, TransactionTable};
use broker_partitions::waiters::Waiters;
use futures_util::future::BoxFuture;
use links::prelude::*;
use model::{LeaderEpoch, Offset, OriginEpoch, PartitionId, PartitionIndex, Timestamp};
use parking_lot::Mutex;
use seglog::{Bounds, PartitionSettings, ReadError, Store, StoreError};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use wire::Batch;

use super::Topics;
use super::applied::StoreInventory;
use super::id_windows::replay_ids;

const SECOND: Duration = Duration::from_secs(1);

/// A hook that writes the first records of new replicas. Receives the partitions that this node leads with their
/// epochs, the topic's partition count, and the time.
pub type PrefillHook =
    fn(&dyn Store, &[(PartitionId, LeaderEpoch)], u32, Timestamp) -> Result<(), StoreError>;

#[derive(Debug, Clone)]
pub struct ReplicaResources {
    pub(crate) counts: Arc<NodeCounters>,
    /// Notified when a batch of a replicated partition is offered to followers, and when it is on disk.
    pub written: Arc<Notify>,
    pub unsettled: Arc<UnsettledPartitions>,
    pub spent_epochs: Arc<EpochBumpQueue>,
    pub grown: Arc<AppendedLogs>,
    pub rollback: Arc<RollbackTime>,
    fresh_bytes: Arc<AtomicUsize>,
    partial: Arc<Mutex<SharedPartialBatchCache>>,
    pub(crate) ids: Arc<MessageIdPool>,
    runtime: Handle,
}

#[derive(Debug, Clone, thiserror::Error)]
pub enum ReplicaOpenError {
    /// A write to the store or to `hark.db` failed.
    #[error("{0}")]
    Topic(#[from] TopicError),
    /// The stored data cannot be read.
    #[error("{0}")]
    Unreadable(String),
}

struct OpenPlan {
    /// The topic's new row, which lists all its local replicas.
    row: TopicRow,
    settings: PartitionSettings,
    duplicates: Option<Arc<DuplicateTracker>>,
    has_new_replicas: bool,
    /// True if the settings differ from those in `hark.db`.
    is_configured: bool,
    /// New partitions that must start above offset 0, with their start offsets.
    restarted: Vec<(PartitionId, Offset)>,
    /// New partitions that this node leads, with their leader epochs.
    led: Vec<(PartitionId, LeaderEpoch)>,
    now: Timestamp,
    /// The partitions to open, with their producer snapshots and the starts of their id windows.
    open: Vec<(PartitionId, Option<SavedProducers>, Option<Offset>)>,
    ids: Arc<MessageIdPool>,
    holder: String,
}

impl Topics {
    /// Creates and opens this node's replicas of the partitions `mine`, and passes changed settings to the store.
    pub fn open_replicas<'a>(
        &'a self,
        topic: &'a Arc<Topic>,
        agreed: &'a catalog::Topic,
        mine: &'a [PartitionIndex],
        inventory: &'a mut StoreInventory,
        prefill: Option<PrefillHook>,
    ) -> BoxFuture<'a, Result<(), ReplicaOpenError>> {
        Box::pin(async move {
            let Some(plan) = self.plan_open(topic, agreed, mine, inventory) else {
                return Ok(());
            };

            let row = plan.row.clone();
            let holder = plan.holder.clone();
            let store = Arc::clone(&self.node.store);
            let metadata = self.node.metadata.clone();
            let done = unblock(move || plan.carry_out(&*store, &metadata, prefill)).await;
            let held = match done {
                Ok(held) => held?,
                Err(_) => return Err(TopicError::Stopped(StoreFailure::Stopping).into()),
            };

            let before = inventory.rows.insert(row.id, row);
            for (index, held, transactions) in held {
                let id = topic.partition_id(index);
                inventory.saved_producers.remove(&id);
                inventory.id_windows.remove(&id);
                let is_inherited = before.as_ref().is_some_and(|it| it.held.contains(&index));
                self.open_replica(topic, id, held, transactions, is_inherited, &holder);
                if inventory.copies.contains(&id)
                    && let Some(copy) = topic.replica(index)
                {
                    copy.commit_copied();
                }
            }

            self.pair_remembered_ids(topic, mine).await;
            Ok(())
        })
    }

    fn plan_open(
        &self,
        topic: &Topic,
        agreed: &catalog::Topic,
        mine: &[PartitionIndex],
        inventory: &StoreInventory,
    ) -> Option<OpenPlan> {
        let before = inventory.rows.get(&topic.id);
        let is_configured = before.is_some_and(|row| row.settings != agreed.settings);
        if mine.is_empty() && !is_configured {
            return None;
        }

        let mut held = before.map(|row| row.held.clone()).unwrap_or_default();
        let new: Vec<PartitionIndex> = mine
            .iter()
            .copied()
            .filter(|index| held.insert(*index))
            .collect();
        let open = mine.iter().map(|index| {
            let id = topic.partition_id(*index);
            let producers = inventory.saved_producers.get(&id).cloned();
            (id, producers, inventory.id_windows.get(&id).copied())
        });

        let now = self.node.time();
        let restarted = new
            .iter()
            .filter(|_| topic.needs_leaders())
            .map(|index| {
                let start = self.start_of_new(topic, *index, now);
                (topic.partition_id(*index), start)
            })
            .filter(|(_, start)| *start > Offset::ZERO);

        let led = new.iter().filter_map(|index| {
            let agreed = topic.partition(*index)?.agreed();
            let id = topic.partition_id(*index);
            agreed
                .is_led_by(self.node.id())
                .then_some((id, agreed.leader_epoch))
        });

        Some(OpenPlan {
            restarted: restarted.collect(),
            led: led.collect(),
            now,
            open: open.collect(),
            ids: Arc::clone(&self.shared.ids),
            holder: self.holder_of(topic.id, &topic.name),
            row: TopicRow {
                id: topic.id,
                name: topic.name.clone(),
                partitions: topic.partition_count().max(1),
                created: topic.created,
                settings: agreed.settings.clone(),
                applied: true,
                held,
            },
            settings: topic.effective().of_store(),
            duplicates: topic.duplicates().cloned(),
            has_new_replicas: !new.is_empty(),
            is_configured,
        })
    }

    /// Returns the offset at which a new, empty replica of a partition in leader mode starts.
    fn start_of_new(&self, topic: &Topic, index: PartitionIndex, now: Timestamp) -> Offset {
        let first = self.span(topic, index).raise(Offset::ZERO);
        if !self.leads_after_loss(topic, index) {
            return first;
        }
        let by_age = first.saturating_add(restart_offset(topic.created, now).get());
        let by_clock = OriginEpoch::after(Offset::ZERO, now.after(SECOND)).first_offset();
        if self.may_have_jumped(topic) {
            by_age.max(by_clock)
        } else if first > Offset::ZERO {
            // After a later change of mode or partitions, the successor may start at an offset derived from the time of
            // that change. This log must stay below it, so it starts no higher than `by_clock`.
            by_age.min(by_clock).max(first)
        } else {
            by_age
        }
    }

    /// Returns true if a restore may have moved the topic's offsets beyond [`restart_offset`], the bound that follows
    /// from the topic's age.
    fn may_have_jumped(&self, topic: &Topic) -> bool {
        let catalog = self.node.catalog();
        catalog.restored_at(topic.id).is_some() || catalog.rolled_back_at() > Some(topic.created)
    }

    /// Returns the time since which this cluster has had the topic. For a restored topic that is the time of the
    /// restore, because its `created` field keeps the original creation time.
    pub fn existing_since(&self, topic: &Topic) -> Timestamp {
        let restored = self.node.catalog().restored_at(topic.id);
        restored.map_or(topic.created, |it| it.max(topic.created))
    }

    /// Returns true if this node is to lead a newly created, empty replica of a partition that may have had records.
    fn leads_after_loss(&self, topic: &Topic, index: PartitionIndex) -> bool {
        let Some(agreed) = topic.partition(index).map(|partition| partition.agreed()) else {
            return false;
        };
        agreed.is_led_by(self.node.id())
            && !topic.name.is_internal()
            && self.node.catalog().may_have_lost_records(&agreed)
    }

    fn open_replica(
        &self,
        topic: &Topic,
        id: PartitionId,
        mut held: RecoveredState,
        transactions: Option<TransactionTable>,
        is_inherited: bool,
        holder: &str,
    ) {
        held.marks = self.ages.of(id, held.bounds);

        let shared = &self.shared;
        let is_own = !topic.needs_leaders() && self.node.own_slot() == Some(id.index);
        let context = ReplicaContext {
            me: self.node.id(),
            mode: topic.mode(),
            waiters: Arc::clone(&topic.waiters),
            counts: if topic.name.is_internal() {
                // Internal topics do not count towards the publish metrics.
                Arc::default()
            } else {
                Arc::clone(&shared.counts)
            },
            producer_memory: self.node.budget.producers.holder(holder),
            topic_counts: Arc::clone(&topic.state.counts),
            headroom: topic
                .name
                .holds_user_records()
                .then(|| Arc::clone(&self.node.headroom)),
            bytes_max: Arc::clone(&topic.state.bytes_max),
            written: Arc::clone(&shared.written),
            unsettled: Arc::clone(&shared.unsettled),
            spent_epochs: Arc::clone(&shared.spent_epochs),
            grown: is_own.then(|| Arc::clone(&shared.grown)),
            closed: Arc::clone(&topic.state.closed),
            follows_others: topic.needs_leaders()
                && !self.node.catalog().before(topic.id).is_empty(),
            rollback: (topic.needs_leaders() && !topic.name.is_internal())
                .then(|| Box::new((Arc::clone(&shared.rollback), self.existing_since(topic)))),
        };

        let cache = ReplicaCaches {
            tail: TailCache::new(Arc::clone(&shared.fresh_bytes)),
            partial: PartialBatchCache::new(Arc::clone(&shared.partial)),
        };
        let replica = Arc::new(Replica::new(id, held, cache, context));

        if replica.snapshot.has_producers.load(Ordering::Relaxed) {
            self.snapshots.replicas.add(&replica);
        }
        if replica.snapshot.id_window_start.lock().is_some() {
            self.snapshots.with_ids.add(&replica);
        }
        if let Some(table) = transactions {
            self.track_transactions(&replica, table);
        }

        if is_inherited {
            replica.inherit();
        }
        replica.require(topic.in_sync_min());

        if let Some(partition) = topic.partition(id.index) {
            partition.attach_replica(replica, self.node.now());
        }
    }
}

impl OpenPlan {
    /// Blocks on disk I/O.
    fn carry_out(
        self,
        store: &dyn Store,
        metadata: &MetadataDb,
        prefill: Option<PrefillHook>,
    ) -> Result<Vec<(PartitionIndex, RecoveredState, Option<TransactionTable>)>, ReplicaOpenError>
    {
        let metadata_error = |error| ReplicaOpenError::from(MetadataError::from(error));

        if self.is_configured {
            metadata
                .configure_topic(self.row.id, &self.row.settings)
                .map_err(metadata_error)?;
        }
        if self.has_new_replicas || self.is_configured {
            store.create_partitions(&self.row.held_ids(), self.settings)?;
        }

        for (id, at) in self.restarted {
            let bounds = store.bounds(id).map_err(|error| unreadable(id, &error))?;
            if bounds.end == Offset::ZERO {
                store.set_end(id, at)?;
            }
        }

        if let Some(prefill) = prefill {
            prefill(store, &self.led, self.row.partitions, self.now)?;
        }

        if self.has_new_replicas {
            metadata.hold(&self.row).map_err(metadata_error)?;
        }
        if self.is_configured {
            metadata.mark_applied(self.row.id).map_err(metadata_error)?;
        }

        let found = self.open.into_iter().map(|(id, saved, id_window_start)| {
            let ids = MessageIdTable::new(Arc::clone(&self.ids), &self.holder);
            let snapshot = match saved {
                Some(_) => metadata.transactions(id).map_err(metadata_error)?,
                None => None,
            };

            let held = find(
                store,
                metadata,
                id,
                saved,
                ids,
                id_window_start,
                self.duplicates.as_deref(),
            )?;
            let replay = |it| transaction_table::replay(store, id, held.bounds, Some(it), false);
            let table = snapshot
                .map(replay)
                .transpose()
                .map_err(|error| unreadable(id, &error))?;
            Ok((id.index, held, table))
        });
        found.collect()
    }
}

/// Returns an upper bound on the number of offsets that a partition can have assigned.
///
/// A partition that has lost all its records restarts at this offset, so a returning reader sees a gap and misses no
/// new record. The bound allows for four million records a second, and stays exact in a JSON number for sixty years.
fn restart_offset(created: Timestamp, now: Timestamp) -> Offset {
    let age = now.as_millis().saturating_sub(created.as_millis());
    let minutes = u64::try_from(age / 60_000).unwrap_or(0) + 1;
    Offset::new(minutes << 28).unwrap_or(Offset::MAX)
}

fn find(
    store: &dyn Store,
    metadata: &MetadataDb,
    id: PartitionId,
    saved: Option<SavedProducers>,
    mut ids: MessageIdTable,
    id_window_start: Option<Offset>,
    duplicates: Option<&DuplicateTracker>,
) -> Result<RecoveredState, ReplicaOpenError> {
    let bounds = store.bounds(id).map_err(|error| unreadable(id, &error))?;
    let bytes = store.size(id).map_err(|error| unreadable(id, &error))?;
    let producers = saved.map(|it| replay(store, bounds, &it)).transpose()?;

    // The saved offset from which to replay message ids cannot be beyond the end of the log that it was saved for. If
    // it is, the log has been replaced, so ignore it.
    let id_window_start = id_window_start.filter(|start| *start <= bounds.end);
    if let Some(start) = id_window_start {
        let deleted = metadata.read_deleted_ids(id, bounds.start, |it| ids.restore(it));
        deleted.map_err(MetadataError::from)?;
        replay_ids(store, id, bounds, start, &mut ids).map_err(|error| unreadable(id, &error))?;
    }
    if let Some(duplicates) = duplicates {
        let replayed = duplicates.replay(store, id, bounds);
        replayed.map_err(|error| unreadable(id, &error))?;
    }

    Ok(RecoveredState {
        bounds,
        bytes,
        producers,
        ids,
        id_window_start,
        skipped: SkippedOffsets::find(store, id, bounds),
        marks: AgeMarks::default(),
    })
}

/// Rebuilds the producer table from the snapshot and the batches after it.
fn replay(
    store: &dyn Store,
    bounds: Bounds,
    saved: &SavedProducers,
) -> Result<ProducerTable, ReplicaOpenError> {
    let id = saved.partition;
    // A snapshot beyond the log's end was taken of a different log, so ignore it. That happens, for example, after a
    // backup was restored.
    let table = (saved.up_to <= bounds.end).then(|| ProducerTable::decode(&saved.table));
    let Some(mut table) = table.flatten() else {
        tracing::warn!(partition = %id, "the producer snapshot is unusable; retries from before this start may be appended twice");
        return Ok(ProducerTable::lacking());
    };
    if saved.up_to < bounds.start {
        // Batches after the snapshot were deleted, so their producers may continue at any sequence number.
        table = ProducerTable::lacking();
    }
    let behind = saved.up_to.max(bounds.start)..bounds.end;
    // Treat the batches as uncommitted, because they may still be truncated.
    let note = |batch: &Batch| table.record(&batch.header(), saved.up_to);
    LogReader::new(store, id, behind, BatchVisibility::Stored)
        .replay(note)
        .map_err(|error| unreadable(id, &error))?;
    Ok(table)
}

fn unreadable(id: PartitionId, error: &ReadError) -> ReplicaOpenError {
    ReplicaOpenError::Unreadable(format!("partition {id} cannot be read: {error}"))
}

impl From<StoreError> for ReplicaOpenError {
    fn from(error: StoreError) -> Self {
        Self::Topic(error.into())
    }
}

impl From<MetadataError> for ReplicaOpenError {
    fn from(error: MetadataError) -> Self {
        Self::Topic(error.into())
    }
}

impl From<ReplicaOpenError> for TopicError {
    fn from(failure: ReplicaOpenError) -> Self {
        match failure {
            ReplicaOpenError::Topic(error) => error,
            ReplicaOpenError::Unreadable(why) => Self::Stopped(StoreFailure::reported(why)),
        }
    }
}

impl ReplicaResources {
    /// Must be called on the broker's runtime.
    pub(crate) fn new(node: &Node) -> Self {
        Self {
            counts: Arc::clone(&node.counts),
            grown: Arc::default(),
            rollback: Arc::default(),
            written: Arc::default(),
            unsettled: Arc::default(),
            spent_epochs: Arc::default(),
            fresh_bytes: Arc::default(),
            partial: Arc::default(),
            ids: MessageIdPool::new(Arc::clone(&node.clock), node.options.memory.limit.bytes),
            runtime: Handle::current(),
        }
    }

    pub fn waiters(&self) -> Arc<Waiters> {
        Arc::new(Waiters::new(self.runtime.clone(), Arc::clone(&self.counts)))
    }
}
