//! Remembers the time at which a group started at `latest` in a topic, for the partitions whose leaders were
//! unreachable at that time.
//!
//! When such a leader returns, the group must start at the end that the partition had at that time. A
//! [placeholder](wire::cursor::placeholder) offset stands for that end. It is stored as a commit in the pseudo topic
//! [`DURABLE_SUBSCRIPTIONS`], so it survives the members and the coordinator, and earlier releases ignore it.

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
    /// The topics that have a stored placeholder.
    known: Vec<Arc<Topic>>,
}

/// Returns the start position for an attempt to find initial offsets. `latest` always means the end of the topic at the
/// time of the first attempt, even in later attempts.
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
