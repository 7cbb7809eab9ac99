//! Makes this node's part of one topic.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use model::{LeaderEpoch, Offset, OriginEpoch, PartitionId, PartitionIndex, Timestamp};
use parking_lot::Mutex;
use seglog::{Bounds, PartitionSettings, ReadError, Store, StoreError};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use wire::Batch;

use super::Topics;
use super::applied::Inventory;
use crate::ages::Marks;
use crate::blocking::unblock;
use crate::error::{StoreFailure, TopicError};
use crate::metadata::{Metadata, MetadataError, SavedProducers, TopicRow};
use crate::node::Node;
use crate::node::counts::Counts;
use crate::replica::fresh::Fresh;
use crate::replica::origin::Grown;
use crate::replica::producers::ProducerTable;
use crate::replica::unfinished::{Kept, Unfinished};
use crate::replica::{Cache, Context, Held, LeftOut, Replica};
use crate::topic::Topic;
use crate::topic::duplicates::Duplicates;
use crate::waiters::Waiters;

/// Writes the first records of new replicas that this node leads in these epochs. Also gets the number of partitions
/// and the time.
pub(crate) type Prefill =
    fn(&dyn Store, &[(PartitionId, LeaderEpoch)], u32, Timestamp) -> Result<(), StoreError>;

/// What all topics and replicas of the node share.
#[derive(Debug, Clone)]
pub(crate) struct Shared {
    pub(crate) counts: Arc<Counts>,
    /// Notified when there is more for those who copy from this node.
    pub(crate) copying: Arc<Notify>,
    pub(crate) grown: Arc<Grown>,
    fresh_bytes: Arc<AtomicUsize>,
    unfinished: Arc<Mutex<Kept>>,
    runtime: Handle,
}

/// Why this node's part of a topic is not made.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum Failure {
    /// The store or `hark.db` did not take it.
    #[error("{0}")]
    Topic(TopicError),
    /// What is in the store cannot be read.
    #[error("{0}")]
    Unreadable(String),
}

/// What is to be done for one topic, off the async workers.
struct Work {
    /// With everything that is to be held.
    row: TopicRow,
    settings: PartitionSettings,
    /// What is known of batches in two logs, if the topic is gossiped.
    duplicates: Option<Arc<Duplicates>>,
    /// Whether the store and `hark.db` have to be told of any of it.
    is_news: bool,
    /// Whether the settings are others than `hark.db` knows.
    is_configured: bool,
    /// Partitions that begin again after all their records were lost, and where.
    restarted: Vec<(PartitionId, Offset)>,
    /// Partitions that are new here and led by this node, and since when.
    led: Vec<(PartitionId, LeaderEpoch)>,
    now: Timestamp,
    /// Partitions to open, with what is known of their producers.
    open: Vec<(PartitionId, Option<SavedProducers>)>,
}

impl Topics {
    /// Makes and opens the partitions that are to be here and are not, and tells the store of settings
    /// that are new.
    pub(crate) async fn open_replicas(
        &self,
        topic: &Topic,
        agreed: &catalog::Topic,
        mine: &[PartitionIndex],
        inventory: &mut Inventory,
        prefill: Option<Prefill>,
    ) -> Result<(), Failure> {
        let Some(work) = self.work(topic, agreed, mine, inventory) else {
            return Ok(());
        };
        let row = work.row.clone();
        let (store, metadata) = (Arc::clone(&self.node.store), self.node.metadata.clone());
        let done = unblock(move || work.carry_out(&*store, &metadata, prefill)).await;
        let held = match done {
            Ok(held) => held?,
            Err(_) => return Err(TopicError::Stopped(StoreFailure::Stopping).into()),
        };
        inventory.rows.insert(row.id, row);
        for (index, held) in held {
            let id = topic.partition_id(index);
            inventory.saved_producers.remove(&id);
            self.open_replica(topic, id, held);
        }
        Ok(())
    }

    /// What has to be done, if anything.
    fn work(
        &self,
        topic: &Topic,
        agreed: &catalog::Topic,
        mine: &[PartitionIndex],
        inventory: &Inventory,
    ) -> Option<Work> {
        let before = inventory.rows.get(&topic.id);
        let is_configured = before.is_some_and(|row| row.settings != agreed.settings);
        if mine.is_empty() && !is_configured {
            return None;
        }
        let mut held = before.map(|row| row.held.clone()).unwrap_or_default();
        let new = mine.iter().copied().filter(|index| held.insert(*index));
        let new: Vec<PartitionIndex> = new.collect();
        let open = mine.iter().map(|index| {
            let id = topic.partition_id(*index);
            (id, inventory.saved_producers.get(&id).cloned())
        });
        let now = self.node.time();
        let lost_at = restart_offset(topic.created, now);
        let after_others = self.begins_after_others(topic);
        let restarted = new.iter().filter_map(|index| {
            let lost_at = self.leads_after_loss(topic, *index).then_some(lost_at);
            Some((topic.partition_id(*index), lost_at.max(after_others)?))
        });
        let led = new.iter().filter_map(|index| {
            let agreed = topic.partition(*index)?.agreed();
            let id = topic.partition_id(*index);
            agreed
                .is_led_by(self.node.id())
                .then_some((id, agreed.leader_epoch))
        });
        Some(Work {
            restarted: restarted.collect(),
            led: led.collect(),
            now,
            open: open.collect(),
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
            is_news: !new.is_empty(),
            is_configured,
        })
    }

    /// Where the partitions of a topic begin whose name another one had before: behind all offsets that it can have given, so
    /// that a partition and an offset always mean the same record.
    fn begins_after_others(&self, topic: &Topic) -> Option<Offset> {
        let has_others = || !self.node.catalog().before(topic.id).is_empty();
        let first = OriginEpoch::after(Offset::ZERO, topic.created).first_offset();
        (topic.needs_leaders() && has_others()).then_some(first)
    }

    /// Whether this node leads a partition that others have led and it has never held: what they had is lost.
    fn leads_after_loss(&self, topic: &Topic, index: PartitionIndex) -> bool {
        let Some(agreed) = topic.partition(index).map(|partition| partition.agreed()) else {
            return false;
        };
        let is_later = agreed.leader_epoch > LeaderEpoch(0);
        is_later && agreed.leader == Some(self.node.id()) && !topic.name.is_internal()
    }

    fn open_replica(&self, topic: &Topic, id: PartitionId, mut held: Held) {
        held.marks = self.ages.of(id, held.bounds);
        let shared = &self.shared;
        let is_own = !topic.needs_leaders() && self.node.own_slot() == Some(id.index);
        let context = Context {
            me: self.node.id(),
            mode: topic.mode(),
            waiters: Arc::clone(&topic.waiters),
            counts: match topic.name.is_internal() {
                // Not among what users published.
                true => Arc::default(),
                false => Arc::clone(&shared.counts),
            },
            copying: Arc::clone(&shared.copying),
            grown: is_own.then(|| Arc::clone(&shared.grown)),
            closed: Arc::clone(&topic.state.former),
            follows_others: self.begins_after_others(topic).is_some(),
        };
        let cache = Cache {
            fresh: Fresh::new(Arc::clone(&shared.fresh_bytes)),
            unfinished: Unfinished::new(Arc::clone(&shared.unfinished)),
        };
        let replica = Arc::new(Replica::new(id, held, cache, context));
        if replica.snapshot.has_producers.load(Ordering::Relaxed) {
            self.snapshots
                .replicas
                .lock()
                .push(Arc::downgrade(&replica));
        }
        replica.require(topic.in_sync_min());
        if let Some(partition) = topic.partition(id.index) {
            partition.make(replica, self.node.now());
        }
    }
}

impl Work {
    /// Runs off the async workers: it reads and may write.
    fn carry_out(
        self,
        store: &dyn Store,
        metadata: &Metadata,
        prefill: Option<Prefill>,
    ) -> Result<BTreeMap<PartitionIndex, Held>, Failure> {
        let noted = |error: rusqlite::Error| Failure::from(MetadataError::from(error));
        if self.is_configured {
            metadata
                .configure_topic(self.row.id, &self.row.settings)
                .map_err(noted)?;
        }
        if self.is_news || self.is_configured {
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
        if self.is_news {
            metadata.hold(&self.row).map_err(noted)?;
        }
        if self.is_configured {
            metadata.mark_applied(self.row.id).map_err(noted)?;
        }
        let open = self.open.into_iter();
        let found = open.map(|(id, saved)| {
            Ok((
                id.index,
                find(store, id, saved, self.duplicates.as_deref())?,
            ))
        });
        found.collect()
    }
}

/// Where a partition begins after all its records were lost: behind every offset that it can have given,
/// so that a reader who comes back is told of the gap and misses nothing new. Up to four million records a
/// second fit below, and for sixty years it is a number that JSON carries exactly.
fn restart_offset(created: Timestamp, now: Timestamp) -> Offset {
    let age = now.as_millis().saturating_sub(created.as_millis());
    let minutes = u64::try_from(age / 60_000).unwrap_or(0) + 1;
    Offset::new(minutes << 28).unwrap_or(Offset::MAX)
}

/// What a partition holds.
fn find(
    store: &dyn Store,
    id: PartitionId,
    saved: Option<SavedProducers>,
    duplicates: Option<&Duplicates>,
) -> Result<Held, Failure> {
    let bounds = store.bounds(id).map_err(|error| unreadable(id, &error))?;
    let bytes = store.size(id).map_err(|error| unreadable(id, &error))?;
    let producers = match saved {
        Some(saved) => Some(replay(store, bounds, &saved)?),
        None => None,
    };
    let left_out = match duplicates {
        Some(duplicates) => {
            let replayed = duplicates.replay(store, id, bounds);
            replayed.map_err(|error| unreadable(id, &error))?;
            LeftOut::find(store, id, bounds)
        }
        None => LeftOut::default(),
    };
    Ok(Held {
        bounds,
        bytes,
        producers,
        left_out,
        marks: Marks::default(),
    })
}

/// What producers had written by the end of the log: the snapshot, and the batches behind it.
fn replay(
    store: &dyn Store,
    bounds: Bounds,
    saved: &SavedProducers,
) -> Result<ProducerTable, Failure> {
    let id = saved.partition;
    // A snapshot of more than there is was taken of another log: a restored backup, perhaps.
    let table = (saved.up_to <= bounds.end).then(|| ProducerTable::decode(&saved.table));
    let Some(mut table) = table.flatten() else {
        tracing::warn!(partition = %id, "what producers had written is not known; retries from before this start may be appended twice");
        return Ok(ProducerTable::lacking());
    };
    if saved.up_to < bounds.start {
        // Records were deleted that the snapshot does not know. Who wrote them may go on with any number.
        table = ProducerTable::lacking();
    }
    let behind = saved.up_to.max(bounds.start)..bounds.end;
    // They may be taken back.
    let note = |batch: &Batch| table.record(&batch.header(), saved.up_to);
    crate::topic::replay::replay(store, id, behind, note)
        .map_err(|error| unreadable(id, &error))?;
    Ok(table)
}

fn unreadable(id: PartitionId, error: &ReadError) -> Failure {
    Failure::Unreadable(format!("partition {id} cannot be read: {error}"))
}

impl From<TopicError> for Failure {
    fn from(error: TopicError) -> Self {
        Self::Topic(error)
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        Self::Topic(error.into())
    }
}

impl From<MetadataError> for Failure {
    fn from(error: MetadataError) -> Self {
        Self::Topic(error.into())
    }
}

impl From<Failure> for TopicError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Topic(error) => error,
            Failure::Unreadable(why) => Self::Stopped(StoreFailure::reported(why)),
        }
    }
}

impl Shared {
    /// To be called on the runtime that the broker lives on.
    pub(crate) fn new(node: &Node) -> Self {
        Self {
            counts: Arc::clone(&node.counts),
            grown: Arc::default(),
            copying: Arc::default(),
            fresh_bytes: Arc::default(),
            unfinished: Arc::default(),
            runtime: Handle::current(),
        }
    }

    pub(crate) fn waiters(&self) -> Arc<Waiters> {
        Arc::new(Waiters::new(self.runtime.clone(), Arc::clone(&self.counts)))
    }
}
