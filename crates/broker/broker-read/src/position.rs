//! The positions of groups, queues and sessions in a topic that has predecessors.
//!
//! The topic and each of its predecessors is a *link*. Such readers store their offsets under the id of each link, and
//! this module moves them from one link to the next.

mod lag;
mod seek;

use std::sync::Arc;

use broker_api::error::FetchError;
use broker_api::{GroupReset, ReadMode, ReadStart, is_unresolved};
use broker_partitions::topic::Topic;
use broker_topics::chain::Chain;
use links::prelude::*;
use model::{Offset, PartitionId, PartitionIndex, TopicId, TopicName};
use sorted::SortedMap;
use wire::Cursor;

pub use self::lag::TopicExtents;
pub use self::seek::ChainBounds;
use crate::ReadService;

type Positions = Vec<(PartitionId, Offset)>;
type Commits = SortedMap<PartitionId, Offset>;

impl ReadService {
    /// Returns the cursor at the start of the next link, if a reader at `positions` has finished the closed link `topic`.
    pub fn advance(
        &self,
        topic: TopicId,
        positions: &[(PartitionIndex, Offset)],
    ) -> Option<Cursor> {
        let next = self
            .topics
            .next_after(&*self.topics.by_id(topic)?, positions)?;
        Some(Cursor::new(self.topics.by_id(next)?.id, []))
    }

    /// Returns the ids of the links after `topic`. A cursor in any of those links is ahead of every cursor in `topic`.
    pub fn ids_ahead_of(&self, topic: TopicId) -> Vec<TopicId> {
        self.node.catalog().after(topic).collect()
    }

    /// Returns true if a record belongs to a predecessor, and has not reached this node's replica yet.
    pub fn is_still_to_arrive(&self, link: &Topic, index: PartitionIndex, offset: Offset) -> bool {
        let is_behind = link.replica(index).is_some_and(|log| log.end() <= offset);
        link.is_closed() && is_behind && !self.topics.span(link, index).is_finished_at(offset)
    }

    /// Returns the id of a topic's oldest link.
    pub fn oldest_link(&self, topic: TopicId) -> TopicId {
        let predecessors = self.node.catalog().before(topic);
        predecessors.first().copied().unwrap_or(topic)
    }

    /// Returns the link in which a queue continues while its coordinator is unavailable.
    ///
    /// That is the newest link that the queue has reached, if this node can read from there on by itself. Otherwise it
    /// is the current link, so that new messages are not delayed.
    pub fn link_to_continue(
        &self,
        topic: TopicId,
        has_reached: &dyn Fn(TopicId) -> bool,
    ) -> TopicId {
        let links = self.node.catalog().ids_of(topic);
        let reached = links.into_iter().rfind(|it| has_reached(*it));
        let chain = self.topics.by_id(topic).map(|it| self.topics.chain(&it));
        let is_readable = |link: &TopicId| chain.is_some_and(|it| it.is_local_from(*link));
        reached.filter(is_readable).unwrap_or(topic)
    }

    /// Returns the oldest link that a group has not finished, and the start position for the partitions of that link
    /// that have no commit.
    ///
    /// As a result, all members commit one link to its end before any member continues in the next. `commits` returns
    /// the group's commits in the given logs.
    pub async fn resume(
        &self,
        name: &TopicName,
        mut start: ReadStart,
        commits: &(dyn Fn(Vec<PartitionId>) -> Commits + Sync),
    ) -> Result<(Arc<Topic>, ReadStart), FetchError> {
        let current = self.topic_to_read(name, ReadMode::Subscribing).await?;
        let chain = self.topics.chain(&current);
        if chain.links().len() == 1 {
            return Ok((current, start));
        }

        let commits = commits(chain.log_ids());
        let has_commit = |link: &&Arc<Topic>| commits.keys().any(|id| id.topic == link.id);
        let first = match chain.links().iter().find(has_commit) {
            Some(first) => first.id,
            None => {
                let first = Box::pin(self.predecessor_at(&current, &start, None)).await;
                first.map_or(current.id, |it| it.id)
            }
        };

        for link in chain.links().iter().skip_while(|it| it.id != first) {
            let position = |index| {
                (
                    index,
                    commits
                        .get(&link.partition_id(index))
                        .copied()
                        .unwrap_or_default(),
                )
            };
            let positions = (0..chain.partitions_in(link))
                .map(PartitionIndex)
                .map(position);
            if self
                .topics
                .next_after(link, &Vec::from_iter(positions))
                .is_none()
            {
                return Ok((Arc::clone(link), start));
            }
            start = ReadStart::Earliest;
        }

        Ok((current, start))
    }

    /// Resolves `start` to current offsets, omitting unresolved partitions. An empty origin log starts at offset 0.
    pub async fn initial_offsets(
        &self,
        topic: &Arc<Topic>,
        partitions: &[PartitionIndex],
        start: &ReadStart,
    ) -> Result<Positions, FetchError> {
        let mut begun = self.located(topic, partitions, start).await?;
        begun.retain(|(_, at)| !is_unresolved(*at));
        Ok(with_empty_logs(topic, partitions, begun))
    }

    /// Returns the commits of a group that has read nothing.
    pub async fn earliest_offsets(&self, chain: &Chain) -> Result<Positions, FetchError> {
        let oldest = chain.links().first().unwrap_or_else(|| chain.current());
        self.initial_offsets(
            oldest,
            &Vec::from_iter(oldest.indexes()),
            &ReadStart::Earliest,
        )
        .await
    }

    /// Returns the offsets to commit in order to reset a group, in the topic and in all its predecessors.
    pub async fn positions_after(
        &self,
        reset: &GroupReset,
        commits: &Commits,
    ) -> Result<Positions, FetchError> {
        let name = &reset.topic;
        let chosen = reset.partition.as_ref().map(std::slice::from_ref);
        let mode = ReadMode::Subscribing;
        let first = self.link_to_read(name, &reset.start, chosen, mode).await?;
        let chain = self.topics.chain(&self.topic_to_read(name, mode).await?);
        if let Some(partition) = reset.partition.filter(|it| it.0 >= chain.partitions()) {
            let topic = name.to_string();
            return Err(FetchError::Partition { topic, partition });
        }

        let has_commit = |link: &Arc<Topic>| commits.keys().any(|id| id.topic == link.id);
        let passed = chain.links().iter().position(has_commit).unwrap_or(0);
        // Links before the one that contains `start` count as fully read, and later ones as unread.
        let mut start_in_next = &ReadStart::Latest;
        let mut positions = Vec::new();
        for (at, link) in chain.links().iter().enumerate() {
            let mut start = start_in_next;
            if link.id == first.id {
                start = &reset.start;
                start_in_next = &ReadStart::Earliest;
            }

            let is_moved = |index: &PartitionIndex| reset.partition.is_none_or(|it| it == *index);
            let (moved, others): (Vec<_>, Vec<_>) = link.indexes().partition(is_moved);
            positions.extend(self.positions_at(link, &moved, start).await?);
            // The group began reading in a later link. A new commit in this link must not rewind the other partitions,
            // so commit those at their ends.
            if at < passed {
                positions.extend(self.positions_at(link, &others, &ReadStart::Latest).await?);
            }
        }

        Ok(positions)
    }

    async fn positions_at(
        &self,
        link: &Arc<Topic>,
        partitions: &[PartitionIndex],
        start: &ReadStart,
    ) -> Result<Positions, FetchError> {
        if partitions.is_empty() {
            return Ok(Vec::new());
        }
        let mut found = self.all_positions(link, partitions, start).await?;
        for (index, at) in found.iter_mut().filter(|(_, at)| *at == Offset::ZERO) {
            *at = first_used_offset(link, *index);
        }
        Ok(with_empty_logs(link, partitions, found))
    }
}

/// Returns the first offset after the unused offsets at the start of an origin log.
///
/// A reset commits this offset instead of 0, because group descriptions would hide a commit at 0 and its lag.
fn first_used_offset(topic: &Topic, index: PartitionIndex) -> Offset {
    let holes = topic.led(index).map(|log| log.origin.skipped.ranges());
    let mut holes = holes.into_iter().flatten();
    let first = holes.find(|(from, _)| *from == Offset::ZERO);
    first.map_or(Offset::ZERO, |(_, to)| to)
}

/// Adds offset 0 for a gossip topic's empty origin logs, so that all their future records are read.
fn with_empty_logs(
    topic: &Topic,
    partitions: &[PartitionIndex],
    found: Vec<(PartitionIndex, Offset)>,
) -> Positions {
    let mut places = SortedMap::from_iter(found);
    if topic.gains_partitions() {
        for index in partitions {
            places.entry(*index).or_default();
        }
    }
    let places = places.into_iter();
    places
        .map(|(index, at)| (topic.partition_id(index), at))
        .collect()
}
