//! Finds the range of offsets that a partition holds in each link (topic or predecessor) of a chain.

use std::ops::Range;
use std::sync::Arc;

use broker_api::error::{FetchError, Outage};
use broker_api::{Isolation, ReadMode, Watermarks};
use broker_partitions::topic::Topic;
use broker_topics::chain::ChainLog;
use futures_util::{StreamExt as _, stream};
use model::{Offset, PartitionId, PartitionIndex, TopicId};
use sorted::{Order as _, SortedMap, SortedSet};
use tasks::ConcurrentStreamExt as _;

use crate::stored::unanswered;
use crate::{ReadService, rpc};

/// The maximum number of a chain's topics for which one request calls other nodes concurrently.
const CALLS_AT_ONCE_MAX: usize = 64;

/// The readable offsets of some logs, or the reasons why their leaders did not report them.
#[derive(Debug)]
pub(super) struct ReadableRanges {
    logs: SortedMap<PartitionId, Result<Range<Offset>, FetchError>>,
    /// The watermarks that remote leaders have reported.
    pub(super) watermarks: SortedMap<PartitionId, Watermarks>,
    pub(super) isolation: Isolation,
}

type RemoteBounds = Vec<(
    PartitionId,
    Result<(Range<Offset>, Option<Watermarks>), FetchError>,
)>;

impl ReadableRanges {
    pub(super) const fn new(isolation: Isolation) -> Self {
        Self {
            logs: SortedMap::new(),
            watermarks: SortedMap::new(),
            isolation,
        }
    }

    /// Returns the offset at which a reader of these logs has to wait: the readable end of the first log that it cannot
    /// finish yet.
    pub(super) fn first_unfinished_end(
        &self,
        logs: &[ChainLog],
    ) -> Result<Option<Offset>, FetchError> {
        for log in logs {
            // In leader mode, only an open transaction keeps the readable end of a log below its final end.
            if log.topic.needs_leaders()
                && let Some(Ok(known)) = self.logs.get(&log.id())
                && log
                    .span
                    .end()
                    .is_some_and(|end| known.end.max(log.first) < end)
            {
                return Ok(Some(known.end));
            }
        }
        logs.last().map(|last| self.end(last)).transpose()
    }

    pub(super) fn insert(&mut self, log: PartitionId, offsets: Range<Offset>) {
        self.logs.insert(log, Ok(offsets));
    }

    pub(super) fn of(&self, log: &ChainLog) -> Result<Range<Offset>, FetchError> {
        let unknown = || Err(FetchError::LeaderUnavailable(Outage::NoLeader));
        self.logs.get(&log.id()).cloned().unwrap_or_else(unknown)
    }

    /// Returns the end of a partition, given its last log.
    pub(super) fn end(&self, last: &ChainLog) -> Result<Offset, FetchError> {
        last.span.end().map_or_else(|| Ok(self.of(last)?.end), Ok)
    }

    /// Returns the first retained offset of a partition.
    pub(super) fn start(&self, logs: &[ChainLog]) -> Result<Offset, FetchError> {
        let mut start = Offset::ZERO;
        for log in logs {
            start = self.of(log)?.start;
            if log.span.end().is_none_or(|end| start < end) {
                break;
            }
        }
        Ok(start)
    }

    /// Returns a lower bound of [`Self::start`], from what is known without asking another node.
    pub(super) fn start_at_least(&self, logs: &[ChainLog]) -> Offset {
        let mut start = Offset::ZERO;
        for log in logs {
            let known = self
                .of(log)
                .ok()
                .or_else(|| local_offsets(log, self.isolation));
            let copied = || Some(log.topic.replica(log.index)?.start());
            let known = known.map(|it| it.start).or_else(copied);
            start = known.unwrap_or_default().max(log.first);
            if log.span.end().is_none_or(|end| start < end) {
                break;
            }
        }
        start
    }
}

impl ReadService {
    /// Fetches the bounds of the logs that are missing from `bounds`, with one call for each remote link and leader.
    pub(super) async fn find_bounds(&self, logs: Vec<&ChainLog>, bounds: &mut ReadableRanges) {
        let mut remote: SortedMap<TopicId, (&Arc<Topic>, SortedSet<_>)> = SortedMap::new();
        for log in logs {
            if bounds.logs.contains_key(&log.id()) {
                continue;
            }
            if let Some(offsets) = local_offsets(log, bounds.isolation) {
                bounds.insert(log.id(), offsets);
                continue;
            }
            let link = remote.entry(log.topic.id);
            let (_, partitions) = link.or_insert_with(|| (&log.topic, SortedSet::new()));
            partitions.insert(log.index);
        }

        let isolation = bounds.isolation;
        let calls: Vec<_> = remote
            .into_values()
            .map(|(topic, partitions)| Box::pin(self.remote_bounds(topic, partitions, isolation)))
            .collect();

        let mut responses = stream::iter(calls).run_unordered(CALLS_AT_ONCE_MAX);
        while let Some(found) = responses.next().await {
            for (log, found) in found {
                bounds
                    .watermarks
                    .extend(found.iter().filter_map(|(_, it)| Some((log, (*it)?))));
                bounds.logs.insert(log, found.map(|(offsets, _)| offsets));
            }
        }
    }

    async fn remote_bounds(
        &self,
        topic: &Topic,
        partitions: SortedSet<PartitionIndex>,
        isolation: Isolation,
    ) -> RemoteBounds {
        let partitions = Vec::from_iter(partitions);
        let extents =
            rpc::visible_offsets(&self.remote, topic.id, partitions.clone(), isolation).await;
        let found = partitions.into_iter().map(|index| {
            let offsets = match extents.get(&index) {
                Some(Ok(found)) => Ok(found.clone()),
                _ => Err(FetchError::LeaderUnavailable(unanswered(topic, index))),
            };
            (topic.partition_id(index), offsets)
        });
        found.collect()
    }

    /// Subscribes this node to the gossip links among these logs, each with the position of its reader.
    ///
    /// Clients read each origin log on the node that writes it, so such a read does not subscribe; otherwise every node would
    /// store every log. The exception is a position beyond the local end, which shows that the node has lost records and must
    /// pull them.
    pub(super) async fn subscribe_for(&self, logs: Vec<(&ChainLog, Offset)>, mode: ReadMode) {
        let mut links = SortedMap::new();
        for (log, position) in logs {
            if log.topic.needs_leaders() || links.contains_key(&log.topic.id) {
                continue;
            }
            let end = log.topic.replica(log.index).map(|it| it.end());
            let end = end.unwrap_or_default().max(log.first);
            let is_complete = position.max(log.span.end().unwrap_or_default()) <= end;
            if !is_complete || self.node.own_slot() != Some(log.index) {
                links.insert(log.topic.id, Arc::clone(&log.topic));
            }
        }
        let links = links.into_values();
        let links: Vec<_> = links
            .map(|topic| Box::pin(self.with_subscription(topic, mode)))
            .collect();
        let subscribed = stream::iter(links).run_unordered(CALLS_AT_ONCE_MAX);
        subscribed.count().await;
    }
}

/// Returns the retained offsets of a log that this node reads without a remote call.
fn local_offsets(log: &ChainLog, isolation: Isolation) -> Option<Range<Offset>> {
    if log.topic.needs_leaders() {
        let replica = log.topic.complete_replica(log.index)?;
        return Some(replica.start()..replica.visible_end(isolation));
    }
    let known = log.topic.known_end(log.index).unwrap_or_default();
    let end = log.span.end().unwrap_or_else(|| log.span.clamp(known));
    let Some(replica) = log.topic.replica(log.index) else {
        return Some(log.first..end);
    };
    // Begin at the first record, so that the distance between start and end counts the records.
    let mut start = replica.start().max(log.first);
    let mut skipped = replica.origin.skipped.ranges();
    skipped.order();
    for (from, to) in skipped {
        if (from..to).contains(&start) {
            start = to;
        }
    }
    Some(start.min(end)..end)
}
