//! Writes and reads `__progress`.

use std::sync::Arc;
use std::time::Duration;

use broker_api::TopicSettings;
use broker_gossip::{Gossip, RequiredDisks};
use broker_partitions::log_reader::{BatchVisibility, LogReader};
use broker_partitions::node::Node;
use broker_partitions::revision::RevisionWatcher;
use broker_partitions::topic::GossipTopic;
use broker_remote::RpcClient;
use broker_remote::version::VERSION_OF_COMPACTION;
use broker_topics::Topics;
use broker_topics::internal::{PROGRESS_ID, SUBSCRIPTIONS_ID};
use catalog::Command;
use groups::GroupName;
use model::{Mode, Record, Slot};
use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::time::{Instant, sleep, timeout};
use wire::Batch;

use super::{Change, Progress, record};

const PROGRESS_TOPIC: &str = "__progress";
const SETTINGS: TopicSettings = TopicSettings {
    retention: None,
    retention_bytes: None,
    segment_bytes: Some(1 << 20),
    max_message_bytes: Some(model::limits::BATCH_BYTES_MAX),
};
/// The delay during which commits are collected into one write.
const LINGER: Duration = Duration::from_millis(100);
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The longest wait for the other nodes to store a rewind.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(2);

/// Writes this node's [`Progress`] to `__progress`, and reads the progress of the other nodes from there.
#[derive(Debug)]
pub(crate) struct ProgressExchange {
    pub(crate) node: Arc<Node>,
    pub(crate) remote: RpcClient,
    pub(crate) topics: Arc<Topics>,
    pub(crate) gossip: Arc<Gossip>,
    pub(crate) progress: Arc<Progress>,
    /// Held during a write, so that a second caller waits for the changes that the first has taken.
    pub(crate) writing: tokio::sync::Mutex<()>,
    /// The groups with a recently written rewind, and the time until which a request waits for its replication.
    pub(crate) rewinds: Mutex<SortedMap<GroupName, Instant>>,
}

impl ProgressExchange {
    pub(super) async fn run(&self, mut stopped: RevisionWatcher) {
        let mut catalogs = self.node.cluster.changes();
        loop {
            catalogs.mark_unchanged();
            self.track_down_nodes();
            self.read_progress().await;
            self.progress.prune(&self.node.catalog());
            self.prepare_to_work_alone().await;
            self.write_changes().await;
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

    pub(crate) async fn read_progress(&self) {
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

    /// Writes the changes so far. If `group` has just been rewound, also waits for the other nodes to store that.
    pub(crate) async fn publish(&self, group: &GroupName) {
        self.write_changes().await;
        let deadline = self.rewinds.lock().get(group).copied();
        if let Some(deadline) = deadline {
            self.until_replicated(deadline).await;
        }
    }

    pub(super) async fn write_changes(&self) {
        // A single node need not share its progress until a second one joins. If it once had peers, it must replace the
        // records from that time, which it reads at every start.
        let is_alone = self.node.catalog().nodes().count() < 2;
        if is_alone && self.topics.gossip_by_id(PROGRESS_ID).is_none() {
            return;
        }

        let _writing = self.writing.lock().await;
        let now = Instant::now();
        self.rewinds.lock().retain(|_, deadline| *deadline > now);
        let changes = std::mem::take(&mut *self.progress.unwritten.lock());
        if changes.is_empty() {
            return;
        }

        if let Err(why) = self.write_progress(&changes).await {
            tracing::debug!(why, "could not gossip the offsets of groups; retrying");
            for (group, change) in changes {
                self.progress.mark_unwritten(&group, change);
            }
            return;
        }

        let deadline = Instant::now() + REPLICATION_TIMEOUT;
        for (group, change) in changes {
            if change == Change::Rewind {
                self.rewinds.lock().insert(group, deadline);
            }
        }
    }

    /// Waits until the reachable nodes have this node's progress.
    async fn until_replicated(&self, deadline: Instant) {
        let topic = self.topics.gossip_by_id(PROGRESS_ID);
        let Some(log) = topic.and_then(|it| it.own_log()) else {
            return;
        };
        let gossip = &self.gossip;
        let stored = gossip.until_on_disks(log.id, log.synced_end(), RequiredDisks::All, deadline);
        if let Err(error) = stored.await {
            tracing::debug!(%error, "some nodes do not have the rewind of a group yet");
        }
    }

    async fn write_progress(&self, changes: &SortedMap<GroupName, Change>) -> Result<(), String> {
        let topic = match self.topics.gossip_by_id(PROGRESS_ID) {
            Some(topic) => topic,
            None => self.create_progress_topic().await?,
        };

        let catalog = self.node.catalog();
        for group in changes.keys() {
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
