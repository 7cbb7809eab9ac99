//! Replicates groups' committed offsets in gossip topics to every node.
//!
//! A coordinator writes such commits to its origin log of `__progress`, an internal gossip topic that every node
//! stores. So a node that is partitioned from the coordinator can resume the group at its last known offsets. When the
//! network partition heals, the higher commit wins, because every record before it has been processed on one side or
//! the other.

mod backfill;
mod budget;
mod catch_up;
mod queues;
mod ranges;
mod record;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use broker_api::TopicSettings;
use broker_gossip::Gossip;
use broker_partitions::log_reader::{BatchVisibility, LogReader};
use broker_partitions::node::Node;
use broker_partitions::revision::RevisionWatcher;
use broker_partitions::topic::GossipTopic;
use broker_remote::RpcClient;
use broker_remote::version::VERSION_OF_COMPACTION;
use broker_topics::Topics;
use broker_topics::internal::{PROGRESS_ID, SUBSCRIPTIONS_ID};
use catalog::{Command, EdgeRights};
use groups::GroupName;
use model::{Mode, NodeId, Offset, PartitionId, PartitionIndex, Record, Slot, Timestamp};
use parking_lot::Mutex;
use sorted::{SortedMap, SortedSet};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use wire::Batch;

use self::budget::{OFFSET_BYTES, name_bytes};
use self::ranges::FinishedRange;
pub use self::record::reread_progress;
use super::Groups;
use super::commit::Positions;
use super::queues::EncodedQueueDefinition;

const PROGRESS_TOPIC: &str = "__progress";
const SETTINGS: TopicSettings = TopicSettings {
    retention: None,
    retention_bytes: None,
    segment_bytes: Some(1 << 20),
    max_message_bytes: Some(model::limits::BATCH_BYTES_MAX),
};
/// The delay during which commits are collected into one write.
const LINGER: Duration = Duration::from_millis(100);
const LAST_WRITE_TIMEOUT: Duration = Duration::from_secs(1);
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// A group's offset in one origin log (the log that one node writes in a gossip topic). In a conflict, the greater
/// value wins.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct GroupOffset {
    /// The number of times that the offset was moved back or deleted. It is compared first, so that a rewind wins over
    /// a higher, older offset.
    resets: u32,
    offset: Option<Offset>,
}

type GroupOffsets = SortedMap<PartitionId, GroupOffset>;

#[derive(Debug, Default)]
pub(crate) struct Progress {
    groups: Mutex<SortedMap<GroupName, GroupOffsets>>,
    queues: Mutex<SortedMap<GroupName, EncodedQueueDefinition>>,
    ranges: Mutex<SortedMap<GroupName, Vec<FinishedRange>>>,
    /// The time of each group's newest offsets in `__progress`.
    written: Mutex<SortedMap<GroupName, Timestamp>>,
    /// Groups with local changes that are not written to `__progress` yet.
    unwritten: Mutex<SortedSet<GroupName>>,
    /// The next offset to read in each log of `__progress`.
    read: Mutex<SortedMap<PartitionIndex, Offset>>,
    /// Nodes whose progress has been pulled since they last became reachable.
    pulled_from: Mutex<SortedSet<NodeId>>,
    changed: Arc<Notify>,
    /// The approximate memory of `groups` and `queues`.
    bytes: AtomicUsize,
    has_refused: AtomicBool,
    /// The catalog revision at which the offsets of deleted topics were last removed.
    pruned_at: AtomicU64,
}

impl Progress {
    pub(super) fn new(changed: Arc<Notify>) -> Self {
        Self {
            changed,
            ..Self::default()
        }
    }

    /// Raises a coordinator's `commits` to the gossiped offsets where those are higher.
    pub(super) fn merge(
        &self,
        group: &GroupName,
        partitions: Option<&[PartitionId]>,
        commits: &mut SortedMap<PartitionId, Offset>,
    ) {
        let groups = self.groups.lock();
        let Some(logs) = groups.get(group) else {
            return;
        };
        let add = |(replica, progress): (&PartitionId, &GroupOffset)| {
            if let Some(offset) = progress.offset {
                let known = commits.entry(*replica).or_insert(offset);
                *known = offset.max(*known);
            }
        };
        let find = |replica| logs.get_key_value(replica);
        match partitions {
            None => logs.iter().for_each(add),
            Some(partitions) => partitions.iter().filter_map(find).for_each(add),
        }
    }

    fn has_offset(&self, group: &GroupName, partition: &PartitionId) -> bool {
        let groups = self.groups.lock();
        groups
            .get(group)
            .is_some_and(|logs| logs.contains_key(partition))
    }

    /// Returns the names of the groups and queues that any node has shared.
    pub(super) fn names(&self) -> Vec<GroupName> {
        let groups = Vec::from_iter(self.groups.lock().keys().cloned());
        [groups, Vec::from_iter(self.queues.lock().keys().cloned())].concat()
    }

    /// Returns the queues that have not been deleted, and the groups that have shared offsets since `oldest`.
    pub(super) fn live_groups(&self, oldest: Timestamp) -> SortedSet<GroupName> {
        let mut written = self.written.lock();
        let groups = self.groups.lock();
        let has_offsets = |logs: &GroupOffsets| logs.values().any(|it| it.offset.is_some());
        written.retain(|name, at| *at >= oldest && groups.get(name).is_some_and(has_offsets));
        drop(groups);

        let mut live = SortedSet::from_iter(written.keys().cloned());
        drop(written);

        let queues = self.queues.lock();
        let defined = queues.iter().filter(|(_, it)| !it.is_deleted());
        live.extend(defined.map(|(name, _)| name.clone()));
        live
    }

    pub(super) fn advance(&self, group: &GroupName, positions: &Positions) {
        self.change(group, positions, |progress, offset| GroupOffset {
            offset: progress.offset.max(Some(offset)),
            ..progress
        });
    }

    pub(super) fn set(&self, group: &GroupName, positions: &Positions) {
        self.change(group, positions, |progress, offset| GroupOffset {
            resets: progress.resets + u32::from(progress.offset > Some(offset)),
            offset: Some(offset),
        });
    }

    /// Clears a deleted group's offsets, so that a new group of the same name starts afresh.
    pub(super) fn forget(&self, group: &GroupName) {
        let mut groups = self.groups.lock();
        let Some(logs) = groups.get_mut(group).filter(|logs| !logs.is_empty()) else {
            return;
        };
        for progress in logs.values_mut() {
            progress.resets += 1;
            progress.offset = None;
        }
        drop(groups);
        self.ranges.lock().remove(group);
        self.write_soon(group);
    }

    /// Clears a group's offsets in some partitions.
    pub(super) fn forget_partitions(&self, group: &GroupName, partitions: &[PartitionId]) {
        let mut groups = self.groups.lock();
        let mut is_changed = false;
        for partition in partitions {
            let progress = groups.get_mut(group).and_then(|it| it.get_mut(partition));
            if let Some(progress) = progress.filter(|it| it.offset.is_some()) {
                progress.resets += 1;
                progress.offset = None;
                is_changed = true;
            }
        }
        drop(groups);
        if is_changed {
            self.write_soon(group);
        }
    }

    fn change(
        &self,
        group: &GroupName,
        positions: &Positions,
        change: impl Fn(GroupOffset, Offset) -> GroupOffset,
    ) {
        let mut groups = self.groups.lock();
        let mut is_changed = false;
        for (partition, offset) in positions {
            let growth = match groups.get(group) {
                Some(logs) => usize::from(!logs.contains_key(partition)) * OFFSET_BYTES,
                None => name_bytes(group) + OFFSET_BYTES,
            };
            if growth > 0 && !self.admit(growth) {
                continue;
            }
            let logs = groups.entry(group.clone()).or_default();
            let progress = logs.entry(*partition).or_default();
            let changed = change(*progress, *offset);
            is_changed |= std::mem::replace(progress, changed) != changed;
        }
        drop(groups);
        if is_changed {
            self.write_soon(group);
        }
    }

    fn write_soon(&self, group: &GroupName) {
        self.unwritten.lock().insert(group.clone());
        self.changed.notify_one();
    }

    /// Merges a batch of `__progress` records. If an edge node that is restricted to certain topics wrote it,
    /// `confined` has that node's rights, and records about other topics are ignored.
    fn learn(&self, batch: &Batch, confined: Option<EdgeRights<'_>>) {
        let records = compress::records(batch)
            .into_iter()
            .flatten()
            .filter_map(|item| Some(item.ok()?.1));
        for record in records {
            if self.learn_queue(&record, confined).is_some()
                || self.learn_ranges(&record, confined).is_some()
            {
                continue;
            }

            let key = record.key.as_deref();
            let group = key.and_then(|key| str::from_utf8(key).ok()?.parse::<GroupName>().ok());
            let logs = record.value.as_deref().and_then(record::decode);
            let Some(group) = group else {
                continue;
            };
            let Some(mut logs) = logs else {
                continue;
            };
            logs.retain(|log, _| confined.is_none_or(|it| it.check_topic_id(log.topic).is_ok()));
            if confined.is_some() && logs.is_empty() {
                continue;
            }

            let mut groups = self.groups.lock();
            let name_growth = usize::from(!groups.contains_key(&group)) * name_bytes(&group);
            let offsets = groups.entry(group.clone()).or_default();
            let before = offsets.len();
            for (partition, progress) in logs {
                let stored = offsets.entry(partition).or_default();
                *stored = progress.max(*stored);
            }
            let growth = name_growth + (offsets.len() - before) * OFFSET_BYTES;
            self.bytes.fetch_add(growth, Ordering::Relaxed);
            drop(groups);

            let mut written = self.written.lock();
            let newest = written.entry(group).or_default();
            *newest = batch.header().max_timestamp.max(*newest);
        }
    }
}

impl Groups {
    pub async fn exchange_progress(self: Arc<Self>, stopped: RevisionWatcher) {
        self.exchange.run(stopped).await;
    }

    /// Writes the latest progress before a shutdown, so that the node does not redeliver records if it restarts without
    /// its peers.
    pub async fn share_last_progress(&self) {
        self.coordinators
            .all()
            .iter()
            .for_each(|it| it.queues.share_progress());
        let _ = timeout(LAST_WRITE_TIMEOUT, Box::pin(self.exchange.publish())).await;
    }

    pub(super) fn in_gossip_topics(&self, positions: &Positions) -> Positions {
        let mut positions = positions.clone();
        positions.retain(|(id, _)| self.topics.is_or_became_gossip(id.topic));
        positions
    }

    /// Returns the positions to share for a commit that may move a group back.
    ///
    /// They include those that were shared before their topic left gossip mode. Otherwise the higher, shared offset
    /// would override the commit.
    pub(super) fn shared_positions(&self, group: &GroupName, positions: &Positions) -> Positions {
        let mut positions = positions.clone();
        positions.retain(|(id, _)| {
            self.topics.is_or_became_gossip(id.topic) || self.progress.has_offset(group, id)
        });
        positions
    }
}

/// Writes this node's [`Progress`] to `__progress`, and reads the progress of the other nodes from there.
#[derive(Debug)]
pub(crate) struct ProgressExchange {
    pub(crate) node: Arc<Node>,
    pub(crate) remote: RpcClient,
    pub(crate) topics: Arc<Topics>,
    pub(crate) gossip: Arc<Gossip>,
    pub(crate) progress: Arc<Progress>,
}

impl ProgressExchange {
    async fn run(&self, mut stopped: RevisionWatcher) {
        let mut catalogs = self.node.cluster.changes();
        loop {
            catalogs.mark_unchanged();
            self.track_down_nodes();
            self.read_progress().await;
            self.progress.prune(&self.node.catalog());
            self.prepare_to_work_alone().await;
            self.publish().await;
            tokio::select! {
                biased;
                () = stopped.changed() => return,
                () = self.progress.changed.notified() => {}
                Ok(()) = catalogs.changed(), if self.topics.gossip_by_id(PROGRESS_ID).is_none() => {}
                () = sleep(CHECK_INTERVAL) => {}
            }
            sleep(LINGER).await;
        }
    }

    /// Creates `__progress` before it is needed, because creating it requires a majority. Without the topic, a node
    /// that is cut off would forget its groups' commits at a restart.
    async fn prepare_to_work_alone(&self) {
        let catalog = self.node.catalog();
        // `__subscriptions` is created with the first gossip topic. If gossip is the default mode, a gossip topic may
        // appear later even without a majority.
        let may_gossip = catalog.topic_by_id(SUBSCRIPTIONS_ID).is_some()
            || self.node.options.default_mode == Mode::Gossip;
        if may_gossip
            && catalog.nodes().count() > 1
            && self.node.can_propose()
            && self.topics.gossip_by_id(PROGRESS_ID).is_none()
            && let Ok(Err(why)) =
                timeout(CHECK_INTERVAL, Box::pin(self.create_progress_topic())).await
        {
            tracing::debug!(
                why,
                "could not create the topic for the offsets of groups; retrying"
            );
        }
    }

    pub(super) async fn read_progress(&self) {
        let Some(topic) = self.topics.gossip_by_id(PROGRESS_ID) else {
            return;
        };
        for log in topic.replicas() {
            let index = log.id.index;
            let next = self.progress.read.lock().get(&index).copied();
            let offsets = next.unwrap_or_default().max(log.start())..log.end();
            if offsets.is_empty() {
                continue;
            }

            let progress = Arc::clone(&self.progress);
            let end = offsets.end;
            let catalog = self.node.catalog();
            let writer = catalog.confined_writer(Slot(index.0));
            let learn = move |batch: &Batch| {
                progress.learn(batch, writer.map(|it| catalog.edge_rights(it)));
            };
            let learnt = self.node.on_disk(move |store| {
                LogReader::new(store, log.id, offsets, BatchVisibility::Published).replay(learn)
            });

            match learnt.await {
                Ok(Ok(())) => drop(self.progress.read.lock().insert(index, end)),
                Ok(Err(error)) => {
                    tracing::warn!(%index, %error, "could not read the gossiped offsets of groups; retrying");
                }
                Err(_) => return,
            }
        }
    }

    pub(super) async fn publish(&self) {
        // A single node need not share its progress until a second one joins.
        if self.node.catalog().nodes().count() < 2 {
            return;
        }
        let groups = std::mem::take(&mut *self.progress.unwritten.lock());
        if groups.is_empty() {
            return;
        }
        if let Err(why) = self.write_progress(&groups).await {
            tracing::debug!(why, "could not gossip the offsets of groups; retrying");
            self.progress.unwritten.lock().extend(groups);
        }
    }

    async fn write_progress(&self, groups: &SortedSet<GroupName>) -> Result<(), String> {
        let topic = match self.topics.gossip_by_id(PROGRESS_ID) {
            Some(topic) => topic,
            None => self.create_progress_topic().await?,
        };

        let catalog = self.node.catalog();
        for group in groups {
            let mut logs = self.progress.groups.lock().get(group).cloned();
            if let Some(logs) = &mut logs {
                logs.retain(|partition, _| !catalog.is_deleted(partition.topic));
            }

            let record = Record {
                key: Some(group.as_str().as_bytes().to_vec().into()),
                value: Some(record::encode(&logs.unwrap_or_default())),
                ..Record::default()
            };
            // Write the queue's definition first: a node that has only the offsets would mistake the queue for a
            // consumer group.
            let definition = self.progress.queue_record(group);
            let ranges = self.progress.ranges_record(group);
            for record in definition.iter().chain([&record]).chain(&ranges) {
                let appended = self.gossip.append_internal(&topic, record).await;
                appended.map_err(|error| error.to_string())?;
            }
        }
        Ok(())
    }

    async fn create_progress_topic(&self) -> Result<GossipTopic, String> {
        let created = self
            .topics
            .create_internal_topic(PROGRESS_ID, PROGRESS_TOPIC, SETTINGS);
        created.await.map_err(|error| error.to_string())?;
        // Only each group's newest record matters.
        let known = self.remote.require_version(VERSION_OF_COMPACTION).await;
        if known.is_ok() {
            let compact = Command::Compact {
                id: PROGRESS_ID,
                is_on: true,
            };
            let compacted = self.node.cluster.propose(compact).await;
            compacted.map_err(|error| error.to_string())?;
        }
        let revision = self.node.catalog().revision();
        self.topics.applied.reached(revision).await;
        let topic = self.topics.gossip_by_id(PROGRESS_ID);
        topic.ok_or_else(|| "this node has not opened the topic yet".to_owned())
    }
}
