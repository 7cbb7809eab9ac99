//! Keeps retention by consumption from deleting records before a group of classic members has first committed.
//!
//! A *hold* is a commit at the start of a partition. Classic members do not see it, so they still choose where they begin.

use broker_api::{ClassicError, ReadStart};
use groups::consumer_protocol::TopicPartitions;
use groups::{Commit, CommitRequest, GroupName, MemberFence, Request};

use super::offsets::all_partitions;
use crate::Groups;
use crate::commit::commit_at;
use crate::coordinator::Coordinator;
use crate::error::stopping;

const HOLD_METADATA: &str = "hark:hold";

impl Groups {
    /// Stores holds in the member's assigned topics in which its group has no commit.
    pub(super) async fn hold_records(
        &self,
        coordinator: &Coordinator,
        group: GroupName,
        fence: MemberFence,
        assigned: TopicPartitions,
    ) -> Result<(), ClassicError> {
        let names = assigned.into_keys();
        let mut chains = Vec::from_iter(names.filter_map(|name| self.chain_named(&name)));
        chains.retain(|chain| {
            self.keeps_records_for_groups(chain.current())
                && coordinator
                    .commits(&group, Some(all_partitions(chain)))
                    .is_empty()
        });
        if chains.is_empty() {
            return Ok(());
        }
        // The group's leader may assign any topic, but rights were checked only for the subscribed ones.
        let members = coordinator.description(&group)?.members;
        chains.retain(|chain| {
            members
                .iter()
                .any(|it| it.topics.contains(&chain.current().name))
        });
        let mut offsets = Vec::new();
        for oldest in chains.iter().filter_map(|chain| chain.links().first()) {
            let indexes = Vec::from_iter(oldest.indexes());
            let starts = self
                .initial_offsets(oldest, &indexes, &ReadStart::Earliest)
                .await;
            // After a failure, the subscription still holds the topic while the group has members.
            offsets.extend(starts.into_iter().flatten().map(|(id, start)| {
                let metadata = HOLD_METADATA.into();
                (
                    id,
                    Commit {
                        metadata,
                        ..commit_at(start)
                    },
                )
            }));
        }
        let (count, fence) = (offsets.len(), Some(fence));
        let request = Request::Begin(CommitRequest {
            group,
            fence,
            offsets,
        });
        let answer = coordinator.call_with_permits(request, count).await;
        answer.ok_or_else(stopping)??;
        Ok(())
    }
}

pub(super) fn is_hold(commit: &Commit) -> bool {
    &*commit.metadata == HOLD_METADATA
}
