//! Messages that a node has taken for a gossiped topic after that had been changed to leader mode, because it did not know of
//! the change.
//!
//! They lie in epochs that began after the change, at higher offsets than the topic that came next begins with. So that no
//! partition goes back, the node publishes them to the topic that has the name now, and takes them out of the old log. Each
//! batch has an identity that follows from the log: after a crash the same ones come again, and are taken once.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{Offset, PartitionIndex, ProducerEpoch, ProducerId, Record, Sequence, Timestamp};
use overlay::spread::Input;
use wire::batch::Producer;
use wire::{Batch, BatchBuilder};

use super::Switching;
use crate::error::PublishError;
use crate::replica::Replica;
use crate::topic::{GossipedTopic, Topic};

/// How much is read at once.
const READ_BYTES: usize = 1 << 20;
/// About how many bytes a batch has that is published again, unless a message is larger.
const BATCH_BYTES: usize = 256 << 10;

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
    pub(super) fn find(left_out: &[(Offset, Offset)], limit: Offset) -> Option<Self> {
        let late = left_out.iter().filter(|(_, first)| *first > limit);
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
        let Some(late) = limit.and_then(|limit| Late::find(&log.origin.left_out.ranges(), limit))
        else {
            return Ok(());
        };
        // Deleted with everything, if there is none.
        if let Some(next) = self.topics.by_name(&topic.name) {
            let own = match next.gossiped() {
                Some(next) => Some(self.gossip.begin_own_log(&next).await?),
                None => None,
            };
            let mut again = Again {
                next,
                own,
                id: ProducerId::drawn(overlay::draw(log.id, late.first.get())),
                partitions: BTreeMap::new(),
            };
            let count = self.publish_again(log, late.first, &mut again).await?;
            tracing::info!(
                topic = %topic.name, messages = count,
                "messages that came after the change of the topic's mode are published again"
            );
        }
        self.take_back(topic, log, late.end).await
    }

    async fn publish_again(
        &self,
        log: &Arc<Replica>,
        mut from: Offset,
        again: &mut Again,
    ) -> Result<u64, PublishError> {
        let (id, end, mut count) = (log.id, log.synced_end(), 0);
        let failed = |why: String| PublishError::Stopped(why);
        while from < end {
            let read = self
                .node
                .try_on_disk(move |store| store.read(id, from, READ_BYTES));
            let batches = read.await.map_err(failed)?;
            let Some(last) = batches.last().map(|batch| batch.header().last_offset) else {
                break;
            };
            for batch in batches.iter().filter(|batch| !batch.header().is_control) {
                let records = compress::records(batch);
                let records = records.map_err(|error| failed(error.to_string()))?;
                for item in records {
                    let (offset, record) = item.map_err(|error| failed(error.to_string()))?;
                    count += 1;
                    if let Some((index, batch)) = again.push(offset, &record)? {
                        self.publish.append_again(&again.next, index, batch).await?;
                    }
                }
            }
            from = last.saturating_add(1);
        }
        for (index, batch) in again.rest() {
            self.publish.append_again(&again.next, index, batch).await?;
        }
        Ok(count)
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
                let late = Late::find(&log.origin.left_out.ranges(), limit);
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
        taken.await.map_err(PublishError::Stopped)?;
        self.gossip.tell_machine(Input::Forget(topic.id));
        self.gossip.enter_topic(topic);
        Ok(())
    }
}

/// Messages on their way to the topic that came next.
struct Again {
    next: Arc<Topic>,
    /// This node's log, if that one is gossiped.
    own: Option<PartitionIndex>,
    id: ProducerId,
    /// The batches that are being filled, and the number that comes next.
    partitions: BTreeMap<PartitionIndex, (Sequence, BatchBuilder)>,
}

impl Again {
    /// Adds a message; gives the batch of its partition if that is full.
    fn push(
        &mut self,
        offset: Offset,
        record: &Record,
    ) -> Result<Option<(PartitionIndex, Batch)>, PublishError> {
        let count = self.next.partition_count().max(1);
        let index = match (self.own, &record.key) {
            (Some(own), _) => own,
            (None, Some(key)) => wire::partition_for_key(key, count),
            // Below the count, which is a u32.
            (None, None) => PartitionIndex((offset.get() % u64::from(count)) as u32),
        };
        let (id, new) = (self.id, || BatchBuilder::new(Timestamp::default()));
        let (next, builder) = self
            .partitions
            .entry(index)
            .or_insert_with(|| (Sequence::ZERO, new()));
        let is_full = builder.record_count() > 0 && builder.size() + record.size() > BATCH_BYTES;
        let full = is_full.then(|| std::mem::replace(builder, new()));
        let full = full.and_then(|full| finish(id, next, full));
        builder.push(record)?;
        Ok(full.map(|batch| (index, batch)))
    }

    fn rest(&mut self) -> Vec<(PartitionIndex, Batch)> {
        let (id, partitions) = (self.id, std::mem::take(&mut self.partitions));
        let rest = partitions.into_iter().filter_map(|(index, filled)| {
            let (mut next, builder) = filled;
            Some((index, finish(id, &mut next, builder)?))
        });
        rest.collect()
    }
}

fn finish(id: ProducerId, next: &mut Sequence, builder: BatchBuilder) -> Option<Batch> {
    let batch = builder.build()?;
    let producer = Producer {
        id,
        epoch: ProducerEpoch(0),
        base_sequence: *next,
    };
    *next = next.wrapping_add(batch.header().record_count);
    Some(batch.produced_by(producer))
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
