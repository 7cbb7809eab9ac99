//! Stops consumption-based retention from deleting records before a group of classic members has made its first commit.
//!
//! A *hold* is a commit at the start of a partition. It is hidden from classic members, so they still choose their own
//! start position.

use broker_api::ClassicGroupError;
use groups::consumer_protocol::TopicPartitions;
use groups::{Commit, GroupName, MemberFence, Request};
use model::TopicName;

use crate::Groups;
use crate::commit::commit_at;
use crate::coordinator::Coordinator;
use crate::error::stopping;

const HOLD_METADATA: &str = "hark:hold";

impl Groups {
    /// Commits a hold (the start offset of each partition) in those of the member's assigned topics that use
    /// consumption-based retention and in which the group has no commit yet.
    pub(super) async fn hold_records(
        &self,
        coordinator: &Coordinator,
        group: GroupName,
        fence: MemberFence,
        assigned: TopicPartitions,
    ) -> Result<(), ClassicGroupError> {
        let names = assigned.into_keys();
        let mut chains = Vec::from_iter(names.filter_map(|name| self.chain_named(&name)));
        chains.retain(|chain| {
            self.keeps_records_for_groups(chain.current())
                && coordinator
                    .commits(&group, Some(chain.log_ids()))
                    .is_empty()
        });
        if chains.is_empty() {
            return Ok(());
        }

        // The group's leader may assign any topic, but rights were checked only for the subscribed ones.
        let members = coordinator.description(&group)?.members;
        let is_subscribed = |name: &TopicName| members.iter().any(|it| it.topics.contains(name));
        chains.retain(|chain| is_subscribed(&chain.current().name));

        let mut offsets = Vec::new();
        let hold = |start| Commit {
            metadata: HOLD_METADATA.into(),
            ..commit_at(start)
        };
        for chain in &chains {
            // A failed lookup is tolerable: the subscription still retains the topic's records for as long as the group
            // has members.
            let starts = self.read.earliest_offsets(chain).await.unwrap_or_default();
            offsets.extend(starts.into_iter().map(|(id, start)| (id, hold(start))));
        }

        let answer = coordinator.call_commit(Request::Begin, &group, Some(fence), offsets);
        answer.await.ok_or_else(stopping)??;
        Ok(())
    }
}

pub(super) fn is_hold(commit: &Commit) -> bool {
    &*commit.metadata == HOLD_METADATA
}
