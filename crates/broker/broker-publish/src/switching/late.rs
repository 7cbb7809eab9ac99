//! Republishes late messages: those that a node accepted for a gossip topic before learning of its change to leader
//! mode.
//!
//! Late messages lie in epochs that started after the change, at offsets above the successor's start. To keep offsets
//! increasing, the node republishes them to the successor and truncates the old log. Producer ids and sequence numbers
//! derive from the log, so a repeat after a crash is deduplicated.

use std::sync::Arc;

use broker_api::error::PublishError;
use broker_partitions::replica::Replica;
use broker_partitions::topic::GossipTopic;
use model::Offset;
use overlay::spread::Input;

use super::Switching;

/// The boundary between an origin log's regular and late messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LateBoundary {
    /// The end offset of the log before the change.
    pub(super) end: Offset,
    first: Offset,
}

impl LateBoundary {
    /// Finds the boundary among the offset ranges skipped between epochs.
    pub(super) fn find(skipped: &[(Offset, Offset)], limit: Offset) -> Option<Self> {
        let late = skipped.iter().filter(|(_, first)| *first > limit);
        late.min().map(|&(end, first)| Self { end, first })
    }
}

impl Switching {
    /// Republishes a log's late messages, if any, and truncates them from the log.
    pub(super) async fn move_late(
        &self,
        topic: &GossipTopic,
        log: &Arc<Replica>,
    ) -> Result<(), PublishError> {
        let limit = self.topics.late_limit(topic);
        let Some(late) =
            limit.and_then(|limit| LateBoundary::find(&log.origin.skipped.ranges(), limit))
        else {
            return Ok(());
        };
        // Without a successor the topic was deleted, so the messages are dropped.
        if let Some(next) = self.topics.by_name(&topic.name) {
            let (offsets, seed) = (late.first..log.synced_end(), late.first.get());
            let count = self.publish.republish(log.id, offsets, seed, &next).await?;
            tracing::info!(
                topic = %topic.name, messages = count,
                "republished messages that were accepted after the topic's mode changed"
            );
        }
        self.take_back(topic, log, late.end).await
    }

    /// Truncates late messages from replicas of other nodes' logs, once their origin has republished them.
    pub(super) async fn truncate_late_replicas(&self) {
        let mut topics = self.topics.gossip_topics();
        topics.retain(|topic| topic.is_superseded());
        for topic in topics {
            let (Some(after), Some(limit)) = (
                self.topics.succession(&topic),
                self.topics.late_limit(&topic),
            ) else {
                continue;
            };
            for log in topic.replicas() {
                let late = LateBoundary::find(&log.origin.skipped.ranges(), limit);
                if let Some(late) = late.filter(|_| after.end_of(log.id.index).is_some())
                    && let Err(error) = self.take_back(&topic, &log, late.end).await
                {
                    tracing::debug!(topic = %topic.name, %error, "could not truncate late messages; retrying");
                }
            }
        }
    }

    async fn take_back(
        &self,
        topic: &GossipTopic,
        log: &Arc<Replica>,
        end: Offset,
    ) -> Result<(), PublishError> {
        let taking = Arc::clone(log);
        let taken = self
            .node
            .try_on_disk(move |store| taking.take_back(store, end));
        taken.await.map_err(PublishError::store_failed)?;
        self.gossip.feed_machine(Input::Forget(topic.id));
        self.gossip.register_topic(topic);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epochs_that_began_after_the_change_are_late() {
        let offset = |at| Offset::new(at).unwrap();
        let range = |(end, first)| (offset(end), offset(first));
        // Newest first, the order in which they are found at startup.
        let epochs = [(205, 301), (120, 201), (0, 101)].map(range);
        for (limit, expected) in [
            (100, Some((0, 101))),
            (150, Some((120, 201))),
            (201, Some((205, 301))),
            (301, None),
        ] {
            let late = LateBoundary::find(&epochs, offset(limit));
            let found = late.map(|late| (late.end.get(), late.first.get()));
            assert_eq!(found, expected, "{limit}");
        }
    }
}
