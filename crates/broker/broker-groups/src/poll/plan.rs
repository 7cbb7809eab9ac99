//! Finds a member's partitions in each of its topics, and the offsets at which it reads them.

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{FetchError, GroupError, Outage};
use broker_api::{ReadStart, is_unresolved};
use broker_partitions::topic::Topic;
use broker_read::multi_topic::{TopicPositions, UnavailablePartitions, in_topic};
use groups::{DeliveryAllowance, DeliveryRequest, Request};
use model::{Offset, PartitionId, PartitionIndex};
use sorted::SortedMap;
use tasks::join_all;
use tokio::time::timeout;
use wire::cursor::Cursor;

use super::MemberPoll;
use super::join::TopicSource;
use super::missed_end::{self, InitialOffsetAttempt};
use crate::Groups;
use crate::slot::Membership;

/// The maximum time for which a slow leader of one topic may delay the other topics.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(3);

/// The topics that a member reads under one assignment. `lanes` holds the read positions for `topics`, in the same
/// order.
pub(super) struct ReadPlan {
    pub(super) membership: Arc<Membership>,
    pub(super) topics: Vec<MemberTopic>,
    pub(super) lanes: Vec<TopicPositions>,
    /// The partitions that cannot be read, because their start offsets could not be determined.
    pub(super) outages: UnavailablePartitions,
}

/// The member's share of one topic.
pub(super) struct MemberTopic {
    pub(super) source: TopicSource,
    pub(super) assigned: Vec<PartitionId>,
    pub(super) grant: DeliveryAllowance,
    /// The member's cursor, while it may not read the topic because of an error or its limit on uncommitted records.
    /// The topic's entry in [`ReadPlan::lanes`] then has no positions.
    pub(super) paused: Option<Cursor>,
    /// The offsets at which the read begins. Set only if the topic is closed, because a successor has replaced it.
    pub(super) closed_from: Option<Vec<(PartitionIndex, Offset)>>,
}

impl Groups {
    pub(super) async fn plan(
        &self,
        poll: &MemberPoll<'_>,
        membership: Arc<Membership>,
        mut sources: Vec<TopicSource>,
    ) -> Result<ReadPlan, GroupError> {
        let mut outages = self
            .commit_initial_offsets(poll, &membership, &mut sources)
            .await?;

        let mut topics = Vec::with_capacity(sources.len());
        let mut lanes = Vec::with_capacity(sources.len());
        for source in sources {
            let topic = Arc::clone(&source.topic);
            let assigned = assigned_in(&membership, &topic);
            let has_nothing_to_read =
                assigned.is_empty() && source.after.is_none() && !topic.is_closed();
            if has_nothing_to_read && poll.several.is_some() {
                continue;
            }

            let grant = poll
                .coordinator
                .claim(&poll.slot, &poll.claim(&source, &assigned));
            // Fetch the commits after claiming the partitions, so that they include the previous owner's last one.
            let (positions, may_read) = match self
                .member_positions(poll, &source, &grant.partitions)
                .await
            {
                Ok(positions) => {
                    let granted = grant.partitions.iter().map(|id| id.index);
                    let unstarted = granted
                        .filter(|index| positions.binary_search_by_key(index, |it| it.0).is_err());
                    outages.add(&topic, unstarted, &Outage::NoLeader);
                    (positions, grant.max_records > 0)
                }
                Err(error) if poll.several.is_none() => return Err(error.into()),
                Err(error) => {
                    outages.add(&topic, assigned.iter().map(|id| id.index), &error.into());
                    // Keep the member's position, so that it receives no record twice.
                    (
                        source
                            .after
                            .iter()
                            .flat_map(Cursor::positions)
                            .copied()
                            .collect(),
                        false,
                    )
                }
            };

            let mut lane = TopicPositions::new(topic, positions);
            let paused = (!may_read).then(|| lane.cursor());
            lane.positions.retain(|_| may_read);
            let closed_from = lane.topic.is_closed().then(|| lane.positions.clone());
            topics.push(MemberTopic {
                source,
                assigned,
                grant,
                paused,
                closed_from,
            });
            lanes.push(lane);
        }

        Ok(ReadPlan {
            membership,
            topics,
            lanes,
            outages,
        })
    }

    /// Commits the initial offsets of all topics in one write, so that "latest" means the same for every member and
    /// every later poll.
    ///
    /// Returns the partitions whose lookup failed. A topic is removed from `sources` if that affects all its
    /// partitions.
    async fn commit_initial_offsets(
        &self,
        poll: &MemberPoll<'_>,
        membership: &Membership,
        sources: &mut Vec<TopicSource>,
    ) -> Result<UnavailablePartitions, GroupError> {
        let mut outages = UnavailablePartitions::default();
        let unstarted = |source: &TopicSource| self.unstarted(poll, membership, source);
        if sources.iter().all(|it| unstarted(it).is_empty()) {
            return Ok(outages);
        }

        let _lock = poll.slot.beginning.lock().await;
        let now = self.read.end_at(self.node.time());
        let due = sources.iter().map(|it| (it, unstarted(it)));
        let due = Vec::from_iter(due.filter(|(_, partitions)| !partitions.is_empty()));
        let limit = poll.several.map_or(Duration::MAX, |_| RESOLVE_TIMEOUT);
        let starts = Vec::from_iter(due.iter().map(|it| missed_end::start_of(poll, it.0)));
        let located = due.iter().zip(&starts).map(|((it, partitions), start)| {
            timeout(
                limit,
                self.read.initial_offsets(&it.topic, partitions, start),
            )
        });

        let mut positions = Vec::new();
        let mut unknown = Vec::new();
        let mut missed = InitialOffsetAttempt::default();
        for (located, (source, partitions)) in join_all(located).await.into_iter().zip(&due) {
            let topic = &source.topic;
            let is_whole = matches!(&located, Ok(Ok(found)) if found.len() == partitions.len());
            missed.note(poll, source, now.filter(|_| !is_whole));
            match (
                located.unwrap_or(Err(FetchError::LeaderUnavailable(Outage::LeaderTimeout))),
                poll.several,
            ) {
                (Ok(found), _) => positions.extend(found),
                (Err(error), None) => return Err(error.into()),
                (Err(error @ FetchError::OutOfRange { .. }), Some(it))
                    if it.request.origin.is_none() =>
                {
                    return Err(in_topic(topic, error));
                }
                (Err(error), _) => {
                    outages.add(topic, partitions.iter().copied(), &error.into());
                    unknown
                        .extend((partitions.len() == topic.indexes().count()).then_some(topic.id));
                }
            }
        }
        sources.retain(|source| !unknown.contains(&source.topic.id));

        missed.store(poll).await?;
        self.commit_and_gossip(
            Request::Begin,
            poll.coordinator,
            &poll.slot,
            membership,
            positions,
        )
        .await?;
        missed.forget_resolved(poll).await;
        Ok(outages)
    }

    /// Returns the partitions of a topic that need an initial offset.
    fn unstarted(
        &self,
        poll: &MemberPoll<'_>,
        membership: &Membership,
        source: &TopicSource,
    ) -> Vec<PartitionIndex> {
        let topic = &source.topic;
        // In a poll of several topics, `source.start` is `Earliest` for a newly appeared topic, which would need no
        // initial commits. Decide by the poll's own start instead, because `newest_begun` expects commits in every
        // topic that the group has seen.
        let start = poll.several.map_or(&source.start, |_| poll.start);
        if poll.options.never_commits
            || *start == ReadStart::Earliest && !self.keeps_records_for_groups(topic)
        {
            return Vec::new();
        }

        let commits = |logs| poll.coordinator.commits(&poll.slot.group, Some(logs));
        let mut assigned = assigned_in(membership, topic);
        let known = commits(assigned.clone());
        if known.is_empty()
            && commits(topic.indexes().map(|it| topic.partition_id(it)).collect()).is_empty()
        {
            return topic.indexes().collect();
        }

        // The group has already started in this topic. A partition needs an initial offset only if its leader was
        // unreachable at that time. Logs that are newer than the group need none, because they are read from their
        // start.
        assigned.retain(|id| {
            !known.contains_key(id)
                && !topic.gains_partitions()
                && !self.topics.is_added(topic, id.index)
        });
        assigned.iter().map(|id| id.index).collect()
    }

    /// Returns the read position in each granted partition: the group's commit, or the position in `after` if that is
    /// further. A partition with neither starts at its earliest record if the poll asks for that, or if the partition
    /// is newer than the group.
    async fn member_positions(
        &self,
        poll: &MemberPoll<'_>,
        TopicSource {
            topic,
            start,
            after,
        }: &TopicSource,
        granted: &[PartitionId],
    ) -> Result<Vec<(PartitionIndex, Offset)>, FetchError> {
        let commits = poll
            .coordinator
            .commits(&poll.slot.group, Some(granted.to_vec()));
        let mut positions =
            SortedMap::from_iter(commits.into_iter().map(|(id, at)| (id.index, at)));
        for id in granted {
            let Some(at) = after.as_ref().and_then(|after| after.position(id.index)) else {
                continue;
            };
            if !is_unresolved(at) {
                let next = positions.entry(id.index).or_insert(at);
                *next = at.max(*next);
            } else if poll.options.never_commits {
                positions.entry(id.index).or_insert(at);
            }
        }

        let unknown = granted
            .iter()
            .map(|id| id.index)
            .filter(|it| !positions.contains_key(it));
        let is_first_read = poll.options.never_commits && after.is_none();
        let is_new = |index: &PartitionIndex| {
            topic.gains_partitions() || self.topics.is_added(topic, *index)
        };
        let (new, others): (Vec<_>, Vec<_>) = unknown.partition(|it| !is_first_read && is_new(it));
        positions.extend(
            self.read
                .positions(topic, &new, &ReadStart::Earliest)
                .await?,
        );

        // With any other start position, the remaining partitions are not read until their leaders respond and their
        // initial offsets are committed.
        if poll.options.never_commits || *start == ReadStart::Earliest {
            positions.extend(self.read.positions(topic, &others, start).await?);
        }
        Ok(positions.into_iter().collect())
    }
}

impl MemberPoll<'_> {
    pub(super) fn claim<'a>(
        &'a self,
        source: &'a TopicSource,
        assigned: &'a [PartitionId],
    ) -> DeliveryRequest<'a> {
        DeliveryRequest {
            consumer: &self.slot.consumer,
            topic: source.topic.id,
            assigned,
            after: source.after.as_ref(),
            max_records: self.max_records,
            max_uncommitted: self.options.max_uncommitted,
            requested_session: self.requested_session,
            session: self.session,
        }
    }
}

fn assigned_in(membership: &Membership, topic: &Topic) -> Vec<PartitionId> {
    let first = membership
        .partitions
        .partition_point(|id| id.topic < topic.id);
    let from_first = membership.partitions.iter().skip(first).copied();
    from_first.take_while(|id| id.topic == topic.id).collect()
}
