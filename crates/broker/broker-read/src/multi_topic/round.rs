//! The bookkeeping for reads from several topics: each topic's share of the response, retries, and unavailable
//! partitions.

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{FetchError, Outage};
use broker_api::{PartitionOutage, PollResponse, ReadAllowance, TopicRecords};
use broker_partitions::topic::Topic;
use model::limits::POLL_RECORDS_MAX;
use model::{PartitionIndex, TopicId, TopicName};
use sorted::{SortedMap, SortedSet};
use tasks::Backoff;
use tokio::time::Instant;

use super::TopicPositions;
use crate::SLOW_LEADER_WAIT;
use crate::decode::detached;

/// A topic's share is at least 1/N of a response. With smaller shares, many batches would be read for one record each.
const SHARES_MAX: usize = 16;
/// Limits the duration of a round that already has records. No further topic is read once the round has taken as long
/// as this many waits for a slow leader.
const SLOW_READS_MAX: u32 = 5;
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// One pass over the ready topics, which fills one response. Topics are read one at a time, so that the limits hold for
/// the response as a whole.
#[derive(Debug)]
pub struct ReadRound {
    pub found: Vec<TopicRecords>,
    /// The indexes of the lanes to read, in reverse order: the last entry is read next.
    due: Vec<usize>,
    /// The limits and the totals so far, each as `(records, bytes)`.
    limits: (usize, usize),
    size: (usize, usize),
    /// The number of topics in `found` whose records have been copied, so that they no longer pin decompression memory.
    detached: usize,
    ends: Instant,
}

/// The topics that looked ready but returned no records. They are skipped for a while, to avoid a busy loop.
#[derive(Debug, Default)]
pub struct TopicBackoff {
    paused: SortedSet<TopicId>,
    /// The partitions that looked ready, but could not be read.
    pub outages: UnavailablePartitions,
    backoff: Option<Backoff>,
    until: Option<Instant>,
}

/// The unavailable partitions of several topics.
#[derive(Debug, Clone, Default)]
pub struct UnavailablePartitions(SortedMap<(TopicName, PartitionIndex), PartitionOutage>);

impl ReadRound {
    pub fn new(
        lanes: &[TopicPositions],
        ready: &SortedSet<TopicId>,
        limits: (usize, usize),
    ) -> Self {
        let is_ready = |(_, lane): &(usize, &TopicPositions)| ready.contains(&lane.topic.id);
        let due = lanes.iter().enumerate().filter(is_ready);
        let mut due: Vec<usize> = due.map(|(at, _)| at).collect();
        if let Some(lane) = due.first().and_then(|at| lanes.get(*at)) {
            // Vary the first topic, because the response may be full before the last topic is read.
            let first = lane.topic.first_to_read(due.len());
            due.rotate_left(first);
        }
        Self {
            found: Vec::new(),
            due,
            limits: (limits.0.min(POLL_RECORDS_MAX), limits.1),
            size: (0, 0),
            detached: 0,
            ends: Instant::now() + SLOW_LEADER_WAIT * SLOW_READS_MAX,
        }
    }

    /// Returns the index of the next lane to read, with its limits on records and bytes.
    pub fn next_share(&mut self) -> Option<(usize, usize, ReadAllowance)> {
        let share = |limit: usize, used: usize| {
            let left = limit.saturating_sub(used);
            let fair = left.div_ceil(self.due.len().max(1));
            fair.max(limit / SHARES_MAX).min(left)
        };
        let records = share(self.limits.0, self.size.0);
        let bytes = share(self.limits.1, self.size.1);
        if records == 0 || bytes == 0 || !self.found.is_empty() && Instant::now() >= self.ends {
            return None;
        }
        let lane = self.due.pop()?;
        // Records may pin decompression memory, which a read must not hold while it waits for the disk.
        let pinning = self.found.iter_mut().skip(self.detached);
        for delivered in pinning.flat_map(|topic| &mut topic.records) {
            delivered.record = detached(&delivered.record);
        }
        self.detached = self.found.len();
        Some((lane, records, ReadAllowance::new(bytes)))
    }

    /// Moves the records and gaps of `polled` into the response. Returns false if there are none.
    pub fn take(&mut self, name: &TopicName, polled: &mut PollResponse) -> bool {
        let Some(taken) = TopicRecords::take(name, polled) else {
            return false;
        };
        self.size.0 += taken.records.len();
        self.size.1 += taken
            .records
            .iter()
            .map(|it| it.record.size())
            .sum::<usize>();
        self.found.push(taken);
        true
    }
}

impl TopicBackoff {
    pub fn pause(&mut self, topic: TopicId) {
        self.paused.insert(topic);
        if self.until.is_none() {
            let backoff = self
                .backoff
                .get_or_insert(Backoff::new(PAUSE_MIN, PAUSE_MAX));
            self.until = Some(Instant::now() + backoff.next_delay());
        }
    }

    /// Pauses a topic whose read has failed. The error becomes the reason why its partitions are unavailable.
    pub fn fail(&mut self, lane: &TopicPositions, error: FetchError) {
        self.pause(lane.topic.id);
        if !lane.topic.is_deleted() {
            let partitions = lane.positions.iter().map(|(index, _)| *index);
            self.outages.add(&lane.topic, partitions, &error.into());
        }
    }

    /// Clears the pause if it has expired. Otherwise returns the time at which it expires.
    pub(super) fn resume_at(&mut self) -> Option<Instant> {
        if self.until.take_if(|at| *at <= Instant::now()).is_some() {
            (self.paused, self.outages) = Default::default();
        }
        self.until
    }

    pub(super) fn is_paused(&self, topic: TopicId) -> bool {
        self.paused.contains(&topic)
    }
}

impl UnavailablePartitions {
    pub fn add(
        &mut self,
        topic: &Arc<Topic>,
        partitions: impl IntoIterator<Item = PartitionIndex>,
        why: &Outage,
    ) {
        let partitions = partitions.into_iter();
        self.extend(&topic.name, partitions.map(|it| topic.unavailable(it, why)));
    }

    pub fn extend(&mut self, name: &TopicName, more: impl IntoIterator<Item = PartitionOutage>) {
        let more = more.into_iter();
        self.0
            .extend(more.map(|it| ((name.clone(), it.partition), it)));
    }

    pub fn merged(mut self, other: Self) -> Self {
        self.0.extend(other.0);
        self
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn into_list(self) -> Vec<(TopicName, PartitionOutage)> {
        let entries = self.0.into_iter();
        entries.map(|((name, _), it)| (name, it)).collect()
    }
}
