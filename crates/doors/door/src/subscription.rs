//! A subscription delivers a topic record by record, each with a cursor to resume from. Used by all streaming reads.

use std::collections::VecDeque;
use std::future::pending;
use std::time::Duration;

use broker::{
    Assignment, Delivered, FetchError, Gap, GroupError, GroupPoll, MemberOptions, Poll, Polled,
    Start, Unavailable,
};
use listener::{ReaderSlot, UNCOUNTED_BYTES};
use memory::{Evictable, Hold};
use model::limits::{BATCH_BYTES_MAX, HEARTBEAT_INTERVAL_MAX};
use model::{PartitionIndex, TopicName};
use tokio::time::{Instant, sleep_until};
use wire::cursor::Cursor;

use crate::{Door, ReadOptions};

/// Maximum number of records that are prefetched and buffered for the client.
pub(crate) const PREFETCH_RECORDS_MAX: usize = 1024;
/// With more partitions than this, cursors are long, so only the last record of each fetch carries one.
pub(crate) const CURSOR_PER_RECORD_PARTITIONS_MAX: usize = 64;
/// Maximum wait of a poll while partitions are unavailable, so that their recovery is noticed soon.
pub(crate) const UNAVAILABLE_RECHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Approximate memory overhead of one buffered record.
const OVERHEAD_BYTES: usize = 128;

/// A client's position in a topic, with a buffer of prefetched records.
#[derive(Debug)]
pub struct Subscription {
    door: Door,
    source: Source,
    /// The position after the last item that was popped.
    cursor: Cursor,
    /// Prefetched items. If they are evicted under memory pressure, they are read again from `cursor`.
    prefetched: Evictable<VecDeque<Delivery>>,
    /// A change of the unavailable partitions, to be delivered before the prefetched items.
    availability_change: Option<Delivery>,
    /// The position after the last prefetched item.
    end: Cursor,
    unavailable: Vec<PartitionIndex>,
    /// The time of the broker's last response.
    polled: Instant,
    _slot: ReaderSlot,
}

/// The template for each poll. The position and the wait are filled in per poll.
#[derive(Debug)]
enum Source {
    Alone(Poll, ReadOptions),
    InGroup(GroupPoll, MemberOptions, Assignment),
}

#[derive(Debug)]
pub struct MemberSettings {
    pub group: String,
    pub consumer: String,
    /// The start position for partitions without a committed offset.
    pub start: Start,
    /// The time for which the consumer stays a member after its stream has ended.
    pub session_timeout: Duration,
    /// The subscription overwrites `after` in these options.
    pub options: MemberOptions,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Delivery {
    Record(Delivered),
    Gap(Gap),
    /// The full list of unavailable partitions, sent whenever it changes.
    Unavailable(Vec<Unavailable>),
    /// The same list for a subscription to several topics.
    UnavailableIn(Vec<(TopicName, Unavailable)>),
}

impl Subscription {
    /// Subscribes without a group. Resolves the start position now, so that no later record is missed.
    pub async fn alone(
        door: &Door,
        slot: ReaderSlot,
        topic: TopicName,
        partitions: Option<Vec<PartitionIndex>>,
        start: Start,
        options: ReadOptions,
    ) -> Result<Self, FetchError> {
        let cursor = door.client().resolve(&topic, &start).await?;
        if let Some(wanted) = partitions.as_deref().filter(|_| !cursor.awaits_topic()) {
            check_partitions(&topic, wanted, &cursor)?;
        }
        let cursor = only(cursor, partitions.as_deref());
        let (max_records, wait) = (PREFETCH_RECORDS_MAX, Duration::ZERO);
        let poll = Poll {
            topic,
            partitions,
            start,
            max_records,
            wait,
        };
        Ok(Self::new(door, slot, Source::Alone(poll, options), cursor))
    }

    /// Subscribes as a group member, starting at the committed offsets. The first [`fill`](Self::fill) joins the group.
    /// The subscription never commits.
    pub fn in_group(
        door: &Door,
        slot: ReaderSlot,
        topic: TopicName,
        member: MemberSettings,
    ) -> Self {
        let poll = GroupPoll {
            group: member.group,
            consumer: member.consumer,
            topic,
            start: member.start,
            session_timeout: member.session_timeout,
            done: None,
            auto_commit: false,
            max_records: PREFETCH_RECORDS_MAX,
            wait: Duration::ZERO,
        };
        let source = Source::InGroup(poll, member.options, Assignment::default());
        Self::new(door, slot, source, Cursor::awaiting())
    }

    fn new(door: &Door, slot: ReaderSlot, source: Source, cursor: Cursor) -> Self {
        Self {
            door: door.clone(),
            source,
            end: cursor.clone(),
            cursor,
            prefetched: Evictable::gone(),
            availability_change: None,
            unavailable: Vec::new(),
            polled: Instant::now(),
            _slot: slot,
        }
    }

    pub const fn topic(&self) -> &TopicName {
        match &self.source {
            Source::Alone(poll, _) => &poll.topic,
            Source::InGroup(poll, ..) => &poll.topic,
        }
    }

    pub const fn cursor(&self) -> &Cursor {
        &self.cursor
    }

    /// Returns the encoded cursor, unless the topic has too many partitions to send it with every record.
    pub fn cheap_cursor(&self) -> Option<String> {
        let is_cheap = self.cursor.positions().len() <= CURSOR_PER_RECORD_PARTITIONS_MAX;
        is_cheap.then(|| self.cursor.encode())
    }

    pub const fn assignment(&self) -> Option<&Assignment> {
        match &self.source {
            Source::Alone(..) => None,
            Source::InGroup(.., assignment) => Some(assignment),
        }
    }

    /// Waits until [`pop`](Self::pop) has an item. Returns false if `wait` elapses first, or the assignment changes.
    /// Cancel safe.
    pub async fn fill(&mut self, wait: Duration) -> Result<bool, GroupError> {
        if self.has_more() {
            return Ok(true);
        }
        let wait = match self.unavailable.is_empty() {
            true => wait,
            false => wait.min(UNAVAILABLE_RECHECK_INTERVAL),
        };
        let (mut polled, assignment, memory) = Box::pin(self.read(wait)).await?;
        self.polled = Instant::now();
        if !self.move_to(&polled, assignment) {
            return Ok(false);
        }
        self.end.clone_from(&polled.cursor);
        let unavailable = std::mem::take(&mut polled.unavailable);
        if polled.records.is_empty() && polled.gaps.is_empty() {
            self.cursor.clone_from(&self.end);
        }
        self.prefetched = self
            .door
            .budget()
            .keep_in(memory, in_order(polled.records, polled.gaps));
        let indexes: Vec<_> = unavailable.iter().map(|it| it.partition).collect();
        if self.unavailable != indexes {
            self.unavailable = indexes;
            self.availability_change = Some(Delivery::Unavailable(unavailable));
        }
        Ok(self.has_more())
    }

    /// Returns the next buffered item, and advances the cursor past it.
    pub fn pop(&mut self) -> Option<Delivery> {
        if let Some(availability_change) = self.availability_change.take() {
            return Some(availability_change);
        }
        let next = |prefetched: &mut VecDeque<Delivery>| {
            Some((prefetched.pop_front()?, prefetched.is_empty()))
        };
        let (item, is_last) = self.prefetched.with(next)??;
        match &item {
            _ if is_last => {
                self.prefetched = Evictable::gone();
                self.cursor.clone_from(&self.end);
            }
            Delivery::Record(record) => self
                .cursor
                .set(record.partition, record.offset.saturating_add(1)),
            Delivery::Gap(gap) => self.cursor.set(gap.partition, gap.to),
            Delivery::Unavailable(_) | Delivery::UnavailableIn(_) => {}
        }
        Some(item)
    }

    /// Pops an item with the encoded cursor after it. A long cursor is included only with the last buffered item.
    pub fn pop_with_cursor(&mut self) -> Option<(Delivery, Option<String>)> {
        let item = self.pop()?;
        let is_last = !matches!(item, Delivery::Unavailable(_)) && !self.has_more();
        let last = || is_last.then(|| self.cursor.encode());
        Some((item, self.cheap_cursor().or_else(last)))
    }

    /// Sends group heartbeats while the client is not reading. Completes only if a heartbeat fails. Cancel safe.
    pub async fn keep_membership(&mut self) -> GroupError {
        let Source::InGroup(poll, options, held) = &self.source else {
            return pending().await;
        };
        loop {
            sleep_until(self.polled + (poll.session_timeout / 3).min(HEARTBEAT_INTERVAL_MAX)).await;
            // Heartbeat with a poll, which also takes part in rebalances. Its record is dropped and reread later.
            let beat = GroupPoll {
                max_records: 1,
                ..poll.clone()
            };
            let options = MemberOptions {
                after: Some(self.end.clone()),
                ..options.clone()
            };
            match self.door.client().group_poll(beat, options).await {
                Ok(response)
                    if response.assignment == *held || response.assignment.generation == 0 => {}
                // The assignment has changed, so the prefetched records may now belong to another member.
                Ok(_) => {
                    self.prefetched = Evictable::gone();
                    self.end.clone_from(&self.cursor);
                }
                Err(error) => return error,
            }
            self.polled = Instant::now();
        }
    }

    /// Moves the cursor to the position before the polled items. Returns false if the group has no assignment yet.
    fn move_to(&mut self, polled: &Polled, assignment: Assignment) -> bool {
        match &mut self.source {
            Source::Alone(..) if polled.cursor.topic() == self.cursor.topic() => {}
            Source::Alone(poll, _) => {
                // The topic was created, recreated, or switched its mode: read the new topic from its start.
                let is_new =
                    !self.door.client().has_topic(&self.cursor) || polled.cursor.awaits_topic();
                self.cursor = Cursor::new(polled.cursor.topic(), []);
                poll.partitions = poll.partitions.take().filter(|_| is_new);
            }
            Source::InGroup(..) if assignment.generation == 0 => return false,
            Source::InGroup(.., held) => {
                *held = assignment;
                self.cursor = rewound(polled);
            }
        }
        true
    }

    /// Polls, and reserves memory for the records. If none is free, drops them, waits for memory and polls again.
    async fn read(&self, wait: Duration) -> Result<(Polled, Assignment, Hold), GroupError> {
        let (budget, mut memory) = (self.door.budget(), None);
        loop {
            let (polled, assignment) = self.poll(wait).await?;
            let bytes = memory_cost(polled.records.iter().map(|it| it.record.size()));
            let enough = bytes.min(budget.memory().answers.bytes_max());
            let taken = memory.take().filter(|it: &Hold| it.bytes() >= enough);
            if let Some(memory) = taken.or_else(|| budget.response_memory_now(bytes)) {
                return Ok((polled, assignment, memory));
            }
            drop(polled);
            memory = Some(budget.response_memory(bytes).await);
        }
    }

    async fn poll(&self, wait: Duration) -> Result<(Polled, Assignment), GroupError> {
        let (client, cursor) = (self.door.client(), self.cursor.clone());
        match &self.source {
            Source::Alone(poll, options) => {
                let (topic, partitions) = (poll.topic.clone(), poll.partitions.clone());
                let start = Start::Cursor(cursor);
                let poll = Poll {
                    topic,
                    partitions,
                    start,
                    wait,
                    ..*poll
                };
                let request = options.request(&self.door, poll);
                Ok((client.poll(request).await?, Assignment::default()))
            }
            Source::InGroup(poll, options, _) => {
                let poll = GroupPoll {
                    wait,
                    ..poll.clone()
                };
                let options = MemberOptions {
                    after: Some(cursor),
                    ..options.clone()
                };
                let response = client.group_poll(poll, options).await?;
                Ok((response.polled, response.assignment))
            }
        }
    }

    fn has_more(&self) -> bool {
        self.availability_change.is_some()
            || self.prefetched.with(|prefetched| !prefetched.is_empty()) == Some(true)
    }
}

/// Returns the memory to reserve for items of these sizes. An item larger than any batch is a slice of a decompressed
/// batch, whose memory is already counted; it is charged just enough to be evictable.
pub fn memory_cost(sizes: impl Iterator<Item = usize>) -> usize {
    let memory_cost = |bytes| match bytes {
        ..=BATCH_BYTES_MAX => bytes + OVERHEAD_BYTES,
        _ => UNCOUNTED_BYTES + 1,
    };
    sizes.map(memory_cost).sum()
}

/// Returns the poll's cursor, rewound to the first record or gap of each partition.
fn rewound(polled: &Polled) -> Cursor {
    let records = polled.records.iter().map(|it| (it.partition, it.offset));
    let mut cursor = polled.cursor.clone();
    for (partition, at) in records.chain(polled.gaps.iter().map(|it| (it.partition, it.from))) {
        if cursor.position(partition).is_none_or(|end| at < end) {
            cursor.set(partition, at);
        }
    }
    cursor
}

fn check_partitions(
    topic: &TopicName,
    wanted: &[PartitionIndex],
    cursor: &Cursor,
) -> Result<(), FetchError> {
    match wanted
        .iter()
        .find(|partition| cursor.position(**partition).is_none())
    {
        Some(&partition) => Err(FetchError::Partition {
            topic: topic.to_string(),
            partition,
        }),
        None => Ok(()),
    }
}

fn only(cursor: Cursor, wanted: Option<&[PartitionIndex]>) -> Cursor {
    match wanted {
        None => cursor,
        Some(wanted) => {
            let positions = cursor.positions().iter().copied();
            Cursor::new(
                cursor.topic(),
                positions.filter(|(p, _)| wanted.contains(p)),
            )
        }
    }
}

/// Puts each gap before the next record of its partition, so that no cursor skips an unreported gap.
pub(crate) fn in_order(records: Vec<Delivered>, mut gaps: Vec<Gap>) -> VecDeque<Delivery> {
    gaps.sort_by_key(|gap| (gap.partition, gap.from));
    let mut items = VecDeque::with_capacity(records.len() + gaps.len());
    for record in records {
        let is_before = |gap: &Gap| gap.partition == record.partition && gap.to <= record.offset;
        while let Some(at) = gaps.iter().position(is_before) {
            items.push_back(Delivery::Gap(gaps.remove(at)));
        }
        items.push_back(Delivery::Record(record));
    }
    items.extend(gaps.into_iter().map(Delivery::Gap));
    items
}

#[cfg(test)]
mod tests {
    use broker::GapReason;
    use model::{Offset, Record};

    use super::*;

    fn record(partition: u32, offset: u64) -> Delivered {
        let offset = Offset::new(offset).unwrap();
        Delivered {
            partition: PartitionIndex(partition),
            offset,
            record: Record::default(),
        }
    }

    fn gap(partition: u32, from: u64, to: u64) -> Gap {
        let [from, to] = [from, to].map(|n| Offset::new(n).unwrap());
        Gap {
            partition: PartitionIndex(partition),
            from,
            to,
            reason: GapReason::Deleted,
        }
    }

    #[test]
    fn gaps_come_before_the_records_that_follow_them() {
        let records = vec![record(1, 0), record(0, 5), record(1, 1), record(1, 9)];
        let gaps = vec![gap(1, 2, 9), gap(0, 0, 5), gap(2, 0, 3)];
        let items: Vec<Delivery> = in_order(records, gaps).into();
        assert_eq!(
            items,
            [
                Delivery::Record(record(1, 0)),
                Delivery::Gap(gap(0, 0, 5)),
                Delivery::Record(record(0, 5)),
                Delivery::Record(record(1, 1)),
                Delivery::Gap(gap(1, 2, 9)),
                Delivery::Record(record(1, 9)),
                Delivery::Gap(gap(2, 0, 3)),
            ]
        );
    }
}
