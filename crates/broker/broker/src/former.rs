//! Uploads an edge node's messages from its *former* cluster: one that was lost, and then restored from a backup under
//! new ids. Only the messages that the backup lacks are uploaded.
//!
//! A restore turns each saved topic into a predecessor with the same creation time, partitions and offsets. The
//! creation time identifies the predecessor, and its final offsets show where the backup ends in each origin log. The
//! node uploads the rest of every log that it has, including the logs of the lost hubs. `lost.rs` does the same in a
//! cluster that has kept its ids.

mod lost;

use std::error::Error;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use broker_access::Permit;
use broker_api::error::{PublishError, TopicError};
use broker_nodes::directory::NodeProfile;
use broker_partitions::blocking::unblock;
use broker_partitions::metadata::{MetadataDb, TopicRow};
use broker_partitions::topic::Topic;
use broker_publish::StoredRange;
use catalog::Catalog;
use futures_util::FutureExt as _;
use links::prelude::*;
use model::{Mode, NodeId, PartitionId, PartitionIndex, Timestamp, TopicId, TopicName};
use seglog::Store;
use sorted::{Order as _, SortedSet};
use tokio::time::sleep;

use crate::services::Services;

const RETRY_INTERVAL: Duration = Duration::from_secs(2);
const NOT_UPLOADED: &str = "messages from before the restore are not uploaded yet";
/// The number of failed rounds between two warnings.
const ROUNDS_PER_WARNING: usize = 150;

type UploadError = Box<dyn Error + Send + Sync>;

/// The data that this node had as a member of another cluster.
#[derive(Debug)]
pub struct FormerClusterData {
    pub id: NodeId,
    pub catalog: Arc<Catalog>,
    /// The directory with its `hark.db`.
    pub directory: PathBuf,
    pub store: Arc<dyn Store>,
}

/// One link of a gossip topic in the former cluster: the topic between two changes of its mode or partitions.
struct FormerTopic {
    id: TopicId,
    name: TopicName,
    created: Timestamp,
    logs: Vec<PartitionId>,
}

impl Services {
    /// Uploads the former cluster's messages, retrying until all are uploaded. Fails only if the former data cannot be
    /// read.
    pub(crate) async fn upload_former(&self, former: FormerClusterData) -> Result<(), String> {
        *self.admin.former_upload.lock() = Some(NOT_UPLOADED.to_owned());

        let directory = former.directory.clone();
        let id = former.id;
        let read = unblock(move || read_metadata(&directory, id)).await;
        let (rows, subscriptions) = read.map_err(|_| "the node is stopping")??;
        let mut topics = Vec::from_iter(rows.iter().filter_map(|it| former.gossip_topic(it)));

        let mut has_subscribed = false;
        let mut has_delayed = true;
        for round in 0.. {
            let mut failure = None;
            if !has_subscribed {
                let subscribed =
                    self.gossip
                        .change_subscriptions(self.node.id(), &subscriptions, true);
                has_subscribed = subscribed.await.is_ok();
            }

            for topic in std::mem::take(&mut topics) {
                // A topic and its predecessors are uploaded oldest first, so postpone this one if the upload of an
                // older one has failed.
                if topics.iter().any(|it| it.name == topic.name) {
                    topics.push(topic);
                } else if let Err(error) = self.upload_topic(&former, &topic).await {
                    failure = Some(format!("topic '{}': {error}", topic.name));
                    topics.push(topic);
                }
            }

            if has_delayed && topics.is_empty() {
                let target = |name| async move { self.restored_topic(&name).await }.boxed();
                failure = self.scheduler.take_over(&former.store, &target).await.err();
                has_delayed = failure.is_some();
            }

            if has_subscribed && !has_delayed {
                break;
            }
            self.until_next_round(round, failure).await;
        }

        self.finish_upload();
        Ok(())
    }

    async fn until_next_round(&self, round: usize, failure: Option<String>) {
        if let Some(why) = failure {
            if round % ROUNDS_PER_WARNING == 1 {
                tracing::warn!(why, "{NOT_UPLOADED}; they are kept, and the node retries");
            }
            *self.admin.former_upload.lock() = Some(format!("{NOT_UPLOADED}: {why}"));
        }
        sleep(RETRY_INTERVAL).await;
    }

    fn finish_upload(&self) {
        *self.admin.former_upload.lock() = None;
        tracing::info!("the messages from before the restore are uploaded");
    }

    /// Returns the topic of this name. Creates a missing topic only once a restore has finished, because the restore
    /// would otherwise find the name taken.
    async fn restored_topic(&self, name: &TopicName) -> Result<Arc<Topic>, TopicError> {
        self.topics.refresh().await?;
        let catalog = self.node.catalog();
        let ids = || catalog.topics().map(|it| it.id);
        let is_restored = (catalog.rollback().is_some()
            || ids().any(|id| catalog.restored_at(id).is_some()))
            && ids().all(|id| catalog.restoring(id).is_none());
        match self.topics.topic(name) {
            Err(TopicError::Unknown(_)) if is_restored => {
                let created = self.topics.find_or_create_gossip(name, Permit::Node);
                Ok(created.await?.0)
            }
            found => found,
        }
    }

    async fn upload_topic(
        &self,
        former: &FormerClusterData,
        topic: &FormerTopic,
    ) -> Result<(), UploadError> {
        let mut ranges = self.whole_logs(&former.store, topic.logs.clone()).await?;
        if ranges.is_empty() {
            return Ok(());
        }
        let target = self.restored_topic(&topic.name).await?;
        if let Some(same) = self.topics.gossip_by_id(topic.id) {
            // The cluster has kept its ids, but was started from copies of its data directories that are older than
            // this node's data.
            let held = self.gossip.logs_everywhere(&same).await;
            let lacking = ranges.iter().flat_map(|it| lost::lacking(&held, it));
            ranges = lacking.map(|(_, range)| range).collect();
        } else {
            let predecessors = self.topics.predecessors_of(&target);
            let restored = predecessors.iter().find(|it| it.created == topic.created);
            for StoredRange { log, offsets, .. } in &mut ranges {
                let saved_end = restored.and_then(|it| self.topics.span(it, log.index).end());
                offsets.start = offsets.start.max(saved_end.unwrap_or_default());
            }
        }
        ranges.retain(|it| !it.offsets.is_empty());
        let own = former.catalog.node(former.id);
        let own = own.map(|it| PartitionIndex(it.slot.0));
        self.upload_ranges(ranges, own, &target).await
    }

    /// Returns the full offset range of each of these logs, and omits the empty logs.
    async fn whole_logs(
        &self,
        store: &Arc<dyn Store>,
        logs: Vec<PartitionId>,
    ) -> Result<Vec<StoredRange>, PublishError> {
        let store = Arc::clone(store);
        let whole = move |log| {
            store.bounds(log).map(|it| StoredRange {
                store: Arc::clone(&store),
                log,
                offsets: it.start..it.end,
            })
        };
        let read = move |_: &_| logs.into_iter().map(whole).collect::<Result<Vec<_>, _>>();
        let ranges = self.node.try_on_disk(read).await;
        let mut ranges = ranges.map_err(PublishError::store_failed)?;
        ranges.retain(|it| !it.offsets.is_empty());
        Ok(ranges)
    }

    /// Publishes the records of `ranges` in `target`. `own` is the index of the origin log that this node has written
    /// itself.
    async fn upload_ranges(
        &self,
        ranges: Vec<StoredRange>,
        own: Option<PartitionIndex>,
        target: &Arc<Topic>,
    ) -> Result<(), UploadError> {
        if self.node.catalog().is_compacted(target.id) {
            self.publish.republish_values(&ranges, target).await?;
            return Ok(());
        }
        if target.needs_leaders() && ranges.iter().any(|it| own != Some(it.log.index)) {
            // Other edge nodes may upload the same logs, and a topic in leader mode would not detect the duplicates.
            return Err(
                "it is in leader mode; change it to gossip mode, at least for the upload".into(),
            );
        }
        for range in ranges {
            let partition = range.log.index;
            let Range { start, end } = range.offsets.clone();
            match target.as_gossip() {
                Some(target) => self.publish.upload(range, &target).await?,
                None => {
                    let skipped = SortedSet::new();
                    let republished = self.publish.republish(range, &skipped, start.get(), target);
                    republished.await?;
                }
            }
            tracing::info!(topic = %target.name, %partition, %start, %end, "uploaded messages that the cluster had lost");
        }
        Ok(())
    }
}

impl FormerClusterData {
    /// Returns `None` for a topic in leader mode.
    ///
    /// A topic that the former catalog does not know counts as a gossip topic. Unless that catalog was erased, such a
    /// topic is provisional: a gossip topic that was created without a majority.
    fn gossip_topic(&self, row: &TopicRow) -> Option<FormerTopic> {
        let known = self.catalog.topic_by_id(row.id);
        let name = known.map_or_else(|| row.name.clone(), |it| self.catalog.public_name(it));
        let is_gossip = known.is_none_or(|it| it.mode == Mode::Gossip);
        is_gossip.then(|| FormerTopic {
            id: row.id,
            name,
            created: known.map_or(row.created, |it| it.created),
            logs: row.held_ids(),
        })
    }
}

/// Returns the rows of the user topics in the order of their creation. Removes `copies` from their held partitions,
/// because those are local copies of leader-mode predecessors, and not origin logs.
fn origin_logs<'a>(
    rows: impl Iterator<Item = &'a TopicRow>,
    copies: &SortedSet<PartitionId>,
) -> Vec<TopicRow> {
    let mut rows = Vec::from_iter(rows.filter(|it| !it.name.is_internal()).cloned());
    for TopicRow { id, held, .. } in &mut rows {
        held.retain(|&index| !copies.contains(&PartitionId { topic: *id, index }));
    }
    rows.order_by_key(|it| it.created);
    rows
}

/// Returns the topics that a node has stored, and its subscriptions. Blocks on the disk.
fn read_metadata(
    directory: &std::path::Path,
    node: NodeId,
) -> Result<(Vec<TopicRow>, Vec<TopicName>), String> {
    let database = MetadataDb::open(directory, None).map_err(|it| it.to_string())?;
    let rows = database.topics().map_err(|it| it.to_string())?;
    let copies = database.copies().map_err(|it| it.to_string())?;
    let profiles = database.profiles().map_err(|it| it.to_string())?;
    let profiles = profiles
        .into_iter()
        .filter_map(|it| NodeProfile::from_stored(it).ok());
    let own = profiles.filter(|it| it.node == node);
    let subscriptions = own.flat_map(|it| it.subscriptions.into_keys());
    Ok((origin_logs(rows.values(), &copies), subscriptions.collect()))
}
