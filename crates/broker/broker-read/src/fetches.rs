//! The fetches of one read, which long-poll the leaders of its remote partitions.
//!
//! Each leader gets one fetch for all of its partitions, and holds it until there are batches. A failed fetch is
//! retried after a delay. Dropping [`Fetches`] cancels them all.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use broker_api::FetchedPartition;
use broker_api::error::{FetchError, Outage};
use broker_partitions::topic::Topic;
use broker_remote::{PartitionEpoch, Remote, RpcError, no_leader, unexpected_response};
use futures_util::StreamExt;
use futures_util::future::{BoxFuture, pending, try_join_all};
use futures_util::stream::FuturesUnordered;
use model::limits::PEER_FETCH_WAIT_MAX;
use model::{NodeId, Offset, PartitionIndex, TopicId};
use tokio::time::{Instant, sleep};

use crate::rpc::{Request, Response};

const PAUSE: Duration = Duration::from_millis(500);
/// The pause after an empty response for a superseded topic, at whose end a leader does not wait.
const SUPERSEDED_PAUSE: Duration = Duration::from_millis(20);
/// The time that fetches may keep failing before the reader gets an error.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(2);
/// The minimum byte limit per leader, regardless of the number of leaders.
const SHARE_BYTES_MIN: usize = 1 << 20;

#[derive(Debug)]
pub(crate) struct Fetches {
    remote: Remote,
    topic: Arc<Topic>,
    size: FetchSize,
    /// Sorted.
    partitions: Vec<PartitionIndex>,
    /// Partitions without a fetch in flight.
    idle: BTreeSet<PartitionIndex>,
    in_flight: FuturesUnordered<BoxFuture<'static, (Vec<PartitionIndex>, FetchResult)>>,
    /// Partitions whose last fetch failed, with the cause.
    pub(crate) failed: BTreeMap<PartitionIndex, Outage>,
    was_empty: bool,
    some_failed_since: Option<Instant>,
    all_failed_since: Option<Instant>,
}

type FetchResult = Result<Vec<FetchedPartition>, RpcError>;

#[derive(Debug, Clone, Copy)]
pub struct FetchSize {
    pub max_bytes: usize,
    /// The limit per partition; `None` requests whole batches.
    pub max_records: Option<usize>,
}

struct Fetch {
    remote: Remote,
    topic: TopicId,
    size: FetchSize,
    positions: BTreeMap<PartitionIndex, Offset>,
    wait: Duration,
}

impl FetchSize {
    /// Returns the limits for a leader of `led` out of `of` partitions, so that all responses together stay near the
    /// read's limit.
    fn share(self, led: usize, of: usize) -> Self {
        let share = self.max_bytes.saturating_mul(led) / of.max(1);
        Self {
            max_bytes: share.max(SHARE_BYTES_MIN).min(self.max_bytes),
            ..self
        }
    }
}

impl Fetches {
    pub(crate) fn new(
        remote: &Remote,
        topic: &Arc<Topic>,
        partitions: Vec<PartitionIndex>,
        size: FetchSize,
    ) -> Self {
        Self {
            remote: remote.clone(),
            topic: Arc::clone(topic),
            size,
            idle: partitions.iter().copied().collect(),
            partitions,
            in_flight: FuturesUnordered::new(),
            failed: BTreeMap::new(),
            was_empty: false,
            some_failed_since: None,
            all_failed_since: None,
        }
    }

    pub(crate) fn partitions(&self) -> &[PartitionIndex] {
        &self.partitions
    }

    pub(crate) fn is_in_flight(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Returns true if a response may be crossing a slow link. The read must not end before it: the next read would
    /// request the same bytes, and be too short for them as well. The call itself ends if it makes no progress.
    pub(crate) fn awaits_slow_link(&self) -> bool {
        let pending = self.partitions.iter().filter(|it| !self.idle.contains(it));
        let pending = pending.filter(|it| !self.failed.contains_key(it));
        let leaders = pending.filter_map(|it| self.topic.partition(*it)?.agreed().leader);
        let is_slow = |leader| self.remote.cluster.link_speed(leader).is_slow;
        BTreeSet::from_iter(leaders).into_iter().any(is_slow)
    }

    /// Fetches each idle partition from the lowest of its positions. Leaders wait up to `wait` for batches.
    pub(crate) fn send(&mut self, positions: &[(PartitionIndex, Offset)], wait: Duration) {
        if self.idle.is_empty() {
            return;
        }
        let idle = Vec::from_iter(std::mem::take(&mut self.idle));
        let leaders = self.remote.leaders(self.topic.id, &idle);
        let mut positions = positions.to_vec();
        positions.sort_unstable();
        let lowest =
            |led: &PartitionEpoch| positions.get(positions.partition_point(|it| it.0 < led.index));
        for (leader, mut led) in leaders.others {
            // Rotate for fairness: the leader serves partitions in this order, and the first may fill its response.
            let turn = self.topic.first_to_read(led.len());
            led.rotate_left(turn);
            let fetch = Fetch {
                remote: self.remote.clone(),
                topic: self.topic.id,
                size: self.size.share(led.len(), self.partitions.len()),
                positions: led.iter().filter_map(lowest).copied().collect(),
                wait: wait.min(PEER_FETCH_WAIT_MAX),
            };
            self.start(fetch.partitions(), fetch.run(leader, leaders.revision, led));
        }
        if !leaders.no_leader.is_empty() {
            self.start(leaders.no_leader, async { Err(no_leader()) });
        }
    }

    /// Returns the next response of any leader, or an empty list if that fetch failed. Pends forever while nothing is
    /// in flight. Cancel safe.
    pub(crate) async fn next(&mut self) -> Vec<FetchedPartition> {
        let Some((partitions, answer)) = self.in_flight.next().await else {
            return pending().await;
        };
        let answer = answer.map_err(RpcError::into_cause);
        for index in partitions {
            self.idle.insert(index);
            match &answer {
                Ok(_) => self.failed.remove(&index),
                Err(why) => self.failed.insert(index, why.clone()),
            };
        }
        let since =
            |is_so: bool, known: Option<Instant>| is_so.then(|| known.unwrap_or_else(Instant::now));
        let all_failed = self.failed.len() == self.partitions.len();
        self.some_failed_since = since(!self.failed.is_empty(), self.some_failed_since);
        self.all_failed_since = since(all_failed, self.all_failed_since);
        let parts = answer.unwrap_or_default();
        let is_empty = |part: &FetchedPartition| part.batches.as_ref().is_ok_and(Vec::is_empty);
        self.was_empty = parts.iter().all(is_empty);
        parts
    }

    pub(crate) fn time_out(&mut self) {
        let late = self.partitions.iter().filter(|it| !self.idle.contains(it));
        self.failed
            .extend(late.map(|index| (*index, Outage::LeaderTimeout)));
    }

    /// Returns the deadline of a read that needs any one leader. Fails once all fetches have been failing for a while,
    /// or are failing at the deadline.
    pub(crate) fn deadline_for_any(&self, deadline: Instant) -> Result<Instant, FetchError> {
        let Some((since, why)) = self.all_failed_since.zip(self.failed.values().next()) else {
            return Ok(deadline);
        };
        match deadline.min(since + FAILURE_TIMEOUT) {
            until if Instant::now() < until => Ok(until),
            _ => Err(FetchError::LeaderUnavailable(why.clone())),
        }
    }

    /// Returns the deadline of a read that needs all leaders. The read waits a while after a failure, so that its
    /// client does not retry in a tight loop.
    pub(crate) fn deadline_for_all(&self, deadline: Instant) -> Instant {
        let since = self.some_failed_since;
        since.map_or(deadline, |since| deadline.min(since + FAILURE_TIMEOUT))
    }

    fn start(
        &self,
        partitions: Vec<PartitionIndex>,
        fetch: impl Future<Output = FetchResult> + Send + 'static,
    ) {
        let has_failed = partitions.iter().any(|it| self.failed.contains_key(it));
        let pause = match has_failed {
            true => PAUSE,
            false if self.was_empty && self.topic.is_superseded() => SUPERSEDED_PAUSE,
            false => Duration::ZERO,
        };
        let fetch = Box::pin(fetch);
        self.in_flight.push(Box::pin(async move {
            sleep(pause).await;
            (partitions, fetch.await)
        }));
    }
}

impl Fetch {
    fn partitions(&self) -> Vec<PartitionIndex> {
        self.positions.keys().copied().collect()
    }

    /// Runs the fetch. If the partitions have moved, retries with their new leaders, which must all respond.
    async fn run(mut self, leader: NodeId, revision: u64, led: Vec<PartitionEpoch>) -> FetchResult {
        match self.request(leader, revision, led).await {
            Err(RpcError::Moved(_)) => self.remote.refresh().await,
            answer => return answer,
        }
        // Do not long-poll here: a leader without records would delay the records of another.
        self.wait = Duration::ZERO;
        let leaders = self.remote.leaders(self.topic, &self.partitions());
        if !leaders.no_leader.is_empty() {
            return Err(no_leader());
        }
        let request = |(leader, led)| self.request(leader, leaders.revision, led);
        let parts = try_join_all(leaders.others.into_iter().map(request)).await?;
        Ok(parts.into_iter().flatten().collect())
    }

    async fn request(
        &self,
        leader: NodeId,
        revision: u64,
        led: Vec<PartitionEpoch>,
    ) -> FetchResult {
        let position = |led: PartitionEpoch| Some((led, *self.positions.get(&led.index)?));
        let link_bytes = self.remote.cluster.link_speed(leader).receive_bytes;
        let request = Request::Fetch {
            topic: self.topic,
            positions: led.into_iter().filter_map(position).collect(),
            max_bytes: u32::try_from(self.size.max_bytes.min(link_bytes)).unwrap_or(u32::MAX),
            max_records: self.size.max_records.and_then(|it| u32::try_from(it).ok()),
            wait: self.wait,
        };
        let request_timeout = self.wait + self.remote.request_timeout(leader);
        match self
            .remote
            .request(leader, revision, request, request_timeout)
            .await?
        {
            Response::Fetched(parts) => Ok(parts),
            Response::FetchFailed(error) => Err(RpcError::Unavailable(error.into())),
            _ => Err(unexpected_response(leader)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_of_many_leaders_share_the_limit() {
        let size = FetchSize {
            max_bytes: 8 << 20,
            max_records: None,
        };
        assert_eq!(size.share(6, 6).max_bytes, 8 << 20);
        assert_eq!(size.share(2, 4).max_bytes, 4 << 20);
        assert_eq!(size.share(1, 100).max_bytes, SHARE_BYTES_MIN);
        let small = FetchSize {
            max_bytes: 64 << 10,
            ..size
        };
        assert_eq!(small.share(1, 100).max_bytes, 64 << 10);
    }
}
