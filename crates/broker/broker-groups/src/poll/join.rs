//! Finds the logs that a member reads for each of its topic names, and joins the group for them.

use std::collections::HashMap;
use std::sync::Arc;

use broker_api::ReadStart;
use broker_api::error::{FetchError, GroupError};
use broker_partitions::topic::Topic;
use model::{Timestamp, TopicName};
use sorted::SortedSet;
use tokio::time::Instant;
use wire::cursor::Cursor;

use super::plan::ReadPlan;
use super::{MemberPoll, MultiTopicPoll};
use crate::Groups;

pub(super) enum JoinOutcome {
    Member(ReadPlan),
    /// The member must join, but its patterns were matched against a catalog older than this revision.
    Outdated(u64),
    /// The rebalance outlasts the poll, and continues in the background.
    Pending,
    /// The topics or the group changed during the attempt.
    Changed,
}

/// The topic that the member reads under one name: the current topic, or a predecessor that the group has not finished.
pub(super) struct TopicSource {
    pub(super) topic: Arc<Topic>,
    /// The position at which to start in partitions that have no commit.
    pub(super) start: ReadStart,
    /// The end of the records that the member is still processing.
    pub(super) after: Option<Cursor>,
}

impl Groups {
    /// Joins the group if necessary, and plans the read. If a poll of several topics has to join, its patterns must
    /// have been matched against the latest catalog. `is_current` skips that check.
    pub(super) async fn join_and_plan(
        &self,
        poll: &MemberPoll<'_>,
        is_current: bool,
    ) -> Result<JoinOutcome, GroupError> {
        let coordinator = poll.coordinator;
        let slot = &poll.slot;
        let current = || {
            poll.names
                .iter()
                .filter_map(|name| self.topics.by_name(name))
        };
        let topics = Vec::from_iter(current());
        if let ([name], [], None) = (poll.names, &*topics, poll.several) {
            // The only topic of the poll was not found. It has not necessarily been deleted: during a change of mode or
            // partitions, its name briefly belongs to no topic.
            self.topics
                .find_topic(name)
                .await
                .map_err(FetchError::from)?;
            return Ok(JoinOutcome::Changed);
        }

        let sources = self.sources(poll, &topics).await?;
        let names = || self.subscription(poll, &sources);
        let unchanged = slot
            .membership()
            .filter(|it| it.session_timeout == poll.session && it.topics == names());
        let alive = match unchanged {
            Some(membership) => coordinator.heartbeat(slot, &membership).await?,
            None => None,
        };

        let revision = self.node.catalog().revision();
        let is_outdated = poll
            .several
            .is_some_and(|it| !is_current && revision > it.request.revision);
        let membership = match alive {
            Some(membership) => membership,
            // Do not return `Outdated` to a consumer that has left. The caller would repeat the request, and the
            // consumer would join as a new member.
            None if is_outdated && !slot.has_left() => return Ok(JoinOutcome::Outdated(revision)),
            None => match coordinator
                .join_before(slot, &names, poll.session, poll.deadline)
                .await?
            {
                Some(membership) => membership,
                None => return Ok(JoinOutcome::Pending),
            },
        };

        let patterns = poll.several.and_then(|it| it.patterns);
        self.subscribe_durably(coordinator, slot, &[], patterns)
            .await?;

        // A topic may have been created, deleted or replaced during the join.
        if !current().map(|it| it.id).eq(topics.iter().map(|it| it.id)) {
            return Ok(JoinOutcome::Changed);
        }
        match self.plan(poll, membership, sources).await {
            Err(GroupError::Rebalanced) if Instant::now() < poll.deadline => {
                Ok(JoinOutcome::Changed)
            }
            Err(GroupError::Rebalanced) => Ok(JoinOutcome::Pending),
            planned => planned.map(JoinOutcome::Member),
        }
    }

    /// Finds the topic or predecessor to read under each name. Also releases the member's uncommitted records, except
    /// those that its `after` cursors show it is still processing.
    async fn sources(
        &self,
        poll: &MemberPoll<'_>,
        topics: &[Arc<Topic>],
    ) -> Result<Vec<TopicSource>, FetchError> {
        let mut after = HashMap::new();
        for cursor in poll.after {
            if poll.options.never_commits && poll.several.is_none() {
                self.topics.refresh_if_unknown(cursor.topic()).await?;
            }
            after.extend(
                self.topics
                    .by_id(cursor.topic())
                    .map(|it| (it.name.clone(), cursor)),
            );
        }

        let slot = &poll.slot;
        let newest = self.newest_begun(poll, topics);
        let mut sources = Vec::with_capacity(topics.len());
        for current in topics {
            let after = after.remove(&current.name);
            let start = self.start_in(poll, current, newest);
            let (topic, start) = match self
                .topic_of_member(poll, &current.name, after, start)
                .await
            {
                // The topic has just been deleted.
                Err(_) if poll.several.is_some() => continue,
                found => found?,
            };

            let after = after.filter(|it| it.topic() == topic.id);
            poll.coordinator
                .with_deliveries(slot, |it, _| it.give_up(&slot.consumer, topic.id, after));
            sources.push(TopicSource {
                topic,
                start,
                after: after.cloned(),
            });
        }
        Ok(sources)
    }

    /// Returns the link (the topic or one of its predecessors) that the group has reached under this name, and the
    /// start position in it. A member that never commits follows its own cursor instead, because the group's commits
    /// will not move.
    pub(super) async fn topic_of_member(
        &self,
        poll: &MemberPoll<'_>,
        name: &TopicName,
        after: Option<&Cursor>,
        start: ReadStart,
    ) -> Result<(Arc<Topic>, ReadStart), FetchError> {
        let commits = |logs| poll.coordinator.commits(&poll.slot.group, Some(logs));
        let (topic, start) = self.read.resume(name, start, &commits).await?;
        let own = after.filter(|it| poll.options.never_commits && it.topic() != topic.id);
        Ok(match own.and_then(|it| self.topics.by_id(it.topic())) {
            Some(own) => (own, ReadStart::Earliest),
            None => (topic, start),
        })
    }

    /// Returns the start position for a topic's partitions that have no commit. A topic is read from its first record
    /// in two cases: it appeared after the member subscribed, or it was created after `newest`, the creation time of
    /// the newest topic in which the group has commits.
    fn start_in(
        &self,
        poll: &MemberPoll<'_>,
        topic: &Arc<Topic>,
        newest: Option<Timestamp>,
    ) -> ReadStart {
        let is_new = |MultiTopicPoll {
                          request, origin, ..
                      }| {
            let is_newer = |newest| {
                !request.set.names().contains(&topic.name)
                    && self.topics.first_created(topic) > newest
            };
            !self.topics.existed_at(topic, origin) || newest.is_some_and(is_newer)
        };
        match poll.start {
            ReadStart::Earliest => ReadStart::Earliest,
            _ if poll
                .several
                .map_or_else(|| poll.slot.subscribed_early(&topic.name), is_new) =>
            {
                ReadStart::Earliest
            }
            start => start.clone(),
        }
    }

    /// Returns the creation time of the newest topic that matches a pattern and in which the group has commits.
    ///
    /// A poll commits initial offsets in all its topics. So any topic that is newer than the returned time has appeared
    /// since the last poll, even if the group had no members when it appeared.
    fn newest_begun(&self, poll: &MemberPoll<'_>, topics: &[Arc<Topic>]) -> Option<Timestamp> {
        let several = poll
            .several
            .filter(|_| *poll.start != ReadStart::Earliest)?;
        let catalog = self.node.catalog();
        let commits = poll.coordinator.commits(&poll.slot.group, None);
        let begun = SortedSet::from_iter(commits.into_keys().map(|id| catalog.newest(id.topic)));
        let matched = topics
            .iter()
            .filter(|it| !several.request.set.names().contains(&it.name));
        let begun = matched.filter(|it| begun.contains(&catalog.newest(it.id)));
        begun.map(|it| self.topics.first_created(it)).max()
    }

    /// Returns the topics that the member subscribes to. They include the topics that the consumer reads with other
    /// polls.
    fn subscription(&self, poll: &MemberPoll<'_>, sources: &[TopicSource]) -> SortedSet<TopicName> {
        // The closed logs of a predecessor are subscribed to under the predecessor's internal name.
        let mut names =
            SortedSet::from_iter(sources.iter().map(|it| it.topic.agreed().name.clone()));
        let Some(MultiTopicPoll { request, .. }) = poll.several else {
            return poll.slot.topics_with(names);
        };
        names.extend(poll.names.iter().cloned());
        let catalog = self.node.catalog();
        let is_other = |name: &TopicName| match catalog.topic(name) {
            Some(topic) => !request.set.matches(&catalog.public_name(topic)),
            None => !name.is_predecessor() && !request.set.matches(name),
        };
        let mut all = poll.slot.topics_with(names.clone());
        all.retain(|name| names.contains(name) || is_other(name));
        all
    }
}
