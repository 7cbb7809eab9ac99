//! Messages that a node has taken for a gossiped topic after that had been changed to leader mode, because it did not know of
//! the change.
//!
//! They lie in epochs that began after the change, at higher offsets than the topic that came next begins with. So that no
//! partition goes back, the node publishes them to the topic that has the name now, and takes them out of the old log. Each
//! batch has an identity that follows from the log: after a crash the same ones come again, and are taken once.

use std::sync::Arc;

use model::Offset;
use overlay::spread::Input;

use super::Switching;
use crate::error::PublishError;
use crate::replica::Replica;
use crate::topic::GossipedTopic;

/// What a log has from after the change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Late {
    /// Where the log ended before.
    pub(super) end: Offset,
    /// The first message that came later.
    first: Offset,
}

impl Late {
    /// Finds it by the offsets between the epochs of a log.
    pub(super) fn find(skipped: &[(Offset, Offset)], limit: Offset) -> Option<Self> {
        let late = skipped.iter().filter(|(_, first)| *first > limit);
        let (end, first) = late.min()?;
        Some(Self {
            end: *end,
            first: *first,
        })
    }
}

impl Switching {
    /// Publishes what this node has taken too late, if anything, and takes it out of the log.
    pub(super) async fn move_late(
        &self,
        topic: &GossipedTopic,
        log: &Arc<Replica>,
    ) -> Result<(), PublishError> {
        let limit = self.topics.late_limit(topic);
        let Some(late) = limit.and_then(|limit| Late::find(&log.origin.skipped.ranges(), limit))
        else {
            return Ok(());
        };
        // Deleted with everything, if there is none.
        if let Some(next) = self.topics.by_name(&topic.name) {
            let (offsets, seed) = (late.first..log.synced_end(), late.first.get());
            let count = self.publish.republish(log.id, offsets, seed, &next).await?;
            tracing::info!(
                topic = %topic.name, messages = count,
                "messages that came after the change of the topic's mode are published again"
            );
        }
        self.take_back(topic, log, late.end).await
    }

    /// Drops the copies of what other nodes have taken too late, once these have published it again.
    pub(super) async fn drop_late_copies(&self) {
        let mut topics = self.topics.gossiped();
        topics.retain(|topic| topic.is_former());
        for topic in topics {
            let (Some(after), Some(limit)) = (
                self.topics.succession(&topic),
                self.topics.late_limit(&topic),
            ) else {
                continue;
            };
            for log in topic.replicas() {
                let late = Late::find(&log.origin.skipped.ranges(), limit);
                if let Some(late) = late.filter(|_| after.end_of(log.id.index).is_some())
                    && let Err(error) = self.take_back(&topic, &log, late.end).await
                {
                    tracing::debug!(topic = %topic.name, %error, "late messages are not dropped yet");
                }
            }
        }
    }

    async fn take_back(
        &self,
        topic: &GossipedTopic,
        log: &Arc<Replica>,
        end: Offset,
    ) -> Result<(), PublishError> {
        let taking = Arc::clone(log);
        let taken = self
            .node
            .try_on_disk(move |store| taking.take_back(store, end));
        taken.await.map_err(PublishError::store_failed)?;
        self.gossip.tell_machine(Input::Forget(topic.id));
        self.gossip.enter_topic(topic);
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
        // Newest first, as they are found at the start.
        let epochs = [(205, 301), (120, 201), (0, 101)].map(range);
        for (limit, expected) in [
            (100, Some((0, 101))),
            (150, Some((120, 201))),
            (201, Some((205, 301))),
            (301, None),
        ] {
            let late = Late::find(&epochs, offset(limit));
            let found = late.map(|late| (late.end.get(), late.first.get()));
            assert_eq!(found, expected, "{limit}");
        }
    }
}
