//! The fetches of one read, which wait at the leaders of its remote partitions.
//!
//! Each leader gets one fetch for all of its partitions, and holds it until there are batches. A leader that does not
//! answer is asked again after a pause. Dropping [`Fetches`] cancels them all.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{BoxFuture, pending, try_join_all};
use futures_util::stream::FuturesUnordered;
use model::limits::PEER_FETCH_WAIT_MAX;
use model::{NodeId, Offset, PartitionIndex, TopicId};
use tokio::time::{Instant, sleep};

use super::message::{Ask, Led, Response};
use super::{Remote, Trouble, nobody, unfitting};
use crate::api::FetchedPartition;
use crate::error::{FetchError, Outage};
use crate::topic::Topic;

/// How long a leader that did not answer is left alone.
const PAUSE: Duration = Duration::from_millis(500);
/// How long a leader may be silent before a reader that needs it is told.
const SILENCE_PATIENCE: Duration = Duration::from_secs(2);
/// What a leader may send at any rate, however many others are asked.
const SHARE_BYTES_MIN: usize = 1 << 20;

/// The remote partitions of one read.
pub(crate) struct Fetches {
    remote: Remote,
    topic: Arc<Topic>,
    size: FetchSize,
    /// Sorted.
    partitions: Vec<PartitionIndex>,
    /// Those without a fetch in flight.
    idle: BTreeSet<PartitionIndex>,
    in_flight: FuturesUnordered<BoxFuture<'static, (Vec<PartitionIndex>, Answer)>>,
    /// Those whose last fetch failed, and why.
    pub(crate) failed: BTreeMap<PartitionIndex, Outage>,
    some_failed_since: Option<Instant>,
    all_failed_since: Option<Instant>,
}

type Answer = Result<Vec<FetchedPartition>, Trouble>;

/// How much one leader answers with.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FetchSize {
    pub(crate) max_bytes: usize,
    /// Of each partition; `None` for whole batches.
    pub(crate) max_records: Option<usize>,
}

/// What one leader is asked.
struct Fetch {
    remote: Remote,
    topic: TopicId,
    size: FetchSize,
    positions: BTreeMap<PartitionIndex, Offset>,
    wait: Duration,
}

impl FetchSize {
    /// What a leader of `led` of all partitions may send, so that all answers together are not much
    /// larger than one may be.
    fn share(self, led: usize, of: usize) -> Self {
        let share = self.max_bytes.saturating_mul(led) / of.max(1);
        Self {
            max_bytes: share.max(SHARE_BYTES_MIN).min(self.max_bytes),
            ..self
        }
    }
}

impl Fetches {
    /// Sends nothing yet.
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

    /// Fetches each idle partition from the lowest of its positions. Leaders wait up to `wait` for batches.
    pub(crate) fn send(&mut self, positions: &[(PartitionIndex, Offset)], wait: Duration) {
        if self.idle.is_empty() {
            return;
        }
        let idle = Vec::from_iter(std::mem::take(&mut self.idle));
        let leaders = self.remote.leaders(self.topic.id, &idle);
        let mut positions = positions.to_vec();
        positions.sort_unstable();
        let lowest = |led: &Led| positions.get(positions.partition_point(|it| it.0 < led.index));
        for (leader, mut led) in leaders.others {
            // The leader serves them in this order, and the first may fill its answer.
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
        if !leaders.nobody.is_empty() {
            self.start(leaders.nobody, async { Err(nobody()) });
        }
    }

    /// The next answer of any leader; empty if its fetch failed. Never ends while nothing is in flight. Cancel safe.
    pub(crate) async fn next(&mut self) -> Vec<FetchedPartition> {
        let Some((partitions, answer)) = self.in_flight.next().await else {
            return pending().await;
        };
        let answer = answer.map_err(Trouble::into_cause);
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
        answer.unwrap_or_default()
    }

    /// Counts the fetches in flight as failed.
    pub(crate) fn time_out(&mut self) {
        let late = self.partitions.iter().filter(|it| !self.idle.contains(it));
        self.failed
            .extend(late.map(|index| (*index, Outage::LeaderTimeout)));
    }

    /// The deadline of a read that needs any leader. Fails once none has answered for a while, or at the deadline.
    pub(crate) fn deadline_for_any(&self, deadline: Instant) -> Result<Instant, FetchError> {
        let Some((since, why)) = self.all_failed_since.zip(self.failed.values().next()) else {
            return Ok(deadline);
        };
        match deadline.min(since + SILENCE_PATIENCE) {
            until if Instant::now() < until => Ok(until),
            _ => Err(FetchError::LeaderUnavailable(why.clone())),
        }
    }

    /// The deadline of a read that needs all leaders. It waits a while for a silent one, or its client would retry in a
    /// tight loop.
    pub(crate) fn deadline_for_all(&self, deadline: Instant) -> Instant {
        let since = self.some_failed_since;
        since.map_or(deadline, |since| deadline.min(since + SILENCE_PATIENCE))
    }

    fn start(
        &self,
        partitions: Vec<PartitionIndex>,
        fetch: impl Future<Output = Answer> + Send + 'static,
    ) {
        let has_failed = partitions.iter().any(|it| self.failed.contains_key(it));
        let fetch = Box::pin(fetch);
        self.in_flight.push(Box::pin(async move {
            sleep(if has_failed { PAUSE } else { Duration::ZERO }).await;
            (partitions, fetch.await)
        }));
    }
}

impl Fetch {
    fn partitions(&self) -> Vec<PartitionIndex> {
        self.positions.keys().copied().collect()
    }

    /// If the partitions have moved, asks their new leaders, which must all answer.
    async fn run(mut self, leader: NodeId, revision: u64, led: Vec<Led>) -> Answer {
        match self.ask(leader, revision, led).await {
            Err(Trouble::Moved(_)) => self.remote.refresh().await,
            answer => return answer,
        }
        // A leader without records must not delay those of another. The read's next fetches wait again.
        self.wait = Duration::ZERO;
        let leaders = self.remote.leaders(self.topic, &self.partitions());
        if !leaders.nobody.is_empty() {
            return Err(nobody());
        }
        let ask = |(leader, led)| self.ask(leader, leaders.revision, led);
        let parts = try_join_all(leaders.others.into_iter().map(ask)).await?;
        Ok(parts.into_iter().flatten().collect())
    }

    async fn ask(&self, leader: NodeId, revision: u64, led: Vec<Led>) -> Answer {
        let position = |led: Led| Some((led, *self.positions.get(&led.index)?));
        let ask = Ask::Fetch {
            topic: self.topic,
            positions: led.into_iter().filter_map(position).collect(),
            max_bytes: u32::try_from(self.size.max_bytes).unwrap_or(u32::MAX),
            max_records: self.size.max_records.and_then(|it| u32::try_from(it).ok()),
            wait: self.wait,
        };
        let patience = self.wait + self.remote.patience(leader);
        match self.remote.ask(leader, revision, ask, patience).await? {
            Response::Fetched(parts) => Ok(parts),
            Response::FetchFailed(error) => Err(Trouble::Unavailable(error.into())),
            _ => Err(unfitting(leader)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_of_many_leaders_share_the_limit() {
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
