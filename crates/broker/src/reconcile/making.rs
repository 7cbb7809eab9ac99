//! Makes this node's part of one topic.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use model::{
    LeaderEpoch, NodeId, Offset, OriginEpoch, PartitionId, PartitionIndex, Timestamp, TopicId,
};
use seglog::{Bounds, PartitionSettings, ReadError, Store, StoreError};
use wire::Batch;

use super::Made;
use crate::ages::Marks;
use crate::blocking::unblock;
use crate::error::TopicError;
use crate::gossip::Twins;
use crate::group::{GROUPS_ID, carry_over};
use crate::inner::Inner;
use crate::metadata::{Metadata, MetadataError, SavedProducers, TopicRow};
use crate::partition::{Held, LeftOut, Partition};
use crate::producers::ProducerTable;
use crate::topic::Topic;

/// Why this node's part of a topic is not made.
#[derive(Debug, Clone)]
pub(crate) enum Failure {
    /// The store or `hark.db` did not take it.
    Topic(TopicError),
    /// What is in the store cannot be read.
    Unreadable(String),
}

/// What is to be done for one topic, off the async workers.
struct Work {
    /// With everything that is to be held.
    row: TopicRow,
    settings: PartitionSettings,
    /// What is known of batches in two logs, if the topic is gossiped.
    twins: Option<Arc<Twins>>,
    /// Whether the store and `hark.db` have to be told of any of it.
    is_news: bool,
    /// Whether the settings are others than `hark.db` knows.
    is_configured: bool,
    /// Partitions that begin anew after all their records were lost, and where.
    anew: Vec<(PartitionId, Offset)>,
    /// Partitions of `__groups` that are new here and led by this node, and since when.
    coordinated: Vec<(PartitionId, LeaderEpoch)>,
    now: Timestamp,
    /// Partitions to open, with what is known of their producers.
    open: Vec<(PartitionId, Option<SavedProducers>)>,
}

impl Inner {
    /// Makes this node's part of a topic what the catalog says.
    pub(super) async fn settle(
        &self,
        agreed: &Arc<catalog::Topic>,
        made: &mut Made,
    ) -> Result<(), Failure> {
        let known = self.topics.any_by_id(agreed.id);
        if let Some(topic) = &known
            && (Arc::ptr_eq(&topic.agreed(), agreed) || topic.agreed() == *agreed)
            && self.reconciler.failure(agreed.id).is_none()
        {
            return Ok(());
        }
        let topic = known
            .clone()
            .unwrap_or_else(|| self.new_topic(agreed, made));
        if agreed.name.is_former() && !topic.is_former() {
            topic.former.store(true, Ordering::SeqCst);
            self.topics.retire(&topic);
        }
        // Before anything is made, so that no partition takes a batch under an old reign.
        let copies = self.cluster.catalog().copies_of(agreed.id);
        let (me, now) = (self.cluster.me(), self.clock.now());
        topic.agree(Arc::clone(agreed), copies, me, now);
        if known.is_some() {
            self.topics.note_copies(&topic);
        }
        let mine = match topic.is_gossiped {
            true => self.known_logs(&topic, made),
            false => missing_here(&topic, me),
        };
        let furnished = self.furnish(&topic, agreed, &mine, made).await;
        if known.is_none() {
            self.topics.insert(&topic);
            self.topics.note_copies(&topic);
            if topic.is_gossiped {
                self.enter_topic(&topic);
            }
            let partitions = self.partitions_of(agreed);
            if !topic.name.is_internal() {
                self.coordinators.partitions_changed(&topic, partitions);
                self.topics.expected.notify(&topic.name);
                if self.interests.awaited.has_some() {
                    self.interests.changed.notify_one();
                }
            }
            tracing::debug!(topic = %topic.name, id = %topic.id, partitions, "topic is known");
        } else {
            // Who waits may find a partition where there was none.
            topic.waiters.notify_all();
            if agreed.name.is_former() {
                // Groups that have not read all of it know it by its other name.
                let partitions = self.partitions_of(agreed);
                self.coordinators.partitions_changed(&topic, partitions);
            }
        }
        furnished
    }

    fn new_topic(&self, agreed: &Arc<catalog::Topic>, made: &mut Made) -> Arc<Topic> {
        let saved = made.saved_producers.remove(&twins_id(agreed.id));
        let twins = saved.and_then(|saved| Twins::decode(&saved.table));
        let name = self.cluster.catalog().public_name(agreed);
        Arc::new(Topic::new(
            Arc::clone(agreed),
            self.is_signed(agreed.id),
            name,
            Arc::new(twins.unwrap_or_default()),
            self.cluster.me(),
            Arc::clone(self.makers.defaults_of(&agreed.name)),
            self.makers.waiters(),
        ))
    }

    /// Makes and opens the partitions that are to be here and are not, and tells the store of settings
    /// that are new.
    pub(crate) async fn furnish(
        &self,
        topic: &Topic,
        agreed: &catalog::Topic,
        mine: &[PartitionIndex],
        made: &mut Made,
    ) -> Result<(), Failure> {
        let Some(work) = self.work(topic, agreed, mine, made) else {
            return Ok(());
        };
        let row = work.row.clone();
        let (store, metadata) = (Arc::clone(&self.store), self.metadata.clone());
        let done = unblock(move || work.carry_out(&*store, &metadata)).await;
        let held = match done {
            Ok(held) => held?,
            Err(_) => return Err(TopicError::Stopped("the node is stopping".to_owned()).into()),
        };
        made.rows.insert(row.id, row);
        for (index, held) in held {
            let id = PartitionId {
                topic: topic.id,
                index,
            };
            made.saved_producers.remove(&id);
            self.open_partition(topic, id, held);
        }
        Ok(())
    }

    /// What has to be done, if anything.
    fn work(
        &self,
        topic: &Topic,
        agreed: &catalog::Topic,
        mine: &[PartitionIndex],
        made: &Made,
    ) -> Option<Work> {
        let before = made.rows.get(&topic.id);
        let is_configured = before.is_some_and(|row| row.settings != agreed.settings);
        if mine.is_empty() && !is_configured {
            return None;
        }
        let mut held = before.map(|row| row.held.clone()).unwrap_or_default();
        let new = mine.iter().copied().filter(|index| held.insert(*index));
        let new: Vec<PartitionIndex> = new.collect();
        let open = mine.iter().map(|index| {
            let id = PartitionId {
                topic: topic.id,
                index: *index,
            };
            (id, made.saved_producers.get(&id).cloned())
        });
        let now = self.time();
        let lost_at = anew_at(topic.created, now);
        let after_others = self.begins_after_others(topic);
        let anew = new.iter().filter_map(|index| {
            let lost_at = self.leads_anew(topic, *index).then_some(lost_at);
            Some((topic.partition_id(*index), lost_at.max(after_others)?))
        });
        let coordinated = new.iter().filter(|_| topic.id == GROUPS_ID);
        let coordinated = coordinated.filter_map(|index| {
            let agreed = topic.seat(*index)?.agreed();
            let id = PartitionId {
                topic: topic.id,
                index: *index,
            };
            agreed
                .is_led_by(self.cluster.me())
                .then_some((id, agreed.leader_epoch))
        });
        Some(Work {
            anew: anew.collect(),
            coordinated: coordinated.collect(),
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
            twins: topic.is_gossiped.then(|| Arc::clone(&topic.twins)),
            is_news: !new.is_empty(),
            is_configured,
        })
    }

    /// Where the partitions of a topic begin whose name another one had before: behind all offsets that it can have given, so
    /// that a partition and an offset always mean the same record.
    fn begins_after_others(&self, topic: &Topic) -> Option<Offset> {
        let has_others = || !self.cluster.catalog().before(topic.id).is_empty();
        let first = OriginEpoch::after(Offset::ZERO, topic.created).first_offset();
        (!topic.is_gossiped && has_others()).then_some(first)
    }

    /// Whether this node leads a partition that others have led and it has never held: what they had is lost.
    fn leads_anew(&self, topic: &Topic, index: PartitionIndex) -> bool {
        let Some(agreed) = topic.seat(index).map(|seat| seat.agreed()) else {
            return false;
        };
        let is_later = agreed.leader_epoch > LeaderEpoch(0);
        is_later && agreed.leader == Some(self.cluster.me()) && !topic.name.is_internal()
    }

    fn open_partition(&self, topic: &Topic, id: PartitionId, mut held: Held) {
        held.marks = self.ages.of(id, held.bounds);
        let mut equipment = self.makers.equipment(Arc::clone(&topic.waiters));
        if topic.name.is_internal() {
            // Not among what users published.
            equipment.counts = Arc::default();
        }
        equipment.is_gossiped = topic.is_gossiped;
        equipment.closed = Arc::clone(&topic.former);
        equipment.follows_others = self.begins_after_others(topic).is_some();
        equipment.grown = self.gossip.grown_of(topic, id.index, self.own_slot());
        let partition = Arc::new(Partition::new(id, held, equipment));
        if partition.has_producers.load(Ordering::Relaxed) {
            self.with_producers.lock().push(Arc::downgrade(&partition));
        }
        if !topic.is_gossiped {
            partition.require(topic.copies().in_sync_min);
        }
        if let Some(seat) = topic.seat(id.index) {
            seat.make(partition, self.clock.now());
        }
    }
}

/// Under which number `hark.db` keeps what is known of batches in two logs of a topic.
pub(crate) const fn twins_id(topic: TopicId) -> PartitionId {
    PartitionId {
        topic,
        index: PartitionIndex(u32::MAX),
    }
}

/// The partitions that are to be on this node and are not.
fn missing_here(topic: &Topic, me: NodeId) -> Vec<PartitionIndex> {
    let seats = topic.seats.iter();
    let missing =
        seats.filter(|seat| seat.here().is_none() && seat.agreed().replicas.contains(&me));
    missing.map(|seat| seat.index).collect()
}

impl Work {
    /// Runs off the async workers: it reads and may write.
    fn carry_out(
        self,
        store: &dyn Store,
        metadata: &Metadata,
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
        for (id, at) in self.anew {
            let bounds = store.bounds(id).map_err(|error| unreadable(id, &error))?;
            if bounds.end == Offset::ZERO {
                store.set_end(id, at)?;
            }
        }
        carry_over(store, &self.coordinated, self.row.partitions, self.now)?;
        if self.is_news {
            metadata.hold(&self.row).map_err(noted)?;
        }
        if self.is_configured {
            metadata.mark_applied(self.row.id).map_err(noted)?;
        }
        let open = self.open.into_iter();
        let found =
            open.map(|(id, saved)| Ok((id.index, find(store, id, saved, self.twins.as_deref())?)));
        found.collect()
    }
}

/// Where a partition begins after all its records were lost: behind every offset that it can have given,
/// so that a reader who comes back is told of the gap and misses nothing new. Up to four million records a
/// second fit below, and for sixty years it is a number that JSON carries exactly.
fn anew_at(created: Timestamp, now: Timestamp) -> Offset {
    let age = now.as_millis().saturating_sub(created.as_millis());
    let minutes = u64::try_from(age / 60_000).unwrap_or(0) + 1;
    Offset::new(minutes << 28).unwrap_or(Offset::MAX)
}

/// What a partition holds.
fn find(
    store: &dyn Store,
    id: PartitionId,
    saved: Option<SavedProducers>,
    twins: Option<&Twins>,
) -> Result<Held, Failure> {
    let bounds = store.bounds(id).map_err(|error| unreadable(id, &error))?;
    let bytes = store.size(id).map_err(|error| unreadable(id, &error))?;
    let producers = match saved {
        Some(saved) => Some(replay(store, bounds, &saved)?),
        None => None,
    };
    let left_out = match twins {
        Some(twins) => {
            let replayed = twins.replay(store, id, bounds);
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
    crate::replay::replay(store, id, behind, note).map_err(|error| unreadable(id, &error))?;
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
            Failure::Unreadable(why) => Self::Stopped(why),
        }
    }
}
