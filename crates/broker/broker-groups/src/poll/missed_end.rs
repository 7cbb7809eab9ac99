//! Preserves the meaning of `latest` for a group that starts to read a topic while some partition leaders are
//! unreachable.
//!
//! The group must start at the end offset that each partition had when the group started, not when the leader returns.
//! Otherwise it would skip the records published in between. A [placeholder](wire::cursor::placeholder) offset encodes
//! the start time, and the leader resolves it later.
//!
//! The placeholder is stored as an offset commit in the pseudo topic [`DURABLE_SUBSCRIPTIONS`]. So it survives restarts
//! of the members and a failover of the coordinator, and earlier releases ignore it.

use std::sync::Arc;

use broker_api::error::GroupError;
use broker_api::{ReadStart, is_unresolved};
use broker_partitions::topic::Topic;
use groups::Request;
use model::{Offset, PartitionId, PartitionIndex};
use wire::{DURABLE_SUBSCRIPTIONS, murmur2};

use super::MemberPoll;
use super::join::TopicSource;

/// The outcome of one attempt to find a group's initial offsets.
#[derive(Debug, Default)]
pub(super) struct InitialOffsetAttempt {
    new: Vec<(PartitionId, Offset)>,
    /// The topics for which an earlier attempt has stored a placeholder.
    known: Vec<Arc<Topic>>,
}

/// Returns the position from which to resolve a topic's initial offsets. A stored placeholder replaces `latest`, so
/// that retries use the end offsets from the time of the first attempt.
pub(super) fn start_of(poll: &MemberPoll<'_>, source: &TopicSource) -> ReadStart {
    match stored(poll, &source.topic) {
        Some(end) if source.start == ReadStart::Latest => ReadStart::Offset(end),
        _ => source.start.clone(),
    }
}

impl InitialOffsetAttempt {
    /// Records the outcome of the attempt for one topic. If the attempt could not resolve some partition, `missed` is
    /// the placeholder for that partition's end.
    pub(super) fn note(
        &mut self,
        poll: &MemberPoll<'_>,
        source: &TopicSource,
        missed: Option<Offset>,
    ) {
        if stored(poll, &source.topic).is_some() {
            self.known.push(Arc::clone(&source.topic));
        } else if source.start == ReadStart::Latest {
            self.new
                .extend(missed.map(|it| (key_of(&source.topic), it)));
        }
    }

    pub(super) async fn store(&mut self, poll: &MemberPoll<'_>) -> Result<(), GroupError> {
        let new = std::mem::take(&mut self.new);
        let group = &poll.slot.group;
        let stored = poll.coordinator.commit(Request::Begin, group, None, new);
        stored.await.map_err(|error| poll.slot.refused(&error))
    }

    /// Deletes the placeholders of the topics in which the group now has all its initial offsets.
    pub(super) async fn forget_resolved(&self, poll: &MemberPoll<'_>) {
        let group = &poll.slot.group;
        let is_resolved = |topic: &&Arc<Topic>| {
            let logs = Vec::from_iter(topic.indexes().map(|it| topic.partition_id(it)));
            logs.len() == poll.coordinator.commits(group, Some(logs)).len()
        };
        let resolved = self.known.iter().filter(is_resolved);
        let changes = Vec::from_iter(resolved.map(|it| (key_of(it), None)));
        if changes.is_empty() {
            return;
        }

        let count = changes.len();
        let group = group.clone();
        let request = Request::Amend { group, changes };
        // A failure is harmless: a leftover placeholder can only make a later read from `latest` start earlier.
        drop(poll.coordinator.call_with_permits(request, count).await);
    }
}

fn stored(poll: &MemberPoll<'_>, topic: &Topic) -> Option<Offset> {
    let key = key_of(topic);
    let mut commits = poll.coordinator.commits(&poll.slot.group, Some(vec![key]));
    commits.remove(&key).filter(|it| is_unresolved(*it))
}

fn key_of(topic: &Topic) -> PartitionId {
    PartitionId {
        topic: DURABLE_SUBSCRIPTIONS,
        index: PartitionIndex(murmur2(topic.id.as_bytes()).cast_unsigned()),
    }
}
