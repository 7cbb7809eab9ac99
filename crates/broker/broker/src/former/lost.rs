//! Uploads the records that an edge node has and its hubs have lost. The hubs can lose records when they start from
//! copied data directories, or in a recovery.
//!
//! In that case ids and offsets remain valid, and gossip sends the node's own logs as usual. The lost records of
//! another node's log cannot be put back at their offsets, because that node skips the offsets that it has lost. Such
//! records are published again, and removed from the local replica. The same is done for topics that the cluster does
//! not know.

use std::sync::Arc;

use broker_access::Permit;
use broker_api::error::PublishError;
use broker_partitions::metadata::TopicRow;
use broker_partitions::replica::Replica;
use broker_partitions::topic::GossipTopic;
use broker_partitions::topic::gossiped::origin_of;
use broker_publish::StoredRange;
use broker_topics::log_extent::LogExtent;
use model::Offset;
use sorted::Order as _;
use tasks::join_all;

use super::{NOT_UPLOADED, UploadError, origin_logs};
use crate::services::Services;

impl Services {
    /// Uploads the lost records of all topics, retrying until all are uploaded.
    pub(crate) async fn upload_lost(&self) {
        *self.admin.former_upload.lock() = Some(NOT_UPLOADED.to_owned());
        let inventory = self.topics.applied.inventory.lock().await;
        let mut rows = origin_logs(inventory.rows.values(), &inventory.copies);
        drop(inventory);
        for round in 0.. {
            let mut failure = None;
            for row in std::mem::take(&mut rows) {
                if let Err(error) = self.upload_lost_of(&row).await {
                    failure = Some(format!("topic '{}': {error}", row.name));
                    rows.push(row);
                }
            }
            if failure.is_none() {
                break;
            }
            self.until_next_round(round, failure).await;
        }
        self.publish.has_uploaded.get_or_init(|| ());
        self.finish_upload();
    }

    async fn upload_lost_of(&self, row: &TopicRow) -> Result<(), UploadError> {
        self.topics.refresh().await?;
        let own = self.node.own_slot().ok_or("this node is not registered")?;
        if let Some(topic) = self.topics.gossip_by_id(row.id) {
            let mut outcome = Ok(());
            for log in Vec::from_iter(topic.replicas().filter(|it| it.id.index != own)) {
                outcome = outcome.and(self.upload_lost_records(&topic, log).await);
            }
            return outcome;
        }
        if self.node.catalog().is_id_used(row.id) {
            return Ok(());
        }
        let ranges = self.whole_logs(&self.node.store, row.held_ids()).await?;
        if !ranges.is_empty() {
            let target = self.topics.find_or_create_gossip(&row.name, Permit::Node);
            let (target, _) = target.await?;
            self.upload_ranges(ranges, Some(own), &target).await?;
        }
        let inventory = &mut *self.topics.applied.inventory.lock().await;
        if !self.reconciler.drop_topic(row.id, inventory).await {
            return Err("its uploaded messages cannot be deleted".into());
        }
        Ok(())
    }

    async fn upload_lost_records(
        &self,
        topic: &GossipTopic,
        log: Arc<Replica>,
    ) -> Result<(), UploadError> {
        // Read the local range before asking the hubs, so that their answers cover everything this node has received
        // from them.
        let local = self.publish.stored_range(log.id, log.start()..log.end());
        let hubs = self.node.other_hubs();
        let answers = join_all(hubs.iter().map(|it| self.gossip.logs_on(*it, topic))).await;
        let lacking = lacking(
            &Vec::from_iter(answers.iter().flatten().flatten().cloned()),
            &local,
        );

        let end = lacking.last().map(|it| it.0);
        let mut lost = Vec::new();
        let catalog = self.node.catalog();
        let writer = origin_of(&catalog, log.id.index);
        // After a change of mode, records beyond the hubs' end of a log are republished in the successor as late
        // messages, so they are not uploaded here. The exception is a log that a hub writes.
        let is_late = topic.is_closed() && writer.is_none_or(|it| catalog.is_edge(it));
        for (from, range) in lacking {
            if !(is_late && Some(from) == end) && self.has_records(range.clone()).await? {
                lost.push((from, range));
            }
        }

        let Some(&(fork, _)) = lost.first() else {
            return Ok(());
        };
        let Some(&(last, _)) = lost.last() else {
            return Ok(());
        };

        // A hub that is down may still have the records. Their writer may have them too, because an edge node sends its
        // own log when it rejoins.
        let silent = hubs.iter().zip(&answers).find(|(_, it)| it.is_none());
        let sender = writer.filter(|it| Some(last) == end && catalog.is_edge(*it));
        if let Some(node) = silent.map(|(hub, _)| *hub).or(sender) {
            return Err(format!("node {node} may still have them; start or remove it").into());
        }

        let ranges = lost.into_iter().map(|(_, range)| range).collect();
        let target = self.topics.topic(&topic.name)?;
        self.upload_ranges(ranges, None, &target).await?;

        // Remove the uploaded records from the local replica, or local readers would get them twice.
        log.until(|| log.is_written()).await;
        let truncated = self.node.try_on_disk(move |store| log.end_at(store, fork));
        truncated.await?;
        self.gossip.attach_again(topic.id);
        Ok(())
    }

    async fn has_records(&self, mut range: StoredRange) -> Result<bool, PublishError> {
        while let Some(records) = self.publish.read_next(&mut range).await? {
            if !records.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Returns the parts of `range` that the longest of the `held` replicas lacks: the offsets that it has skipped, and
/// finally those after its end.
///
/// Each part comes with the offset at which the replica's hole starts, which may lie before `range`. Parts may be
/// empty.
pub(super) fn lacking(held: &[LogExtent], range: &StoredRange) -> Vec<(Offset, StoredRange)> {
    let held = held.iter().filter(|it| it.index == range.log.index);
    let longest = held.max_by_key(|it| it.extent.end);
    let mut holes = longest.map(|it| it.skipped.clone()).unwrap_or_default();
    holes.push((
        longest.map(|it| it.extent.end).unwrap_or_default(),
        range.offsets.end,
    ));
    holes.order_by_key(|it| it.0);
    let part = |(from, to): (Offset, Offset)| {
        let mut part = range.clone();
        part.offsets = from.max(range.offsets.start)..to.min(range.offsets.end);
        (from, part)
    };
    holes.into_iter().map(part).collect()
}
