//! Deletes all records of a topic, in either mode.
//!
//! In leader mode, each leader deletes the records of its partition, and its followers do the same. An origin log has
//! no leader to coordinate that. Its end offset is recorded in the catalog instead, and each node trims its own replica
//! when it applies that change.

use std::sync::Arc;

use broker_api::error::{FetchError, TopicError};
use broker_api::{EmptyTopicOutcome, ReadStart};
use broker_partitions::topic::Topic;
use broker_topics::chain::Chain;
use catalog::{DELETED_AT_PROPERTY, EMPTIED_PROPERTY, emptied_text};
use links::prelude::*;
use model::{Mode, Offset, PartitionIndex, TopicName};
use sorted::SortedMap;
use tasks::join_all;

use super::logs::TRIMMED_AT_ONCE;
use super::{Admin, rpc};

impl Admin {
    pub(crate) async fn empty(&self, name: &TopicName) -> Result<EmptyTopicOutcome, FetchError> {
        self.topics.refresh().await?;
        let chain = self.topics.chain(&self.topics.topic(name)?);

        // Find all end offsets before the first deletion, so that nothing is deleted if a partition is unavailable.
        let mut led = Vec::new();
        let mut logs = SortedMap::new();
        let mut emptied = EmptyTopicOutcome::default();
        for link in chain.links() {
            if link.needs_leaders() {
                let ends = self.led_ends(&chain, link).await?;
                self.count_led(link, &ends, &mut emptied).await;
                led.extend(ends.into_iter().map(|end| (link, end)));
            } else {
                let described = self.describe_partitions(link).await;
                emptied.deleted += described.iter().filter_map(|it| it.records()).sum::<u64>();
                raise(&mut logs, self.origin_ends(&chain, link).await);
            }
        }

        if !logs.is_empty() {
            self.record_origin_starts(chain.current(), logs).await?;
        }

        led.retain(|(_, (_, end))| *end > Offset::ZERO);
        for chunk in led.chunks(TRIMMED_AT_ONCE) {
            let deletions = chunk
                .iter()
                .map(|(link, (index, end))| self.delete_records_of(link, *index, *end));
            if let Some(error) = join_all(deletions).await.into_iter().find_map(Result::err) {
                self.note_deletion(chain.current()).await;
                return Err(error);
            }
        }

        self.trim_everywhere(chain.current()).await;
        Ok(emptied)
    }

    /// Applies a deletion of records on this node, and asks the live hubs to apply it now. Edge nodes, and hubs that do
    /// not respond, apply it when they see it in the catalog.
    pub(super) async fn trim_everywhere(&self, topic: &Topic) {
        self.note_deletion(topic).await;
        let id = topic.id;
        let revision = self.node.catalog().revision();
        self.trimmer.trim_emptied(id).await;
        let hubs = self.node.other_hubs().into_iter();
        let hubs = hubs.filter(|it| self.node.is_up(*it));
        join_all(hubs.map(|node| rpc::trim_emptied(&self.remote, node, revision, id))).await;
    }

    /// Records the time of a deletion in the catalog, so that backups can tell it from expiry. The records are gone
    /// either way, so a failure is only logged.
    pub(super) async fn note_deletion(&self, topic: &Topic) {
        let now = self.node.time().as_millis().to_string();
        let noted = self
            .topics
            .set_own_property(topic, DELETED_AT_PROPERTY, now);
        if self.node.can_propose()
            && let Err(error) = noted.await
        {
            tracing::warn!(topic = %topic.name, %error, "could not note a deletion of records; a backup may take it for retention");
        }
    }

    async fn led_ends(
        &self,
        chain: &Chain,
        link: &Arc<Topic>,
    ) -> Result<Vec<(PartitionIndex, Offset)>, FetchError> {
        let indexes = Vec::from_iter((0..chain.partitions_in(link)).map(PartitionIndex));
        self.read
            .all_positions(link, &indexes, &ReadStart::Latest)
            .await
    }

    /// Counts the records before `ends` as deleted. If a log has an open transaction, counts its records after `ends`
    /// as kept.
    async fn count_led(
        &self,
        link: &Topic,
        ends: &[(PartitionIndex, Offset)],
        emptied: &mut EmptyTopicOutcome,
    ) {
        let logs = self.read.exact_extents(link, ends.to_vec()).await;
        for (index, end) in ends {
            if let Some(Ok(log)) = logs.get(index) {
                emptied.deleted += log.records(Offset::ZERO..*end);
                emptied.kept += log
                    .held_from()
                    .map_or(0, |_| log.records(*end..log.extent.end));
            }
        }
    }

    /// Returns the highest end offset of each origin log among the replicas on reachable nodes.
    async fn origin_ends(
        &self,
        chain: &Chain,
        link: &Arc<Topic>,
    ) -> SortedMap<PartitionIndex, Offset> {
        let mut ends = SortedMap::from_iter(link.replicas().map(|it| (it.id.index, it.end())));
        let mut others = self.node.others();
        others.retain(|it| self.node.is_up(*it));
        let asked = others.into_iter().map(|node| {
            let limit = self.remote.request_timeout(node);
            rpc::replicas(&self.remote, node, link.id, Mode::Gossip, limit)
        });
        for (logs, _) in join_all(asked).await.into_iter().flatten() {
            raise(&mut ends, logs.iter().map(|it| (it.index, it.extent.end)));
        }
        // This is a predecessor, so delete only up to each log's final offset. Any messages above that offset are
        // republished in the successor, which uses the same offsets for other records.
        if chain.succession(link).is_some() {
            let last = |(index, _): (PartitionIndex, _)| {
                let span = self.topics.span(link, index);
                span.is_final().then(|| (index, span.limit()))
            };
            return ends.into_iter().filter_map(last).collect();
        }
        ends
    }

    /// Raises the start offsets of these origin logs in the catalog. Every node deletes the records before those
    /// offsets from its replicas.
    pub(super) async fn record_origin_starts(
        &self,
        topic: &Topic,
        starts: SortedMap<PartitionIndex, Offset>,
    ) -> Result<(), TopicError> {
        self.topics
            .set_own_property(topic, EMPTIED_PROPERTY, emptied_text(&starts))
            .await
    }
}

fn raise(
    ends: &mut SortedMap<PartitionIndex, Offset>,
    others: impl IntoIterator<Item = (PartitionIndex, Offset)>,
) {
    for (index, end) in others.into_iter().filter(|(_, end)| *end > Offset::ZERO) {
        let known = ends.entry(index).or_default();
        *known = end.max(*known);
    }
}
