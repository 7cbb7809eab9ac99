//! The offsets at which a member's read starts.

use broker_api::error::GroupError;
use broker_api::{ReadStart, is_unresolved};
use model::{Offset, PartitionIndex};
use sorted::SortedMap;

use super::PollAttempt;
use crate::Groups;

impl Groups {
    /// Returns the group's commits in the granted partitions, or the positions of `after` where those are further.
    /// A partition without either starts at the earliest record, if the poll says so or it is newer than the group.
    pub(super) async fn member_positions(
        &self,
        attempt: &PollAttempt<'_>,
    ) -> Result<Vec<(PartitionIndex, Offset)>, GroupError> {
        let (coordinator, slot) = (attempt.coordinator, attempt.slot);
        let (topic, poll, membership) = (attempt.topic, attempt.poll, attempt.membership);
        let (granted, after) = (&attempt.grant.partitions, attempt.claim.after);
        let never_commits = attempt.options.never_commits;
        let mut commits = coordinator.commits(&slot.group, Some(granted.clone()));
        let needs_commits = poll.start != ReadStart::Earliest
            || commits.is_empty() && self.keeps_records_for_groups(topic);
        if needs_commits && commits.len() < granted.len() && !never_commits {
            let start = &poll.start;
            let begun =
                self.commit_initial_offsets(coordinator, slot, membership, topic, granted, start);
            commits = Box::pin(begun).await?;
        }
        let commits = commits.into_iter().map(|(id, at)| (id.index, at));
        let mut positions: SortedMap<PartitionIndex, Offset> = commits.collect();
        for id in granted {
            if let Some(at) = after.and_then(|after| after.position(id.index))
                && !is_unresolved(at)
            {
                let next = positions.entry(id.index).or_insert(at);
                *next = at.max(*next);
            }
        }

        let unknown = granted.iter().map(|id| id.index);
        let unknown = unknown.filter(|it| !positions.contains_key(it));
        let is_first_read = never_commits && after.is_none();
        let (added, unknown): (Vec<_>, Vec<_>) =
            unknown.partition(|index| !is_first_read && self.topics.is_added(topic, *index));
        positions.extend(
            self.read
                .positions(topic, &added, &ReadStart::Earliest)
                .await?,
        );
        let start = match &poll.start {
            start if is_first_read => start,
            start if *start == ReadStart::Earliest || topic.gains_partitions() => {
                &ReadStart::Earliest
            }
            start if never_commits => start,
            // Skip these partitions until their leaders respond and the initial offsets can be committed.
            _ => return Ok(positions.into_iter().collect()),
        };
        positions.extend(self.read.positions(topic, &unknown, start).await?);
        Ok(positions.into_iter().collect())
    }
}
