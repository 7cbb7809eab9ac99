//! How far groups have read gossiped topics, as every node knows it.
//!
//! The coordinator of a group writes what is committed to its own log of the internal topic `__progress`, a gossiped
//! topic that every node keeps. So a node that the network has cut off from the coordinator can go on with the group
//! where it was, and both sides know of each other's commits once they are in touch again. The further commit counts:
//! everything before it has been handled, on one side or the other.

mod record;
mod returned;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ::groups::GroupName;
use catalog::Command;
use model::{NodeId, Offset, PartitionId, PartitionIndex, Record};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;
use wire::Batch;

pub use self::record::reread_progress;
use super::Groups;
use super::commit::Positions;
use crate::api::TopicSettings;
use crate::remote::version::VERSION_OF_COMPACTION;
use crate::revision::RevisionWatcher;
use crate::topic::GossipedTopic;
use crate::topic::replay::replay;
use crate::topics::internal::PROGRESS_ID;

const PROGRESS_TOPIC: &str = "__progress";
const SETTINGS: TopicSettings = TopicSettings {
    retention: None,
    retention_bytes: None,
    segment_bytes: Some(1 << 20),
    max_message_bytes: Some(model::limits::BATCH_BYTES_MAX),
};
/// Commits of this time are written together.
const GATHER: Duration = Duration::from_millis(100);
/// How often a node looks whether there is something to write that could not be written before.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);

/// How far a group has read one log. Of two marks the greater counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Mark {
    /// How often somebody has moved the group back.
    resets: u32,
    offset: Option<Offset>,
}

type Marks = BTreeMap<PartitionId, Mark>;

/// What this node knows of the progress of groups.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    groups: Mutex<BTreeMap<GroupName, Marks>>,
    /// Groups whose marks have changed here and are not written yet.
    unwritten: Mutex<BTreeSet<GroupName>>,
    /// Up to where the logs of other nodes have been read.
    read: Mutex<BTreeMap<PartitionIndex, Offset>>,
    /// Nodes that have told all they know since they could be reached.
    heard: Mutex<BTreeSet<NodeId>>,
    /// Notified when there is something to read or write.
    changed: Arc<Notify>,
}

impl Progress {
    pub(super) fn new(changed: Arc<Notify>) -> Self {
        Self {
            changed,
            ..Self::default()
        }
    }

    /// The further of what a coordinator and all others know.
    pub(super) fn merge(
        &self,
        group: &GroupName,
        partitions: Option<&[PartitionId]>,
        commits: &mut BTreeMap<PartitionId, Offset>,
    ) {
        let groups = self.groups.lock();
        let Some(marks) = groups.get(group) else {
            return;
        };
        let mut add = |replica: &PartitionId, mark: &Mark| {
            if let Some(offset) = mark.offset {
                let known = commits.entry(*replica).or_insert(offset);
                *known = offset.max(*known);
            }
        };
        match partitions {
            None => marks.iter().for_each(|(replica, mark)| add(replica, mark)),
            Some(partitions) => partitions
                .iter()
                .filter_map(|replica| marks.get_key_value(replica))
                .for_each(|(replica, mark)| add(replica, mark)),
        }
    }

    /// The group has handled everything before these positions.
    pub(super) fn advance(&self, group: &GroupName, positions: &Positions) {
        self.change(group, positions, |mark, offset| Mark {
            offset: mark.offset.max(Some(offset)),
            ..mark
        });
    }

    /// Somebody wants the group to go on from these positions, which may be further back.
    pub(super) fn set(&self, group: &GroupName, positions: &Positions) {
        self.change(group, positions, |mark, offset| Mark {
            resets: mark.resets + u32::from(mark.offset > Some(offset)),
            offset: Some(offset),
        });
    }

    /// There is no such group any more. One of its name begins again.
    pub(super) fn forget(&self, group: &GroupName) {
        let mut groups = self.groups.lock();
        let Some(marks) = groups.get_mut(group).filter(|marks| !marks.is_empty()) else {
            return;
        };
        for mark in marks.values_mut() {
            mark.resets += 1;
            mark.offset = None;
        }
        drop(groups);
        self.write_soon(group);
    }

    fn change(
        &self,
        group: &GroupName,
        positions: &Positions,
        change: impl Fn(Mark, Offset) -> Mark,
    ) {
        let mut groups = self.groups.lock();
        let mut is_changed = false;
        for (partition, offset) in positions {
            let marks = groups.entry(group.clone()).or_default();
            let mark = marks.entry(*partition).or_default();
            let changed = change(*mark, *offset);
            is_changed |= std::mem::replace(mark, changed) != changed;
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

    fn learn(&self, batch: &Batch) {
        if batch.header().is_control {
            return;
        }
        let records = compress::records(batch).into_iter().flatten();
        let records = records.filter_map(|item| Some(item.ok()?.1));
        for record in records {
            let group = record
                .key
                .as_deref()
                .and_then(|key| str::from_utf8(key).ok());
            let group = group.and_then(|group| group.parse::<GroupName>().ok());
            let marks = record.value.as_deref().and_then(record::decode);
            let (Some(group), Some(marks)) = (group, marks) else {
                continue;
            };
            let mut groups = self.groups.lock();
            let known = groups.entry(group).or_default();
            for (partition, mark) in marks {
                let known = known.entry(partition).or_default();
                *known = mark.max(*known);
            }
        }
    }
}

impl Groups {
    /// Tells others how far groups are, and learns it from them, until it is stopped.
    pub(crate) async fn exchange_progress(self: Arc<Self>, mut stopped: RevisionWatcher) {
        loop {
            self.note_absent();
            self.learn_progress().await;
            self.tell_progress().await;
            tokio::select! {
                biased;
                () = stopped.changed() => return,
                () = self.progress.changed.notified() => {}
                () = sleep(LOOK_INTERVAL) => {}
            }
            sleep(GATHER).await;
        }
    }

    /// Keeps of these positions those in gossiped topics.
    pub(super) fn in_gossiped(&self, positions: &Positions) -> Positions {
        let mut positions = positions.clone();
        positions.retain(|(id, _)| self.topics.gossiped_by_id(id.topic).is_some());
        positions
    }

    async fn learn_progress(&self) {
        let Some(topic) = self.topics.gossiped_by_id(PROGRESS_ID) else {
            return;
        };
        for log in topic.replicas() {
            let index = log.id.index;
            let next = self.progress.read.lock().get(&index).copied();
            let offsets = next.unwrap_or_default().max(log.start())..log.end();
            if offsets.is_empty() {
                continue;
            }
            let (progress, end) = (Arc::clone(&self.progress), offsets.end);
            let learn = move |batch: &Batch| progress.learn(batch);
            let learnt = self
                .node
                .on_disk(move |store| replay(store, log.id, offsets, learn));
            match learnt.await {
                Ok(Ok(())) => drop(self.progress.read.lock().insert(index, end)),
                Ok(Err(error)) => {
                    tracing::warn!(%index, %error, "the progress of groups cannot be read");
                }
                // The node is stopping.
                Err(_) => return,
            }
        }
    }

    /// Writes what has changed here. What cannot be written now is written later.
    pub(super) async fn tell_progress(&self) {
        let groups = std::mem::take(&mut *self.progress.unwritten.lock());
        // A node without others has nobody to tell.
        if groups.is_empty() || self.node.catalog().nodes().count() < 2 {
            return;
        }
        if let Err(why) = self.write_progress(&groups).await {
            tracing::debug!(why, "other nodes are not told yet how far groups are");
            self.progress.unwritten.lock().extend(groups);
        }
    }

    async fn write_progress(&self, groups: &BTreeSet<GroupName>) -> Result<(), String> {
        let topic = match self.topics.gossiped_by_id(PROGRESS_ID) {
            Some(topic) => topic,
            None => self.create_progress_topic().await?,
        };

        let catalog = self.node.catalog();
        for group in groups {
            let mut marks = self.progress.groups.lock().get(group).cloned();
            if let Some(marks) = &mut marks {
                marks.retain(|partition, _| !catalog.is_deleted(partition.topic));
            }

            let record = Record {
                key: Some(group.as_str().as_bytes().to_vec().into()),
                value: Some(record::encode(&marks.unwrap_or_default())),
                ..Record::default()
            };
            let appended = self.gossip.append_internal(&topic, &record).await;
            appended.map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    async fn create_progress_topic(&self) -> Result<GossipedTopic, String> {
        let made = self
            .topics
            .create_internal_topic(PROGRESS_ID, PROGRESS_TOPIC, SETTINGS);
        made.await.map_err(|error| error.to_string())?;
        // Only the newest record of each group counts. Older nodes keep all of them.
        if self
            .remote
            .require_version(VERSION_OF_COMPACTION)
            .await
            .is_ok()
        {
            let compact = Command::Compact {
                id: PROGRESS_ID,
                is_on: true,
            };
            let compacted = self.node.cluster.propose(compact).await;
            compacted.map_err(|error| error.to_string())?;
        }
        self.topics
            .applied
            .reached(self.node.catalog().revision())
            .await;
        let topic = self.topics.gossiped_by_id(PROGRESS_ID);
        topic.ok_or_else(|| "this node has not made the topic yet".to_owned())
    }
}
