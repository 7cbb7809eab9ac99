//! Joins a group for several topics, and finds the member's partitions and positions in each.

use std::collections::HashMap;
use std::sync::Arc;

use broker_api::error::{FetchError, GroupError, Outage};
use broker_api::{GroupPollRequest, MemberOptions, ReadStart, is_unresolved};
use broker_partitions::topic::Topic;
use broker_read::multi_topic::{TopicPositions, UnavailablePartitions, in_topic};
use groups::{DeliveryAllowance, DeliveryRequest, Request};
use model::{Offset, PartitionId, PartitionIndex, Timestamp, TopicId, TopicName};
use sorted::SortedSet;
use tokio::time::{Instant, timeout_at};
use wire::cursor::Cursor;

use super::{MemberPoll, Reading};
use crate::Groups;
use crate::commit::Positions;
use crate::initial_offsets::with_empty_logs;
use crate::poll::{JOIN_WAIT_MIN, PollAttempt};
use crate::slot::Membership;

pub(super) enum Joined {
    Member(Reading),
    /// The member must join, but its topics were matched before this catalog revision.
    Outdated(u64),
    /// The rebalance outlasts the poll, and continues in the background.
    Pending,
    /// The topics or the group changed during the attempt.
    Changed,
}

/// The member's share of one topic.
pub(super) struct MemberTopic {
    pub(super) topic: Arc<Topic>,
    after: Option<Cursor>,
    pub(super) assigned: Vec<PartitionId>,
    pub(super) grant: DeliveryAllowance,
    /// The member's position while it is at its limit of uncommitted records. Its lane is then empty.
    pub(super) paused: Option<Cursor>,
}

/// The topic that the member reads under a name, with the equivalent poll of that topic alone.
struct Source {
    topic: Arc<Topic>,
    poll: GroupPollRequest,
    options: MemberOptions,
}

impl Groups {
    /// Joins the group if necessary. Unless the poll `is_current`, a join first requires the latest matches.
    pub(super) async fn join_and_plan(
        &self,
        poll: &MemberPoll<'_>,
        is_current: bool,
    ) -> Result<Joined, GroupError> {
        let (coordinator, slot, request) = (poll.coordinator, &poll.slot, poll.request);
        let by_name = |name| self.topics.by_name(name);
        let current = || request.names.iter().filter_map(by_name);
        let topics: Vec<_> = current().collect();
        let sources = self.sources(poll, &topics).await;
        let names = self.subscription(poll, &sources);
        let known = slot.membership();
        let known = known.filter(|it| it.topics == names && it.session_timeout == poll.session);
        let alive = match known {
            Some(known) => coordinator.heartbeat(slot, &known).await?,
            None => None,
        };
        let revision = self.node.catalog().revision();
        let membership = match alive {
            Some(membership) => membership,
            // A repeated request would make a consumer that has left a new member.
            None if !is_current && revision > request.revision && !slot.has_left() => {
                return Ok(Joined::Outdated(revision));
            }
            None => {
                let join = coordinator.join_group(slot, names, poll.session, true);
                let until = poll.deadline.max(Instant::now() + JOIN_WAIT_MIN);
                match timeout_at(until, join).await {
                    Ok(joined) => joined?,
                    Err(_) => return Ok(Joined::Pending),
                }
            }
        };
        if !current().map(|it| it.id).eq(topics.iter().map(|it| it.id)) {
            return Ok(Joined::Changed);
        }
        match self.plan(poll, membership, sources).await {
            Err(GroupError::Rebalanced) if Instant::now() < poll.deadline => Ok(Joined::Changed),
            Err(GroupError::Rebalanced) => Ok(Joined::Pending),
            planned => planned.map(Joined::Member),
        }
    }

    /// Finds the topic to read under each name, and releases the records that the member no longer processes.
    async fn sources(&self, poll: &MemberPoll<'_>, topics: &[Arc<Topic>]) -> Vec<Source> {
        let (coordinator, slot, request) = (poll.coordinator, &poll.slot, poll.request);
        let named = |it: &Cursor| Some((self.topics.by_id(it.topic())?.name.clone(), it.clone()));
        let mut after: HashMap<_, _> = request.after.iter().filter_map(named).collect();
        let newest = self.newest_begun(poll, topics);
        let mut sources = Vec::with_capacity(topics.len());
        for topic in topics {
            let mut single = GroupPollRequest {
                group: request.group.clone(),
                consumer: request.consumer.clone(),
                topic: topic.name.clone(),
                done: None,
                start: self.start_in(poll, topic, newest),
                auto_commit: false,
                max_records: request.max_records,
                wait: request.wait,
                session_timeout: poll.session,
            };
            let mut options = MemberOptions {
                after: after.remove(&topic.name),
                ..request.options.clone()
            };
            let found = self.topic_of_member(coordinator, &slot.group, &single, &options);
            // An error means that the topic has just been deleted.
            let Ok((topic, start)) = found.await else {
                continue;
            };
            single.start = start;
            options.after.take_if(|after| after.topic() != topic.id);
            coordinator.with_deliveries(slot, |deliveries, _| {
                deliveries.give_up(&slot.consumer, topic.id, options.after.as_ref());
            });
            sources.push(Source {
                topic,
                poll: single,
                options,
            });
        }
        sources
    }

    /// Returns the start in a topic's partitions without a commit. A topic is read from its first record if it appeared
    /// after the group's members began, or after the `newest` topic in which the group has begun.
    fn start_in(
        &self,
        poll: &MemberPoll<'_>,
        topic: &Arc<Topic>,
        newest: Option<Timestamp>,
    ) -> ReadStart {
        let request = poll.request;
        let is_newer = |newest| {
            !request.set.names().contains(&topic.name) && self.topics.first_created(topic) > newest
        };
        match &request.start {
            ReadStart::Earliest => ReadStart::Earliest,
            _ if !self.topics.existed_at(topic, poll.origin) => ReadStart::Earliest,
            _ if newest.is_some_and(is_newer) => ReadStart::Earliest,
            start => start.clone(),
        }
    }

    /// Returns the creation time of the newest topic in which the group has commits. A poll commits initial offsets in
    /// all its topics, so a newer one has appeared since, even if the group had no members then.
    fn newest_begun(&self, poll: &MemberPoll<'_>, topics: &[Arc<Topic>]) -> Option<Timestamp> {
        if poll.request.start == ReadStart::Earliest {
            return None;
        }
        let (begun, named) = (poll.begun_topics(), poll.request.set.names());
        let matched = topics.iter().filter(|it| !named.contains(&it.name));
        let catalog = self.node.catalog();
        let begun = matched.filter(|topic| {
            begun.contains(&topic.id)
                || catalog.before(topic.id).iter().any(|id| begun.contains(id))
        });
        begun.map(|topic| self.topics.first_created(topic)).max()
    }

    /// Returns the member's subscription. It keeps the topics that the consumer reads with other polls.
    fn subscription(&self, poll: &MemberPoll<'_>, sources: &[Source]) -> SortedSet<TopicName> {
        let (request, catalog) = (poll.request, self.node.catalog());
        let mut names: SortedSet<_> = request.names.iter().cloned().collect();
        // A predecessor has a name of its own.
        let superseded = sources.iter().filter(|it| it.topic.is_superseded());
        names.extend(superseded.map(|it| it.topic.agreed().name.clone()));
        let is_other = |name: &&TopicName| match catalog.topic(name) {
            Some(topic) => !request.set.matches(&catalog.public_name(topic)),
            None => !name.is_predecessor() && !request.set.matches(name),
        };
        if let Some(known) = poll.slot.membership() {
            let others = known.topics.difference(&names).filter(is_other);
            let others: Vec<_> = others.cloned().collect();
            names.extend(others);
        }
        names
    }

    async fn plan(
        &self,
        poll: &MemberPoll<'_>,
        membership: Arc<Membership>,
        mut sources: Vec<Source>,
    ) -> Result<Reading, GroupError> {
        let (coordinator, slot) = (poll.coordinator, &*poll.slot);
        let mut outages = self.begin_topics(poll, &membership, &mut sources).await?;
        let (mut topics, mut lanes) = (Vec::new(), Vec::new());
        for source in sources {
            let (topic, partitions) = (&source.topic, &membership.partitions);
            let first = partitions.partition_point(|id| id.topic < topic.id);
            let assigned = partitions.iter().skip(first).copied();
            let assigned: Vec<_> = assigned.take_while(|id| id.topic == topic.id).collect();
            let after = source.options.after.as_ref();
            if assigned.is_empty() && after.is_none() && !topic.is_superseded() {
                continue;
            }
            let claim = poll.claim_of(topic.id, &assigned, after);
            let attempt = PollAttempt {
                coordinator,
                slot,
                membership: &membership,
                topic,
                poll: &source.poll,
                options: &source.options,
                grant: coordinator.claim(slot, &claim),
                claim,
                deadline: None,
            };
            let positions = match self.member_positions(&attempt).await {
                Err(GroupError::Fetch(error)) => {
                    outages.add(topic, assigned.iter().map(|id| id.index), &error.into());
                    // Keep the member's position, so that it gets no record twice.
                    let known = after.map(|it| it.positions().to_vec()).unwrap_or_default();
                    Err(known)
                }
                Err(error) => return Err(error),
                Ok(positions) => {
                    let unstarted = unstarted(&attempt.grant, &positions);
                    outages.add(topic, unstarted, &Outage::NoLeader);
                    Ok(positions)
                }
            };
            let grant = attempt.grant;
            let (positions, paused) = match positions {
                Ok(positions) if grant.max_records > 0 => (positions, None),
                Ok(known) | Err(known) => {
                    let paused = TopicPositions::new(Arc::clone(topic), known).cursor();
                    (Vec::new(), Some(paused))
                }
            };
            lanes.push(TopicPositions::new(Arc::clone(topic), positions));
            topics.push(MemberTopic {
                topic: source.topic,
                after: source.options.after,
                assigned,
                grant,
                paused,
            });
        }
        Ok(Reading {
            membership,
            topics,
            lanes,
            outages,
        })
    }

    /// Commits initial offsets in all topics without a commit, in one write. Removes the topics whose start is unknown
    /// from `sources`, and returns their partitions.
    async fn begin_topics(
        &self,
        poll: &MemberPoll<'_>,
        membership: &Membership,
        sources: &mut Vec<Source>,
    ) -> Result<UnavailablePartitions, GroupError> {
        let mut outages = UnavailablePartitions::default();
        let needs_commits = |topic: &Topic| {
            poll.request.start != ReadStart::Earliest || self.keeps_records_for_groups(topic)
        };
        if poll.request.options.never_commits || !sources.iter().any(|it| needs_commits(&it.topic))
        {
            return Ok(outages);
        }
        let starts = |sources: &[Source]| {
            let begun = poll.begun_topics();
            let due = sources
                .iter()
                .filter(|it| !begun.contains(&it.topic.id) && needs_commits(&it.topic));
            Vec::from_iter(due.map(|it| (Arc::clone(&it.topic), it.poll.start.clone())))
        };
        if starts(sources).is_empty() {
            return Ok(outages);
        }
        let _lock = poll.slot.beginning.lock().await;
        let (mut positions, mut unknown) = (Positions::new(), SortedSet::new());
        for (topic, located) in self.read.locate_all(starts(sources)).await {
            match located {
                Ok(located) => {
                    let mut found = located.positions().to_vec();
                    found.retain(|(_, at)| !is_unresolved(*at));
                    let partitions: Vec<_> = topic.indexes().collect();
                    positions.extend(with_empty_logs(&topic, &partitions, found));
                }
                Err(error @ FetchError::OutOfRange { .. }) if poll.request.origin.is_none() => {
                    return Err(in_topic(&topic, error));
                }
                Err(error) => {
                    outages.add(&topic, topic.indexes(), &error.into());
                    unknown.insert(topic.id);
                }
            }
        }
        sources.retain(|source| !unknown.contains(&source.topic.id));
        let (coordinator, slot) = (poll.coordinator, &poll.slot);
        self.commit_and_gossip(Request::Begin, coordinator, slot, membership, positions)
            .await?;
        Ok(outages)
    }
}

impl MemberPoll<'_> {
    pub(super) fn claim<'a>(&'a self, topic: &'a MemberTopic) -> DeliveryRequest<'a> {
        self.claim_of(topic.topic.id, &topic.assigned, topic.after.as_ref())
    }

    fn claim_of<'a>(
        &'a self,
        topic: TopicId,
        assigned: &'a [PartitionId],
        after: Option<&'a Cursor>,
    ) -> DeliveryRequest<'a> {
        DeliveryRequest {
            consumer: &self.slot.consumer,
            topic,
            assigned,
            after,
            max_records: self.request.max_records,
            max_uncommitted: self.request.options.max_uncommitted,
            requested_session: self.request.session_timeout,
            session: self.session,
        }
    }

    /// Returns the topics in which the group has a commit.
    fn begun_topics(&self) -> SortedSet<TopicId> {
        let commits = self.coordinator.commits(&self.slot.group, None);
        SortedSet::from_iter(commits.into_keys().map(|id| id.topic))
    }
}

impl MemberTopic {
    /// Returns whether records are withheld until a previous owner, or the member itself, commits.
    pub(super) const fn is_withheld(&self) -> bool {
        self.grant.partitions.len() < self.assigned.len() || self.grant.max_records == 0
    }
}

/// Returns the granted partitions that are missing from the sorted `positions`, because no leader has reported their start.
fn unstarted(
    grant: &DeliveryAllowance,
    positions: &[(PartitionIndex, Offset)],
) -> impl Iterator<Item = PartitionIndex> {
    let granted = grant.partitions.iter().map(|id| id.index);
    granted.filter(|index| positions.binary_search_by_key(index, |it| it.0).is_err())
}
