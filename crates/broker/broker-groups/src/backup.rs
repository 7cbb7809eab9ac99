//! Saves commits and queues for a backup, and restores them. Runs on their coordinator.

use archive::contents::{GroupState, SavedCommit, SavedGroup};
use broker_api::error::GroupError;
use broker_coordinator::StateTopic;
use groups::{Commit, Error, GroupName, GroupReply, Request};
use model::PartitionIndex;
use sorted::{SortedMap, SortedSet};

use super::coordinator::Coordinator;
use super::error::{refused, stopping};
use super::member::name;
use super::{GROUPS, Groups};

/// The target size of a page, counted in commits and open messages. A page ends after the group that reaches this
/// number.
const PAGE_ENTRIES: usize = 20_000;

impl Groups {
    pub fn state_topic() -> &'static StateTopic {
        &GROUPS
    }

    /// Returns the groups and queues of a partition that this node leads, by name, and whether more pages follow.
    pub async fn save(
        &self,
        index: PartitionIndex,
        after: Option<&str>,
    ) -> Result<(Vec<SavedGroup>, bool), GroupError> {
        let coordinator = self.local_coordinator(index).await?;
        let catalog = self.node.catalog();

        // A group that was created at a fallback coordinator appears only in the gossiped progress, until it is adopted.
        let mut names = SortedSet::from_iter(self.progress.names());
        names.retain(|name| GROUPS.partition_of(&catalog, name.as_str().as_bytes()) == Some(index));
        names.extend(coordinator.names());

        let mut page = Vec::new();
        let mut entries = 0;
        let mut names = names
            .into_iter()
            .filter(|name| Some(name.as_str()) > after)
            .peekable();
        while let Some(name) = names.next_if(|_| entries < PAGE_ENTRIES) {
            let state = match self.queues.save(&coordinator, &name) {
                Some(queue) => GroupState::Queue(Box::new(queue)),
                None => GroupState::Commits(saved_commits(&coordinator, &name)?),
            };
            entries += 1 + match &state {
                GroupState::Commits(commits) => commits.len(),
                GroupState::Queue(queue) => queue.open_count(),
            };
            page.push(SavedGroup {
                name: name.as_str().to_owned(),
                state,
            });
        }

        // A coordinator that has stopped appears to have no groups, so the page may be incomplete.
        if !broker_coordinator::Coordinator::is_current(&*coordinator) {
            return Err(stopping());
        }
        Ok((page, names.peek().is_some()))
    }

    /// Stores the commits of a group, even if it has members, or replaces the state of a queue.
    pub async fn restore(
        &self,
        index: PartitionIndex,
        saved: SavedGroup,
    ) -> Result<(), GroupError> {
        self.node.registration.check()?;
        let coordinator = self.local_coordinator(index).await?;
        let group = name::<GroupName>(&saved.name)?;

        let commits = match saved.state {
            GroupState::Queue(queue) => {
                return self.queues.restore(&coordinator, group, queue).await;
            }
            GroupState::Commits(commits) => commits,
        };
        if coordinator.queues.get(&group).is_some() {
            return Err(broker_api::error::QueueError::IsQueue.into());
        }

        let offsets = commits.into_iter().map(|it| {
            let commit = Commit {
                offset: it.offset,
                leader_epoch: None,
                metadata: it.metadata.into(),
            };
            (it.partition, commit)
        });
        let offsets = Vec::from_iter(offsets);

        let commit = coordinator.call_commit(Request::Commit, &group, None, offsets.clone());
        let mut reply = commit.await;
        if matches!(reply, Some(Err(Error::GroupNotEmpty))) {
            let late = coordinator.call_commit(Request::LateCommit, &group, None, offsets);
            reply = late.await;
        }

        let stored = match reply.ok_or_else(stopping)? {
            Ok(GroupReply::Committed(results)) => results.into_iter().try_for_each(|(_, it)| it),
            other => other.map(drop),
        };
        stored.map_err(|error| refused(&error, &saved.name, ""))
    }
}

fn saved_commits(
    coordinator: &Coordinator,
    group: &GroupName,
) -> Result<Vec<SavedCommit>, GroupError> {
    let stored = coordinator.stored_commits(group, None);
    let stored = SortedMap::from_iter(stored.map_err(|_| stopping())?);
    let commits = coordinator.commits(group, None).into_iter();
    let saved = commits.map(|(partition, offset)| {
        let metadata = stored.get(&partition).map(|it| it.metadata.to_string());
        SavedCommit {
            partition,
            offset,
            metadata: metadata.unwrap_or_default(),
        }
    });
    Ok(saved.collect())
}
