//! The fetches of one read, which long-poll the leaders of its remote partitions.
//!
//! Each leader gets one fetch for all of its partitions, and delays its response until there are batches. A failed
//! fetch is retried after a delay. Dropping [`LeaderFetches`] cancels the fetches that it does not
//! [share](crate::shared) with other reads.

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{FetchError, Outage};
use broker_api::{FetchedPartition, Isolation};
use broker_partitions::topic::Topic;
use broker_remote::{PartitionEpoch, PartitionsByLeader, RpcError, no_leader};
use futures_util::StreamExt;
use futures_util::future::{BoxFuture, pending};
use futures_util::stream::FuturesUnordered;
use model::limits::PEER_FETCH_WAIT_MAX;
use model::{NodeId, Offset, PartitionIndex};
use sorted::{Order as _, SortedMap, SortedSet};
use tasks::try_join_all;
use tokio::time::{Instant, sleep};

use crate::full_disk::origin_log;
use crate::shared::{FetchResult, LeaderFetch, SharedLeaderCalls};
use crate::{Scan, ScanOutput};

const PAUSE: Duration = Duration::from_millis(500);
/// The pause after an empty response for a superseded topic. A leader does not long-poll at the end of such a topic.
const SUPERSEDED_PAUSE: Duration = Duration::from_millis(20);
/// The time that fetches may keep failing before the reader gets an error.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(2);
/// The minimum byte limit per leader, regardless of the number of leaders.
const SHARE_BYTES_MIN: usize = 1 << 20;

#[derive(Debug)]
pub(crate) struct LeaderFetches {
    calls: Arc<SharedLeaderCalls>,
    topic: Arc<Topic>,
    size: FetchSize,
    isolation: Isolation,
    /// The remote partitions of the read, sorted.
    partitions: Vec<PartitionIndex>,
    /// The nodes that take the place of leaders in a gossip topic.
    pub(crate) sources: Vec<(PartitionIndex, NodeId)>,
    /// Partitions without a fetch in flight.
    idle: SortedSet<PartitionIndex>,
    in_flight: FuturesUnordered<BoxFuture<'static, (Vec<PartitionIndex>, FetchResult)>>,
    /// Partitions whose last fetch failed, with the cause.
    pub(crate) failed: SortedMap<PartitionIndex, Outage>,
    was_empty: bool,
    some_failed_since: Option<Instant>,
    all_failed_since: Option<Instant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FetchSize {
    pub max_bytes: usize,
    /// The maximum number of records per partition; `None` requests whole batches.
    pub max_records: Option<usize>,
}

impl FetchSize {
    /// Returns the limits for one leader, which leads `led` partitions out of the `of` partitions of the read. The byte
    /// limit is proportional, so that all responses together stay near the read's limit.
    fn share(self, led: usize, of: usize) -> Self {
        let share = self.max_bytes.saturating_mul(led) / of.max(1);
        Self {
            max_bytes: share.max(SHARE_BYTES_MIN).min(self.max_bytes),
            ..self
        }
    }
}

impl LeaderFetches {
    pub(crate) fn new<O: ScanOutput>(
        calls: &Arc<SharedLeaderCalls>,
        scan: &Scan<O>,
        partitions: Vec<PartitionIndex>,
    ) -> Self {
        Self {
            calls: Arc::clone(calls),
            topic: Arc::clone(&scan.topic),
            size: scan.output.fetch_size(scan.max_bytes.bytes()),
            isolation: scan.isolation,
            sources: scan.sources.clone(),
            idle: partitions.iter().copied().collect(),
            partitions,
            in_flight: FuturesUnordered::new(),
            failed: SortedMap::new(),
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

    /// Returns true if a response may still be in transit over a slow network link.
    ///
    /// The read must then wait for it, because the next read would request the same bytes and time out as well. The
    /// call itself fails if it makes no progress.
    pub(crate) fn awaits_slow_link(&self) -> bool {
        let pending = self.partitions.iter().filter(|it| !self.idle.contains(it));
        let pending = pending.filter(|it| !self.failed.contains_key(it));
        let leaders = pending.filter_map(|it| self.topic.partition(*it)?.agreed().leader);
        let is_slow = |leader| self.calls.remote.cluster.link_speed(leader).is_slow;
        SortedSet::from_iter(leaders).into_iter().any(is_slow)
    }

    /// Fetches each idle partition from the lowest of its positions. Leaders wait up to `wait` for batches.
    pub(crate) fn send(&mut self, positions: &[(PartitionIndex, Offset)], wait: Duration) {
        if self.idle.is_empty() {
            return;
        }
        let idle = Vec::from_iter(std::mem::take(&mut self.idle));
        let (fetches, leaderless) = self.plan(&idle, positions, wait);
        for fetch in fetches {
            let partitions = fetch.positions.iter().map(|(it, _)| it.index).collect();
            self.start(partitions, run(Arc::clone(&self.calls), fetch));
        }
        if !leaderless.is_empty() {
            self.start(leaderless, async { Err(no_leader()) });
        }
    }

    /// Returns true if other reads already have long polls in flight at all of the leaders, for the same positions.
    pub(crate) fn can_join(&self, positions: &[(PartitionIndex, Offset)], wait: Duration) -> bool {
        let (fetches, leaderless) = self.plan(&self.partitions, positions, wait);
        leaderless.is_empty() && fetches.iter().all(|it| self.calls.is_fetching(it))
    }

    pub(crate) fn has_leader_down(&self) -> bool {
        let mut leaders = self
            .partitions
            .iter()
            .filter_map(|it| self.topic.partition(*it)?.with_agreed(|it| it.leader));
        leaders.any(|it| self.calls.remote.cluster.is_down(it))
    }

    /// Abandons the fetches in flight.
    pub(crate) fn restart(&mut self) {
        self.in_flight.clear();
        self.idle.extend(&self.partitions);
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

    /// Returns the deadline of a read for which a response from any one leader is enough. Fails if all fetches have
    /// been failing for a while, or are failing when the deadline is reached.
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

    /// Returns one fetch for each leader of these partitions, and the partitions that have no leader.
    fn plan(
        &self,
        partitions: &[PartitionIndex],
        positions: &[(PartitionIndex, Offset)],
        wait: Duration,
    ) -> (Vec<LeaderFetch>, Vec<PartitionIndex>) {
        let leaders = self.leaders(partitions);
        let mut positions = positions.to_vec();
        positions.order();
        let fetches = leaders.others.into_iter().map(|(leader, mut led)| {
            // Rotate for fairness: the leader serves partitions in this order, and the first may fill its response.
            let turn = self.topic.first_to_read(led.len());
            led.rotate_left(turn);
            LeaderFetch {
                leader,
                revision: leaders.revision,
                topic: self.topic.id,
                isolation: self.isolation,
                size: self.size.share(led.len(), self.partitions.len()),
                positions: lowest_positions(led, &positions),
                wait: wait.min(PEER_FETCH_WAIT_MAX),
            }
        });
        (fetches.collect(), leaders.no_leader)
    }

    fn leaders(&self, partitions: &[PartitionIndex]) -> PartitionsByLeader {
        if self.topic.needs_leaders() {
            return self.calls.remote.leaders(self.topic.id, partitions);
        }
        let mut leaders = PartitionsByLeader::default();
        for (index, node) in self.sources.iter().filter(|it| partitions.contains(&it.0)) {
            let logs = leaders.others.entry(*node).or_default();
            logs.push(origin_log(*index));
        }
        leaders
    }

    fn start(
        &self,
        partitions: Vec<PartitionIndex>,
        fetch: impl Future<Output = FetchResult> + Send + 'static,
    ) {
        let has_failed = partitions.iter().any(|it| self.failed.contains_key(it));
        let pause = if has_failed {
            PAUSE
        } else if self.was_empty && self.topic.is_closed() {
            SUPERSEDED_PAUSE
        } else {
            Duration::ZERO
        };
        let fetch = Box::pin(fetch);
        self.in_flight.push(Box::pin(async move {
            sleep(pause).await;
            (partitions, fetch.await)
        }));
    }
}

/// Runs a fetch. If the partitions have moved, retries with their new leaders, which must all respond.
async fn run(calls: Arc<SharedLeaderCalls>, fetch: LeaderFetch) -> FetchResult {
    let isolation = fetch.isolation;
    let topic = fetch.topic;
    let size = fetch.size;
    let mut positions = Vec::from_iter(fetch.positions.iter().map(|(it, at)| (it.index, *at)));

    match calls.fetch(fetch).await {
        Err(RpcError::Moved(_)) => calls.remote.refresh().await,
        answer => return answer,
    }

    positions.order();
    let leaders = calls
        .remote
        .leaders(topic, &Vec::from_iter(positions.iter().map(|it| it.0)));
    if !leaders.no_leader.is_empty() {
        return Err(no_leader());
    }

    let fetches = leaders.others.into_iter().map(|(leader, led)| {
        calls.fetch(LeaderFetch {
            isolation,
            leader,
            revision: leaders.revision,
            topic,
            positions: lowest_positions(led, &positions),
            size,
            // Do not long-poll, because a leader without records would delay the records of another.
            wait: Duration::ZERO,
        })
    });
    Ok(try_join_all(fetches).await?.into_iter().flatten().collect())
}

fn lowest_positions(
    led: Vec<PartitionEpoch>,
    sorted: &[(PartitionIndex, Offset)],
) -> Vec<(PartitionEpoch, Offset)> {
    let lowest = |led: PartitionEpoch| {
        Some((
            led,
            sorted.get(sorted.partition_point(|it| it.0 < led.index))?.1,
        ))
    };
    led.into_iter().filter_map(lowest).collect()
}
