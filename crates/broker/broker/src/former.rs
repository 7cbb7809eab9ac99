//! Uploads the messages that an edge node has from a cluster which was lost, as far as the restored one lacks them.
//!
//! A restore keeps the creation times, partitions and offsets of a topic's links, so they show where the backup has ended in
//! each origin log. The node uploads the rest of every log that it has, also those of the lost hubs.

mod compacted;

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
use model::{Mode, NodeId, PartitionId, Timestamp, TopicName};
use seglog::Store;
use sorted::Order as _;
use tokio::time::sleep;

use crate::services::Services;

const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// The number of failed rounds between two warnings.
const ROUNDS_PER_WARNING: usize = 150;

/// The data that this node had as a member of another cluster.
#[derive(Debug)]
pub struct FormerNode {
    pub id: NodeId,
    pub catalog: Arc<Catalog>,
    /// The directory with its `hark.db`.
    pub directory: PathBuf,
    pub store: Arc<dyn Store>,
}

/// A gossip topic of the former cluster, between two of its changes.
struct FormerTopic {
    name: TopicName,
    created: Timestamp,
    logs: Vec<PartitionId>,
}

impl Services {
    /// Returns once all is uploaded, or if the former data cannot be read.
    pub(crate) async fn upload_former(&self, former: FormerNode) -> Result<(), String> {
        let (directory, id) = (former.directory.clone(), former.id);
        let read = unblock(move || read_metadata(&directory, id)).await;
        let (rows, subscriptions) = read.map_err(|_| "the node is stopping")??;
        let mut topics = Vec::from_iter(rows.iter().filter_map(|it| former.gossip_topic(it)));
        topics.order_by_key(|it| it.created);
        let (mut has_subscribed, mut has_delayed) = (false, true);
        for round in 0.. {
            let mut failure = None;
            if !has_subscribed {
                let subscribed =
                    self.gossip
                        .change_subscriptions(self.node.id(), &subscriptions, true);
                has_subscribed = subscribed.await.is_ok();
            }
            let mut pending = Vec::<FormerTopic>::new();
            for topic in topics {
                // The links of one topic go in their order.
                if pending.iter().any(|it| it.name == topic.name) {
                    pending.push(topic);
                } else if let Err(error) = self.upload_topic(&former, &topic).await {
                    failure = Some(format!("topic '{}': {error}", topic.name));
                    pending.push(topic);
                }
            }
            topics = pending;
            if has_delayed && topics.is_empty() {
                let target = |name| async move { self.restored_topic(&name).await }.boxed();
                failure = self.scheduler.take_over(&former.store, &target).await.err();
                has_delayed = failure.is_some();
            }
            if has_subscribed && !has_delayed {
                break;
            }
            if let Some(why) = failure.filter(|_| round % ROUNDS_PER_WARNING == 1) {
                tracing::warn!(
                    why,
                    "messages from before the restore are not uploaded yet; they are kept, and the node retries"
                );
            }
            sleep(RETRY_INTERVAL).await;
        }
        tracing::info!("the messages from before the restore are uploaded");
        Ok(())
    }

    /// Returns the topic of this name. Creates a missing one only after a restore, which would otherwise find the name taken.
    async fn restored_topic(&self, name: &TopicName) -> Result<Arc<Topic>, TopicError> {
        self.topics.refresh().await?;
        let catalog = self.node.catalog();
        let is_restored = catalog
            .topics()
            .any(|it| catalog.restored_at(it.id).is_some())
            && catalog
                .topics()
                .all(|it| catalog.restoring(it.id).is_none());
        match self.topics.topic(name) {
            Err(TopicError::Unknown(_)) if is_restored => Ok(self
                .topics
                .find_or_create_gossip(name, Permit::Node)
                .await?
                .0),
            found => found,
        }
    }

    async fn upload_topic(
        &self,
        former: &FormerNode,
        topic: &FormerTopic,
    ) -> Result<(), PublishError> {
        let (store, logs) = (Arc::clone(&former.store), topic.logs.clone());
        let bounds = self.node.try_on_disk(move |_| {
            let bounds = logs
                .into_iter()
                .map(|log| store.bounds(log).map(|it| (log, it)));
            bounds.collect::<Result<Vec<_>, _>>()
        });
        let mut bounds = bounds.await.map_err(PublishError::store_failed)?;
        bounds.retain(|(_, it)| it.start < it.end);
        if bounds.is_empty() {
            return Ok(());
        }
        let target = self.restored_topic(&topic.name).await?;
        let predecessors = self.topics.predecessors_of(&target);
        let restored = predecessors.iter().find(|it| it.created == topic.created);
        let restored = restored.and_then(|it| self.topics.succession(it));
        let own = former.catalog.node(former.id).map(|it| it.slot.0);
        let mut ranges = Vec::from_iter(bounds.into_iter().map(|(log, bounds)| {
            let saved_end = restored.as_ref().and_then(|it| it.end_of(log.index));
            StoredRange {
                store: Arc::clone(&former.store),
                log,
                offsets: bounds.start.max(saved_end.unwrap_or_default())..bounds.end,
            }
        }));
        ranges.retain(|it| !it.offsets.is_empty());
        if former
            .catalog
            .is_compacted(topic.logs.first().map_or(target.id, |it| it.topic))
        {
            return self.upload_newer_values(ranges, &target).await;
        }
        for range in ranges {
            let messages = match target.as_gossip() {
                Some(target) => self.publish.upload(range, &target).await?,
                // Other sites would upload the same messages, and nothing would notice that.
                None if own != Some(range.log.index.0) => continue,
                None => {
                    let seed = range.offsets.start.get();
                    self.publish
                        .republish(range, &Default::default(), seed, &target)
                        .await?
                }
            };
            tracing::info!(topic = %topic.name, messages, "uploaded messages that the backup lacks");
        }
        Ok(())
    }
}

impl FormerNode {
    /// A topic that the catalog does not know is a provisional one.
    fn gossip_topic(&self, row: &TopicRow) -> Option<FormerTopic> {
        let known = self.catalog.topic_by_id(row.id);
        let name = known.map_or_else(|| row.name.clone(), |it| self.catalog.public_name(it));
        let is_gossip = known.is_none_or(|it| it.mode == Mode::Gossip);
        (is_gossip && !name.is_internal()).then(|| FormerTopic {
            name,
            created: known.map_or(row.created, |it| it.created),
            logs: row.held_ids(),
        })
    }
}

/// Returns the topics that a node has stored, and its subscriptions. Blocks on the disk.
fn read_metadata(
    directory: &std::path::Path,
    node: NodeId,
) -> Result<(Vec<TopicRow>, Vec<TopicName>), String> {
    let database = MetadataDb::open(directory, None).map_err(|it| it.to_string())?;
    let rows = database.topics().map_err(|it| it.to_string())?;
    let profiles = database.profiles().map_err(|it| it.to_string())?;
    let profiles = profiles
        .into_iter()
        .filter_map(|it| NodeProfile::from_stored(it).ok());
    let own = profiles.filter(|it| it.node == node);
    let subscriptions = own.flat_map(|it| it.subscriptions.into_keys());
    Ok((rows.into_values().collect(), subscriptions.collect()))
}
