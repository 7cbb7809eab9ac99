//! Waits until any of several topics has records, without reading them.
//!
//! Local partitions cost a few atomic loads each. Each other leader gets one `Watch` call for all its partitions.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use broker_api::error::Outage;
use broker_api::{UNRESOLVED_START, is_unresolved};
use broker_partitions::topic::Topic;
use broker_partitions::waiters::Waiter;
use links::prelude::*;
use model::limits::PEER_FETCH_WAIT_MAX;
use model::{NodeId, Offset, PartitionIndex, TopicId};
use sorted::{SortedMap, SortedSet};
use tokio::time::{Instant, sleep_until, timeout};
use wire::cursor::Cursor;

use super::watches::{LeaderWatches, WatchedPositions};
use super::{TopicBackoff, UnavailablePartitions};
use crate::full_disk::RemoteLog;
use crate::{ReadService, SLOW_LEADER_WAIT};

/// The time after which a leader that has not sent its first response counts as unavailable.
const FIRST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval at which unavailable partitions are tried again.
const UNAVAILABLE_RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// A reader's positions in one of its topics, also called a lane.
#[derive(Debug)]
pub struct TopicPositions {
    pub topic: Arc<Topic>,
    /// Sorted by partition.
    pub positions: Vec<(PartitionIndex, Offset)>,
    /// The topic's partition count if the lane was created for all partitions; `None` for a group member's lane.
    pub(super) covers: Option<u32>,
}

#[derive(Debug, Default)]
pub struct ReadyTopics {
    /// The topics in which a read may make progress.
    pub ready: SortedSet<TopicId>,
    pub outages: UnavailablePartitions,
}

/// The positions to watch, grouped by the node that serves them.
#[derive(Default)]
struct WatchPlan<'a> {
    local: Vec<(&'a TopicPositions, Vec<(PartitionIndex, Offset)>)>,
    remote: WatchedPositions<'a>,
}

impl TopicPositions {
    /// Creates the positions for a reader of only some of a topic's partitions, such as a group member.
    pub const fn new(topic: Arc<Topic>, positions: Vec<(PartitionIndex, Offset)>) -> Self {
        Self {
            topic,
            positions,
            covers: None,
        }
    }

    /// Returns the positions as a cursor, which omits a partition that is read from its start.
    pub fn cursor(&self) -> Cursor {
        let positions = self.positions.iter().copied();
        let known = positions.filter(|(_, at)| *at != UNRESOLVED_START);
        Cursor::new(self.topic.id, known)
    }
}

impl ReadService {
    /// Waits until a read may make progress in one of the topics in `lanes`, `until` has passed or `interrupt` fires.
    /// May also return early with nothing ready, so that the caller tries again.
    pub async fn until_ready(
        &self,
        lanes: &[TopicPositions],
        prefer: Option<NodeId>,
        backoff: &mut TopicBackoff,
        mut until: Instant,
        interrupt: impl Future<Output = ()>,
    ) -> ReadyTopics {
        let began = Instant::now();
        let mut found = ReadyTopics::default();
        let reads_followers = prefer == Some(self.node.id());
        until = until.min(backoff.resume_at().unwrap_or(until));

        let active = lanes.iter().filter(|it| !backoff.is_paused(it.topic.id));
        let WatchPlan { local, remote } = self.plan(active, reads_followers, &mut found.outages);
        let mut watches =
            LeaderWatches::start(&self.calls, remote, until.saturating_duration_since(began));

        let mut waiter = None;
        let mut changes = self.topics.changes();
        let mut ready_at = None;
        let mut interrupt = pin!(interrupt);
        loop {
            let ready = local
                .iter()
                .filter(|(lane, at)| self.is_ready(lane, at, reads_followers));
            found.ready.extend(ready.map(|(lane, _)| lane.topic.id));
            if !found.ready.is_empty() {
                watches.confirm();
            }
            if !found.outages.is_empty() {
                until = until.min(began + UNAVAILABLE_RETRY_INTERVAL);
            }

            let now = Instant::now();
            let limit = match (found.ready.is_empty(), watches.have_all_responded()) {
                (true, true) => until,
                (true, false) => began + FIRST_RESPONSE_TIMEOUT,
                (false, true) => now,
                (false, false) => *ready_at.get_or_insert(now) + SLOW_LEADER_WAIT,
            };
            if now >= limit || self.node.is_closed() {
                break;
            }

            let Some(registered) = &waiter else {
                waiter = Some(Waiter::in_topics(lanes.iter().map(|it| &it.topic.waiters)));
                continue;
            };
            tokio::select! {
                biased;
                () = &mut interrupt => return found,
                Some(response) = watches.next() => watches.handle(response, until, &mut found),
                () = registered.notified() => {}
                () = changes.changed() => {}
                () = sleep_until(limit) => {}
            }
        }

        if ready_at.is_none() {
            watches.report_silent(&mut found);
        }
        found
    }

    /// Serves another node's `Watch`: returns the topics that are ready, as soon as there are any.
    pub(crate) async fn serve_watch(&self, cursors: Vec<Cursor>, wait: Duration) -> Vec<TopicId> {
        let topics: Vec<_> = cursors
            .iter()
            .map(|it| self.topics.by_id(it.topic()))
            .collect();
        let ready = || -> Vec<TopicId> {
            let is_ready = |(cursor, topic): &(&Cursor, &Option<Arc<Topic>>)| {
                topic.as_ref().is_none_or(|topic| {
                    let mut positions = cursor.positions().iter();
                    topic.is_deleted()
                        || positions.any(|&(index, next)| has_updates(topic, index, next, false))
                })
            };
            let ready = cursors.iter().zip(&topics).filter(is_ready);
            ready.map(|(cursor, _)| cursor.topic()).collect()
        };
        if !wait.is_zero() {
            let waiter = Waiter::in_topics(topics.iter().flatten().map(|it| &it.waiters));
            let waiting = async {
                while ready().is_empty() && !self.node.is_closed() {
                    waiter.notified().await;
                }
            };
            let _ = timeout(wait.min(PEER_FETCH_WAIT_MAX), waiting).await;
        }
        ready()
    }

    fn plan<'a>(
        &self,
        lanes: impl Iterator<Item = &'a TopicPositions>,
        reads_followers: bool,
        outages: &mut UnavailablePartitions,
    ) -> WatchPlan<'a> {
        let mut plan = WatchPlan::default();
        let me = self.node.id();
        for lane in lanes {
            let topic = &lane.topic;
            let mut local = Vec::new();
            let mut remote = SortedMap::<NodeId, Vec<_>>::new();
            for &(index, at) in &lane.positions {
                let has_replica = || reads_followers && topic.in_sync_replica(index).is_some();
                let leader = if topic.is_local(index) || has_replica() {
                    Some(me)
                } else {
                    topic.partition(index).and_then(|it| it.agreed().leader)
                };
                match leader {
                    Some(node) if node == me => local.push((index, at)),
                    Some(node) => remote.entry(node).or_default().push((index, at)),
                    None => outages.add(topic, [index], &Outage::NoLeader),
                }
            }

            plan.local.push((lane, local));
            for (node, positions) in remote {
                let cursor = Cursor::new(topic.id, positions);
                plan.remote.entry(node).or_default().push((lane, cursor));
            }
        }

        plan
    }

    /// Returns true if the lane has records at its `local` positions, or its topic has gained partitions or continues
    /// in a successor.
    fn is_ready(
        &self,
        lane: &TopicPositions,
        local: &[(PartitionIndex, Offset)],
        followers: bool,
    ) -> bool {
        let topic = &lane.topic;
        let is_outgrown = |count| {
            count != topic.partition_count()
                || self.topics.next_after(topic, &lane.positions).is_some()
        };
        let is_ahead = |log: &RemoteLog| {
            let mut positions = local.iter().filter(|it| it.0 == log.index);
            positions.any(|(_, next)| is_unresolved(*next) || *next < log.end)
        };
        lane.covers.is_some_and(is_outgrown)
            || local
                .iter()
                .any(|&(index, next)| has_updates(topic, index, next, followers))
            || self.remote_logs(topic).iter().any(is_ahead)
    }
}

/// Returns true if a read at this position would make progress, or would have to go to another node.
fn has_updates(topic: &Topic, index: PartitionIndex, next: Offset, reads_followers: bool) -> bool {
    let may_lag = reads_followers || !topic.needs_leaders();
    let replica = if may_lag {
        topic.in_sync_replica(index)
    } else {
        topic.complete_replica(index)
    };
    let is_beyond = || !may_lag && replica.as_ref().is_some_and(|it| next > it.end());
    match (replica.as_ref().map(|it| it.stable_end()), next) {
        (None, _) => topic.needs_leaders(),
        (Some(end), UNRESOLVED_START) => end > Offset::ZERO,
        (Some(_), _) if is_unresolved(next) => true,
        (Some(end), _) => next < end || is_beyond(),
    }
}
