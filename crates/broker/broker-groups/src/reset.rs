//! Moves a group to another position in a topic.

use std::sync::Arc;

use broker_api::error::{FetchError, GroupError};
use broker_api::{GroupDescription, GroupReset, ReadMode, ReadStart};
use broker_partitions::topic::Topic;
use groups::GroupName;
use model::{Offset, PartitionId, PartitionIndex};
use sorted::SortedMap;

use super::Groups;
use super::commit::Positions;
use super::coordinator::Coordinator;
use super::initial_offsets::with_empty_logs;
use super::member::new_name;

impl Groups {
    pub(crate) async fn reset_group(
        &self,
        coordinator: &Coordinator,
        reset: &GroupReset,
    ) -> Result<GroupDescription, GroupError> {
        let group = new_name::<GroupName>(&reset.group)?;
        if let Some(queue) = coordinator.queues.get(&group) {
            return self.queues.reset(&queue, reset).await;
        }
        let mut described = self.group(coordinator, group.as_str())?;
        let mut commits = coordinator.commits(&group, None);
        let positions = self.positions_after(reset, &commits).await?;
        if reset.is_dry_run {
            commits.extend(positions);
            described.commits = self.positions_of(commits);
            return Ok(described);
        }
        self.set_positions(coordinator, &group, positions).await?;
        self.group(coordinator, group.as_str())
    }

    /// Returns the commits that a reset stores, in all links of the topic.
    async fn positions_after(
        &self,
        reset: &GroupReset,
        commits: &SortedMap<PartitionId, Offset>,
    ) -> Result<Positions, FetchError> {
        let (name, chosen) = (
            &reset.topic,
            reset.partition.as_ref().map(std::slice::from_ref),
        );
        let mode = ReadMode::Subscribing;
        let first = self
            .read
            .link_to_read(name, &reset.start, chosen, mode)
            .await?;
        let chain = self
            .topics
            .chain(&self.read.topic_to_read(name, mode).await?);
        if let Some(partition) = reset.partition.filter(|it| it.0 >= chain.partitions()) {
            let topic = name.to_string();
            return Err(FetchError::Partition { topic, partition });
        }
        let has_commit = |link: &Arc<Topic>| commits.keys().any(|id| id.topic == link.id);
        let passed = chain.links().iter().position(has_commit).unwrap_or(0);
        // Links before the one that contains `start` count as fully read, and later ones as unread.
        let (mut start_in_next, mut positions) = (&ReadStart::Latest, Vec::new());
        for (at, link) in chain.links().iter().enumerate() {
            let mut start = start_in_next;
            if link.id == first.id {
                (start, start_in_next) = (&reset.start, &ReadStart::Earliest);
            }
            let is_moved = |index: &PartitionIndex| reset.partition.is_none_or(|it| it == *index);
            let (moved, others): (Vec<_>, Vec<_>) = link.indexes().partition(is_moved);
            positions.extend(self.positions_at(link, &moved, start).await?);
            // The group had begun after this link. A commit in it must not send the other partitions back.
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
        let mut found = self.read.all_positions(link, partitions, start).await?;
        for (index, at) in found.iter_mut().filter(|(_, at)| *at == Offset::ZERO) {
            *at = first_used_offset(link, *index);
        }
        Ok(with_empty_logs(link, partitions, found))
    }
}

/// Skips the unused offsets at the start of an origin log. Descriptions hide a commit of 0 there, and so its lag.
fn first_used_offset(topic: &Topic, index: PartitionIndex) -> Offset {
    let holes = topic.led(index).map(|log| log.origin.skipped.ranges());
    let mut holes = holes.into_iter().flatten();
    let first = holes.find(|(from, _)| *from == Offset::ZERO);
    first.map_or(Offset::ZERO, |(_, to)| to)
}
