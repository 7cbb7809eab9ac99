//! Polls and commits of group members that follow several topics, on the node that the client connects to.
//!
//! This node matches the patterns, because it knows the client's rights, and sends the coordinator a list of topic
//! names. When the set of matching topics changes, the waiting poll is cancelled and sent again. Cancelling loses no
//! records, because the coordinator never commits the records that it returns. With `auto_commit`, this node commits
//! them before it responds.

use std::net::SocketAddr;
use std::sync::Arc;

use broker_api::error::{AccessDenied, FetchError, GroupError, LimitExceeded, PermissionError};
use broker_api::{
    Assignment, GroupJoinRequest, MemberOptions, MultiCommit, MultiCursor, MultiGroupPollRequest,
    MultiPollResponse, TopicSet, deadline,
};
use broker_partitions::topic::Topic;
use broker_topics::matching::{MatchedTopics, ReadAuthorizer, check_followed};
use model::limits::GROUP_TOPICS_PER_MEMBER_MAX;
use model::{Offset, PartitionId, StartAt, TopicName};
use sorted::{SortedMap, SortedSet};
use tokio::time::Instant;
use wire::cursor::Cursor;

use super::commit::{Positions, positions_of};
use super::coordinator::Coordinator;
use super::error::stopping;
use super::{Groups, RequestOrder};
use crate::message::GroupRequest;
use crate::message::multi_topic::{
    Patterns, TopicsCommit, TopicsPage, TopicsPollRequest, TopicsPollResponse,
};

impl Groups {
    pub async fn poll_topics_for_client(
        &self,
        client: Option<SocketAddr>,
        poll: MultiGroupPollRequest,
        patterns: Option<Patterns>,
        may_read: ReadAuthorizer<'_>,
        order: RequestOrder,
    ) -> Result<MultiPollResponse, GroupError> {
        let patterns = patterns.filter(|_| !poll.never_commits && self.may_send_patterns());
        let begun = self.node.time();
        let until = deadline(poll.wait);
        let mut request = Box::pin(self.first_request(&poll, may_read)).await?;

        let (mut read, mut matched) = loop {
            let mut matches = self.topics.matches(&poll.topics, may_read);
            request.names = names_to_join(&poll.topics, &matches)?;
            request.revision = matches.revision;
            request.wait = until.saturating_duration_since(Instant::now());

            let attempt = Box::new(request.clone());
            let attempt = match patterns.clone() {
                Some(patterns) => GroupRequest::PollPatterns(attempt, Box::new(patterns)),
                None => GroupRequest::PollTopics(attempt),
            };
            let call = self.call_in_order(attempt, order);
            let answer = tokio::select! {
                biased;
                answer = call => answer?.topics_polled()?,
                () = matches.changed() => {
                    if self.node.is_closed() {
                        return Err(stopping());
                    }
                    continue;
                }
            };

            match answer {
                TopicsPollResponse::Read(read) => break (read, matches.topics),
                TopicsPollResponse::Outdated(revision) => {
                    // A failure is harmless: joining with outdated topics only costs another rebalance.
                    let _ = self.topics.catch_up_with(revision).await;
                    request.is_repeated = true;
                    request.done.clear();
                }
            }
        };

        // A right may have been revoked while the coordinator was reading.
        read.topics.retain(|topic| may_read(&topic.name));
        read.cursors.retain(|(name, _)| may_read(name));
        read.unavailable.retain(|(name, _)| may_read(name));
        matched.retain(|topic| may_read(&topic.name));

        if poll.auto_commit && !read.topics.is_empty() {
            let commit = TopicsCommit {
                group: poll.group.clone(),
                consumer: Some(poll.consumer.clone()),
                cursors: read.cursors.iter().map(|(_, it)| it.clone()).collect(),
            };
            let call = self.call_group(GroupRequest::CommitTopics(commit));
            call.await?.done()?;
        }

        self.note_topics_poll(client, &poll, begun, !read.topics.is_empty());
        Ok(response(read, &matched, poll.after))
    }

    /// Commits the positions in the topics that the client may read. If the cursor also has other topics, still commits
    /// the permitted ones, and then fails.
    pub async fn commit_topics_for_client(
        &self,
        commit: MultiCommit,
        may_read: ReadAuthorizer<'_>,
    ) -> Result<(), GroupError> {
        let (cursors, has_denied) = self.split(&commit.cursor, may_read).await?;
        if !has_denied || !cursors.is_empty() {
            let request = GroupRequest::CommitTopics(TopicsCommit {
                group: commit.group.clone(),
                consumer: commit.consumer.clone(),
                cursors,
            });
            self.call_group(request).await?.done()?;
            self.note_commit(&commit.group, commit.consumer.as_deref());
        }
        if has_denied {
            Err(AccessDenied::Right(PermissionError::CursorTopic).into())
        } else {
            Ok(())
        }
    }

    /// Joins a group for the topics that `set` currently names or matches. They replace the topics in `subscribe`.
    pub async fn subscribe_for_client(
        &self,
        mut subscribe: GroupJoinRequest,
        set: &TopicSet,
        patterns: Option<Patterns>,
        may_read: ReadAuthorizer<'_>,
        order: RequestOrder,
    ) -> Result<Assignment, GroupError> {
        subscribe.topics = names_to_join(set, &self.topics.matches(set, may_read))?;
        let request = match patterns.filter(|_| self.may_send_patterns()) {
            Some(patterns) => GroupRequest::SubscribeToPatterns(subscribe, Box::new(patterns)),
            None => GroupRequest::Subscribe(subscribe),
        };
        self.call_in_order(request, order).await?.assigned()
    }

    /// Handles a commit on this node, which is the group's coordinator.
    pub(super) async fn commit_topics(
        &self,
        coordinator: &Coordinator,
        commit: TopicsCommit,
    ) -> Result<(), GroupError> {
        let mut positions = self.positions_in(&commit.cursors).await?;
        let Some(consumer) = &commit.consumer else {
            return self
                .commit_outside(coordinator, &commit.group, positions)
                .await;
        };
        let slot = coordinator.known_slot(&commit.group, consumer, None)?;
        // Avoid a write for topics whose positions have not moved.
        let partitions = positions.iter().map(|(id, _)| *id).collect();
        let known = coordinator.commits(&slot.group, Some(partitions));
        positions.retain(|(id, at): &(PartitionId, Offset)| known.get(id) != Some(at));
        self.commit_explicitly(coordinator, &slot, positions, &Cursor::awaiting())
            .await
    }

    /// Returns the positions of the cursors, except those in deleted topics.
    pub(super) async fn positions_in(&self, cursors: &[Cursor]) -> Result<Positions, FetchError> {
        let mut positions = Vec::new();
        for cursor in cursors {
            match self.topic_of(cursor).await {
                Ok(topic) => positions.extend(positions_of(&topic, cursor)),
                Err(_) if self.topics.has_no_topic(cursor) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(positions)
    }

    async fn first_request(
        &self,
        poll: &MultiGroupPollRequest,
        may_read: ReadAuthorizer<'_>,
    ) -> Result<TopicsPollRequest, FetchError> {
        let mut done = Vec::new();
        let mut after = Vec::new();
        if let Some(cursor) = &poll.done {
            (done, _) = self.split(cursor, may_read).await?;
        }
        if let Some(cursor) = &poll.after {
            (after, _) = self.split(cursor, may_read).await?;
        }

        let origin = poll.done.as_ref().or(poll.after.as_ref());
        if origin.is_none() {
            self.topics.check_named(&poll.topics).await?;
        }

        Ok(TopicsPollRequest {
            group: poll.group.clone(),
            consumer: poll.consumer.clone(),
            set: poll.topics.clone(),
            names: Vec::new(),
            revision: 0,
            is_repeated: false,
            origin: origin.map(|cursor| cursor.origin),
            done,
            after,
            start: poll.start.clone(),
            options: MemberOptions {
                after: None,
                prefer: poll.prefer,
                never_commits: poll.never_commits,
                max_uncommitted: poll.max_uncommitted,
            },
            max_records: poll.max_records,
            wait: poll.wait,
            session_timeout: poll.session_timeout,
        })
    }

    /// Splits a cursor into one cursor for each topic that exists and that the client may read. The flag is true if the
    /// cursor also has a topic that the client may not read.
    async fn split(
        &self,
        cursor: &MultiCursor,
        may_read: ReadAuthorizer<'_>,
    ) -> Result<(Vec<Cursor>, bool), FetchError> {
        self.topics.catch_up_with(cursor.revision).await?;
        let topics = cursor.topics.keys();
        let topics = topics.filter_map(|key| self.topics.by_prefix(*key));
        let (readable, denied): (Vec<_>, Vec<_>) = topics.partition(|it| may_read(&it.name));
        let cursors = readable.iter().filter_map(|it| cursor.of_topic(it.id));
        Ok((cursors.collect(), !denied.is_empty()))
    }
}

fn response(
    read: TopicsPage,
    matched: &[Arc<Topic>],
    after: Option<MultiCursor>,
) -> MultiPollResponse {
    let mut cursor = MultiCursor::new(read.origin, StartAt::Earliest);
    cursor.revision = read.revision;
    read.cursors.iter().for_each(|(_, it)| cursor.insert(it));
    // A topic has no cursor if the member has no partitions in it. For such a topic, use its current id.
    let mut ids = SortedMap::from_iter(matched.iter().map(|it| (it.name.clone(), it.id)));
    for (name, _) in &read.unavailable {
        ids.remove(name);
    }
    for (name, cursor) in read.cursors {
        ids.insert(name, cursor.topic());
    }
    MultiPollResponse {
        ids,
        topics: read.topics,
        unavailable: read.unavailable,
        // Generation 0 means that the group is still rebalancing and nothing was read. A member that sent a cursor in
        // `after` then gets the same cursor back.
        cursor: after
            .filter(|_| read.assignment.generation == 0)
            .unwrap_or(cursor),
        assignment: Some(read.assignment),
    }
}

fn names_to_join(
    set: &TopicSet,
    matches: &MatchedTopics<'_>,
) -> Result<Vec<TopicName>, GroupError> {
    let matched = matches.topics.iter().map(|topic| &topic.name);
    let names: SortedSet<_> = matched.chain(set.names()).cloned().collect();
    if names.len() > GROUP_TOPICS_PER_MEMBER_MAX {
        return Err(GroupError::Limit(LimitExceeded::MemberTopics));
    }
    check_followed(matches.topics.iter())?;
    Ok(names.into_iter().collect())
}
