//! Replicates groups' committed offsets in gossip topics to every node.
//!
//! A coordinator writes such commits to its origin log of `__progress`, an internal gossip topic that every node
//! stores. So a node that is partitioned from the coordinator can resume the group at its last known offsets. When the
//! network partition heals, the higher commit wins, because every record before it has been processed on one side or
//! the other.

mod backfill;
mod budget;
mod catch_up;
mod exchange;
mod queues;
mod ranges;
mod record;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use broker_partitions::revision::RevisionWatcher;
use catalog::EdgeRights;
use groups::GroupName;
use model::{NodeId, Offset, PartitionId, PartitionIndex, Timestamp};
use parking_lot::Mutex;
use sorted::{SortedMap, SortedSet};
use tokio::sync::Notify;
use tokio::time::timeout;
use wire::Batch;

use self::budget::{OFFSET_BYTES, name_bytes};
pub(crate) use self::exchange::ProgressExchange;
use self::ranges::FinishedRange;
pub use self::record::reread_progress;
use super::Groups;
use super::commit::Positions;
use super::queues::EncodedQueueDefinition;

const LAST_WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// A group's offset in one origin log (the log that one node writes in a gossip topic). In a conflict, the greater
/// value wins.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct GroupOffset {
    /// The number of times that the offset was moved back or deleted. It is compared first, so that a rewind wins over
    /// a higher, older offset.
    resets: u32,
    offset: Option<Offset>,
}

impl GroupOffset {
    fn change_since(self, before: Self) -> Option<Change> {
        if self.resets > before.resets {
            Some(Change::Rewind)
        } else {
            (self != before).then_some(Change::Advance)
        }
    }
}

type GroupOffsets = SortedMap<PartitionId, GroupOffset>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    /// A node that lacks this change repeats records.
    Advance,
    /// An offset was moved back or deleted. A node that lacks this change skips records.
    Rewind,
}

#[derive(Debug, Default)]
pub(crate) struct Progress {
    groups: Mutex<SortedMap<GroupName, GroupOffsets>>,
    queues: Mutex<SortedMap<GroupName, EncodedQueueDefinition>>,
    ranges: Mutex<SortedMap<GroupName, Vec<FinishedRange>>>,
    /// The time of each group's newest offsets in `__progress`.
    written: Mutex<SortedMap<GroupName, Timestamp>>,
    /// Groups with local changes that are not written to `__progress` yet.
    unwritten: Mutex<SortedMap<GroupName, Change>>,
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
        self.write_soon(group, Change::Rewind);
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
            self.write_soon(group, Change::Rewind);
        }
    }

    fn change(
        &self,
        group: &GroupName,
        positions: &Positions,
        update: impl Fn(GroupOffset, Offset) -> GroupOffset,
    ) {
        let mut groups = self.groups.lock();
        let mut change = None;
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
            let before = *progress;
            *progress = update(before, *offset);
            change = change.max(progress.change_since(before));
        }
        drop(groups);
        if let Some(change) = change {
            self.write_soon(group, change);
        }
    }

    fn write_soon(&self, group: &GroupName, change: Change) {
        self.mark_unwritten(group, change);
        self.changed.notify_one();
    }

    fn mark_unwritten(&self, group: &GroupName, change: Change) {
        let mut unwritten = self.unwritten.lock();
        let known = unwritten.entry(group.clone()).or_insert(change);
        *known = change.max(*known);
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
        let _ = timeout(LAST_WRITE_TIMEOUT, Box::pin(self.exchange.write_changes())).await;
    }

    pub(super) fn in_gossip_topics(&self, positions: &Positions) -> Positions {
        let mut positions = positions.clone();
        positions.retain(|(id, _)| self.topics.is_or_became_gossip(id.topic));
        positions
    }

    /// Returns the positions of a commit that the other nodes must learn.
    ///
    /// They include those that were shared before their topic left gossip mode. Otherwise an outdated, higher offset
    /// would override a reset.
    pub(super) fn shared_positions(&self, group: &GroupName, positions: &Positions) -> Positions {
        let mut positions = positions.clone();
        positions.retain(|(id, _)| {
            self.topics.is_or_became_gossip(id.topic) || self.progress.has_offset(group, id)
        });
        positions
    }
}
