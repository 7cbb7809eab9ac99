//! Lists the partitions that a response lacks because they cannot be read now.

use std::time::Duration;

use broker_api::error::{FetchError, Outage};
use broker_api::{
    BatchesResponse, GroupPollResponse, PartitionOutage, PollResponse, ReadPositions, ReadRequest,
    TopicRecords, UNRESOLVED_START,
};
use broker_partitions::topic::Topic;
use futures_util::TryFutureExt as _;
use futures_util::future::BoxFuture;
use model::{NodeId, Offset, PartitionIndex};
use sorted::SortedSet;
use wire::cursor::Cursor;

use super::{ReadService, SharedResponse};
use crate::full_disk::has_read_local;
use crate::multi_topic::{TopicPositions, UnavailablePartitions};

/// The age from which a missing record of a gossip topic is reported. A younger one is usually in transit.
const OVERDUE_AFTER: Duration = Duration::from_millis(500);

impl ReadService {
    /// Returns the partitions that need a leader, but have no leader or a leader that is known to be down. Sends no
    /// request.
    pub(crate) fn away(
        &self,
        topic: &Topic,
        partitions: impl IntoIterator<Item = PartitionIndex>,
    ) -> Vec<PartitionOutage> {
        let partitions = partitions.into_iter().filter(|it| !topic.is_local(*it));
        let away = partitions.filter_map(|index| {
            let reason = match topic.partition(index)?.agreed().leader {
                Some(node) if self.node.cluster.is_down(node) => Outage::Down(node),
                Some(_) => return None,
                None => Outage::NoLeader,
            };
            Some(topic.unavailable(index, &reason))
        });
        away.collect()
    }

    /// Like [`Self::poll`], but also names the origin logs in which this node is behind.
    pub fn poll_for_client(
        &self,
        request: ReadRequest,
    ) -> BoxFuture<'_, Result<PollResponse, FetchError>> {
        let ReadPositions::Start { partitions, .. } = &request.positions else {
            return self.poll(request);
        };
        let partitions = partitions.clone();

        Box::pin(self.decode(request, 0).map_ok(move |(mut polled, _)| {
            let served = polled.records.iter().map(|it| it.partition);
            let missing = self.missing_at(&polled.cursor, partitions.as_deref(), served);
            add_outages(&mut polled.unavailable, missing);
            polled
        }))
    }

    /// Like [`Self::read`], but also names the origin logs in which this node is behind.
    pub fn read_for_client(
        &self,
        request: ReadRequest,
        shared: SharedResponse,
    ) -> BoxFuture<'_, Result<BatchesResponse, FetchError>> {
        let ReadPositions::Start { partitions, .. } = &request.positions else {
            return self.read(request, shared);
        };
        let partitions = partitions.clone();

        Box::pin(self.read(request, shared).map_ok(move |mut read| {
            let served = read.parts.iter().map(|it| it.index);
            let missing = self.missing_at(&read.cursor, partitions.as_deref(), served);
            add_outages(&mut read.unavailable, missing);
            read
        }))
    }

    /// Returns the origin logs in which a poll of several topics waits for records that are overdue on this node.
    pub fn missing_in(
        &self,
        lanes: &[TopicPositions],
        found: &[TopicRecords],
    ) -> UnavailablePartitions {
        let mut outages = UnavailablePartitions::default();
        for lane in lanes {
            let found = found.iter().filter(|it| it.id == lane.topic.id);
            let served = found.flat_map(|it| &it.records).map(|it| it.partition);
            let missing = self.missing_after(&lane.topic, &lane.positions, served);
            outages.extend(&lane.topic.name, missing);
        }
        outages
    }

    /// Returns the origin logs in which a reader at this cursor waits for records that are overdue on this node.
    pub fn missing_for(&self, cursor: &Cursor) -> Vec<PartitionOutage> {
        self.missing_at(cursor, None, std::iter::empty())
    }

    fn missing_at(
        &self,
        cursor: &Cursor,
        partitions: Option<&[PartitionIndex]>,
        served: impl Iterator<Item = PartitionIndex>,
    ) -> Vec<PartitionOutage> {
        let Some(topic) = self.topics.gossip_by_id(cursor.topic()) else {
            return Vec::new();
        };
        let lacking = topic.missing_tails().into_iter().map(|it| it.index);
        let asked = lacking.filter(|it| partitions.is_none_or(|asked| asked.contains(it)));
        let positions = asked.map(|it| (it, cursor.position(it).unwrap_or(UNRESOLVED_START)));
        self.missing_after(&topic, &Vec::from_iter(positions), served)
    }

    /// Returns the origin logs in which a reader at these positions waits for records that are overdue on this node.
    /// The logs in `served` are left out, because the response has records of them.
    fn missing_after(
        &self,
        topic: &Topic,
        positions: &[(PartitionIndex, Offset)],
        served: impl Iterator<Item = PartitionIndex>,
    ) -> Vec<PartitionOutage> {
        let mut tails = topic.missing_tails();
        tails.retain(|tail| {
            let is_waiting = |&(index, at): &(_, Offset)| {
                let is_before_end = at == UNRESOLVED_START || at < tail.end;
                index == tail.index && is_before_end && has_read_local(topic, index, at)
            };
            self.node.now().since(tail.since) >= OVERDUE_AFTER && positions.iter().any(is_waiting)
        });
        if tails.is_empty() {
            return Vec::new();
        }

        let served = SortedSet::from_iter(served);
        let stalled = tails.iter().filter(|it| !served.contains(&it.index));
        let outages = stalled.filter_map(|it| self.gossip.describe_tail(topic, it));
        outages.collect()
    }

    /// Adds the member's partitions whose leaders this node knows to be down.
    pub fn with_unavailable(&self, mut answer: GroupPollResponse) -> GroupPollResponse {
        let polled = &mut answer.polled;
        if let Some(topic) = self.topics.by_id(polled.cursor.topic()) {
            let held = answer.assignment.partitions.iter();
            let held = held.filter(|(name, _)| *name == topic.name);
            let held = held.flat_map(|(_, partitions)| partitions.iter().copied());
            let reported = std::mem::replace(&mut polled.unavailable, self.away(&topic, held));
            add_outages(&mut polled.unavailable, reported);
        }
        answer
    }

    /// Adds the unavailable partitions to a response from `node`. Partitions with an in-sync replica there need no
    /// leader.
    pub(super) fn with_unavailable_on(
        &self,
        node: NodeId,
        asked: Option<Vec<PartitionIndex>>,
        mut polled: PollResponse,
    ) -> PollResponse {
        if let Some(topic) = self.topics.by_id(polled.cursor.topic()) {
            let asked = asked.unwrap_or_else(|| topic.indexes().collect());
            let has_replica = |index: PartitionIndex| {
                let partition = topic.partition(index);
                partition.is_some_and(|partition| partition.agreed().isr.contains(&node))
            };
            let read_elsewhere = asked.into_iter().filter(|index| !has_replica(*index));
            polled.unavailable = self.away(&topic, read_elsewhere);
        }
        polled
    }
}

/// Adds the outages of the partitions that `outages` does not name yet.
pub(crate) fn add_outages(outages: &mut Vec<PartitionOutage>, mut more: Vec<PartitionOutage>) {
    let named = SortedSet::from_iter(outages.iter().map(|it| it.partition));
    more.retain(|it| !named.contains(&it.partition));
    outages.append(&mut more);
}
