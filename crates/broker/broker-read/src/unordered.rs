//! Reads a topic for a table of keys, which can take its logs in any order; see [`wire::RecordVersion`].
//!
//! An ordinary reader finishes a predecessor before it continues in the successor. This reader keeps a position in the
//! topic and in each predecessor (each *link*), so that the read of a gossip topic never waits for records on another
//! node.

use std::sync::Arc;

use broker_api::error::FetchError;
use broker_api::{PollResponse, ReadPositions, ReadRequest, ReadStart};
use broker_partitions::topic::Topic;
use futures_util::future::BoxFuture;
use links::prelude::*;
use model::{PartitionIndex, TopicId};
use sorted::SortedSet;
use wire::Cursor;

use crate::ReadService;

/// A position in a topic and in each of its predecessors, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UnorderedCursor(Vec<Cursor>);

impl UnorderedCursor {
    /// Returns the [generation](wire::RecordVersion::generation) of the records that were read under this topic id.
    pub fn generation_of(&self, link: TopicId) -> usize {
        self.0.iter().take_while(|it| it.topic() != link).count()
    }

    pub(crate) fn link_of(&self, generation: usize) -> Option<TopicId> {
        self.0.get(generation).map(Cursor::topic)
    }

    /// Returns the number of offsets between an earlier cursor and this one.
    pub(crate) fn offsets_since(&self, earlier: &Self) -> u64 {
        let mut offsets = 0_u64;
        for (generation, cursor) in self.0.iter().enumerate() {
            for (index, position) in cursor.positions() {
                let before = earlier.0.get(generation).and_then(|it| it.position(*index));
                offsets = offsets.saturating_add(position.since(before.unwrap_or_default()));
            }
        }
        offsets
    }

    fn in_link(&mut self, link: TopicId) -> Option<&mut Cursor> {
        let generation = self.generation_of(link);
        if generation == self.0.len() {
            self.0.push(Cursor::new(link, []));
        }
        self.0.get_mut(generation)
    }
}

impl ReadService {
    /// Returns true if the records of a key can reach a reader out of order.
    pub(crate) fn may_reorder_keys(&self, topic: &Arc<Topic>) -> bool {
        let is_one_log = |it: &Arc<Topic>| it.needs_leaders() && it.partition_count() == 1;
        !self.topics.chain(topic).links().iter().all(is_one_log)
    }

    /// Returns the next records and the position after them. Ignores the positions of `request`.
    pub(crate) fn poll_unordered(
        &self,
        mut request: ReadRequest,
        mut cursor: UnorderedCursor,
    ) -> BoxFuture<'_, Result<(PollResponse, UnorderedCursor), FetchError>> {
        Box::pin(async move {
            let topic = self.topic_to_read(&request.topic, request.mode).await?;
            let mut polled = PollResponse::before_topic();
            request.stays_in_link = true;
            for link in self.topics.chain(&topic).links() {
                let partitions = self.partitions_to_read(&topic, link);
                let Some(position) = cursor.in_link(link.id) else {
                    continue;
                };
                if partitions.is_empty() || self.has_finished_link(link, &partitions, position) {
                    continue;
                }
                request.positions = ReadPositions::Start {
                    start: ReadStart::Cursor(position.clone()),
                    partitions: link.is_closed().then(|| partitions.clone()),
                };
                polled = self.poll(request.clone()).await?;

                let has_moved = polled.cursor != *position;
                position.clone_from(&polled.cursor);
                // In leader mode the links are read in order, so the successor is not read until this link is finished.
                let must_wait =
                    topic.needs_leaders() && !self.has_finished_link(link, &partitions, position);
                if has_moved || must_wait {
                    break;
                }
            }
            Ok((polled, cursor))
        })
    }

    /// Returns the partitions to read in `link`, which is `topic` or one of its predecessors. If `topic` is a gossip
    /// topic, omits the partitions whose leader is unavailable.
    fn partitions_to_read(&self, topic: &Topic, link: &Topic) -> Vec<PartitionIndex> {
        let away = if topic.needs_leaders() {
            Vec::new()
        } else {
            self.away(link, link.indexes())
        };
        let away = SortedSet::from_iter(away.iter().map(|it| it.partition));
        link.indexes().filter(|it| !away.contains(it)).collect()
    }

    fn has_finished_link(
        &self,
        link: &Topic,
        partitions: &[PartitionIndex],
        cursor: &Cursor,
    ) -> bool {
        let at = |index: &PartitionIndex| (*index, cursor.position(*index).unwrap_or_default());
        let positions = Vec::from_iter(partitions.iter().map(at));
        self.topics.next_after(link, &positions).is_some()
    }
}
