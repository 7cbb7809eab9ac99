//! Follows a topic record by record, each with the cursor that continues after it: for SSE, WebSocket and gRPC.

use std::collections::VecDeque;
use std::future::pending;
use std::time::Duration;

use broker::{
    Assignment, Delivered, FetchError, Gap, GroupError, GroupPoll, MemberOptions, Poll, Polled,
    Start, Unavailable,
};
use listener::{ReaderSlot, UNCOUNTED_BYTES};
use memory::{Hold, Kept};
use model::limits::{BATCH_BYTES_MAX, HEARTBEAT_INTERVAL_MAX};
use model::{PartitionIndex, TopicName};
use tokio::time::{Instant, sleep_until};
use wire::cursor::Cursor;

use crate::{Door, ReadOptions};

/// Most records fetched at once: they wait here until the client has taken them.
const RECORDS_AHEAD_MAX: usize = 1024;
/// Up to this number of partitions, every record comes with a cursor; above, the last of each burst does.
const CURSOR_PER_RECORD_PARTITIONS_MAX: usize = 64;
/// While partitions are away, it is looked this often whether they are back.
const AWAY_WAIT: Duration = Duration::from_secs(2);
/// What a record takes besides its own bytes, about.
const BYTES_BESIDE: usize = 128;

/// A reader's position in a topic.
#[derive(Debug)]
pub struct Subscription {
    door: Door,
    source: Source,
    /// After the last item taken.
    cursor: Cursor,
    /// Read already. If the node needs the memory for others, they are read again from `cursor` on.
    ahead: Kept<VecDeque<Item>>,
    /// To be told before them.
    news: Option<Item>,
    /// After the last item of `ahead`.
    end: Cursor,
    /// The partitions that the reader knows to be away.
    away: Vec<PartitionIndex>,
    /// When the broker has last answered.
    polled: Instant,
    _slot: ReaderSlot,
}

/// The next read, but for its position and its wait.
#[derive(Debug)]
enum Source {
    Alone(Poll, ReadOptions),
    Member(GroupPoll, MemberOptions, Assignment),
}

/// A reader in a group.
#[derive(Debug)]
pub struct Member {
    /// The group.
    pub group: String,
    /// Its name there.
    pub consumer: String,
    /// What it reads.
    pub topic: TopicName,
    /// Where a partition begins that the group never committed.
    pub start: Start,
    /// How long it stays a member after its stream has ended.
    pub session_timeout: Duration,
    /// The read options. The follower sets `after`.
    pub options: MemberOptions,
}

/// What a reader is told.
#[derive(Debug, PartialEq, Eq)]
pub enum Item {
    /// The next record.
    Record(Delivered),
    /// Records that cannot be read any more.
    Gap(Gap),
    /// All partitions that cannot be read now, which are others than before.
    Unavailable(Vec<Unavailable>),
}

impl Subscription {
    /// Finds where to begin, so that nothing published after this returns is missed.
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
        let (max_records, wait) = (RECORDS_AHEAD_MAX, Duration::ZERO);
        let poll = Poll {
            topic,
            partitions,
            start,
            max_records,
            wait,
        };
        Ok(Self::new(door, slot, Source::Alone(poll, options), cursor))
    }

    /// Follows as a member of a group, from its commits on. The first [`fill`](Self::fill) joins. It never commits.
    pub fn in_group(door: &Door, slot: ReaderSlot, member: Member) -> Self {
        let poll = GroupPoll {
            group: member.group,
            consumer: member.consumer,
            topic: member.topic,
            start: member.start,
            session_timeout: member.session_timeout,
            done: None,
            auto_commit: false,
            max_records: RECORDS_AHEAD_MAX,
            wait: Duration::ZERO,
        };
        let source = Source::Member(poll, member.options, Assignment::default());
        Self::new(door, slot, source, Cursor::awaiting())
    }

    fn new(door: &Door, slot: ReaderSlot, source: Source, cursor: Cursor) -> Self {
        Self {
            door: door.clone(),
            source,
            end: cursor.clone(),
            cursor,
            ahead: Kept::gone(),
            news: None,
            away: Vec::new(),
            polled: Instant::now(),
            _slot: slot,
        }
    }

    /// What is followed.
    pub const fn topic(&self) -> &TopicName {
        match &self.source {
            Source::Alone(poll, _) => &poll.topic,
            Source::Member(poll, ..) => &poll.topic,
        }
    }

    /// The position after what was taken.
    pub const fn cursor(&self) -> &Cursor {
        &self.cursor
    }

    /// The same as text, unless that is long.
    pub fn cheap_cursor(&self) -> Option<String> {
        let is_cheap = self.cursor.positions().len() <= CURSOR_PER_RECORD_PARTITIONS_MAX;
        is_cheap.then(|| self.cursor.encode())
    }

    /// What a member holds.
    pub const fn assignment(&self) -> Option<&Assignment> {
        match &self.source {
            Source::Alone(..) => None,
            Source::Member(.., assignment) => Some(assignment),
        }
    }

    /// Waits until there is an item to take; false when the wait is over first, or a member's assignment has changed. May
    /// be dropped while it waits.
    pub async fn fill(&mut self, wait: Duration) -> Result<bool, GroupError> {
        if self.has_more() {
            return Ok(true);
        }
        let wait = match self.away.is_empty() {
            true => wait,
            false => wait.min(AWAY_WAIT),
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
        self.ahead = self.door.budget().keep_in(memory, in_order(polled));
        let away: Vec<_> = unavailable.iter().map(|it| it.partition).collect();
        if self.away != away {
            self.away = away;
            self.news = Some(Item::Unavailable(unavailable));
        }
        Ok(self.has_more())
    }

    /// The next item.
    pub fn pop(&mut self) -> Option<Item> {
        if let Some(news) = self.news.take() {
            return Some(news);
        }
        let next = |ahead: &mut VecDeque<Item>| Some((ahead.pop_front()?, ahead.is_empty()));
        let (item, is_last) = self.ahead.with(next)??;
        match &item {
            _ if is_last => {
                self.ahead = Kept::gone();
                self.cursor.clone_from(&self.end);
            }
            Item::Record(record) => self
                .cursor
                .set(record.partition, record.offset.saturating_add(1)),
            Item::Gap(gap) => self.cursor.set(gap.partition, gap.to),
            Item::Unavailable(_) => {}
        }
        Some(item)
    }

    /// The same and, when it is cheap or the last of a burst, the text of the cursor that continues after it.
    pub fn pop_with_cursor(&mut self) -> Option<(Item, Option<String>)> {
        let item = self.pop()?;
        let is_last = !matches!(item, Item::Unavailable(_)) && !self.has_more();
        let last = || is_last.then(|| self.cursor.encode());
        Some((item, self.cheap_cursor().or_else(last)))
    }

    /// Keeps a member in its group while its client takes nothing. Returns only when that fails. May be dropped.
    pub async fn keep_membership(&mut self) -> GroupError {
        let Source::Member(poll, options, held) = &self.source else {
            return pending().await;
        };
        loop {
            sleep_until(self.polled + (poll.session_timeout / 3).min(HEARTBEAT_INTERVAL_MAX)).await;
            // A poll is a sign of life, and takes part in a rebalance. Its record is read again later.
            let beat = GroupPoll {
                max_records: 1,
                ..poll.clone()
            };
            let options = MemberOptions {
                after: Some(self.end.clone()),
                ..options.clone()
            };
            match self.door.client().group_poll(beat, options).await {
                Ok(answer) if answer.assignment == *held || answer.assignment.generation == 0 => {}
                // Records that were read ahead and not sent may be another member's now.
                Ok(_) => {
                    self.ahead = Kept::gone();
                    self.end.clone_from(&self.cursor);
                }
                Err(error) => return error,
            }
            self.polled = Instant::now();
        }
    }

    /// Sets the cursor before the items of an answer. False if it says nothing, because the group is still forming.
    fn move_to(&mut self, polled: &Polled, assignment: Assignment) -> bool {
        match &mut self.source {
            Source::Alone(..) if polled.cursor.topic() == self.cursor.topic() => {}
            Source::Alone(poll, _) => {
                // The topic was created, created again, or has changed its mode: read the new one from its start.
                let is_new =
                    !self.door.client().has_topic(&self.cursor) || polled.cursor.awaits_topic();
                self.cursor = Cursor::new(polled.cursor.topic(), []);
                poll.partitions = poll.partitions.take().filter(|_| is_new);
            }
            Source::Member(..) if assignment.generation == 0 => return false,
            Source::Member(.., held) => {
                *held = assignment;
                self.cursor = before(polled);
            }
        }
        true
    }

    /// Reads records, and reserves memory for them. A reader that has to wait for memory holds no records, and reads again.
    async fn read(&self, wait: Duration) -> Result<(Polled, Assignment, Hold), GroupError> {
        let (budget, mut memory) = (self.door.budget(), None);
        loop {
            let (polled, assignment) = self.poll(wait).await?;
            let bytes = cost(polled.records.iter().map(|it| it.record.size()));
            let enough = bytes.min(budget.memory().answers.bytes_max());
            let taken = memory.take().filter(|it: &Hold| it.bytes() >= enough);
            if let Some(memory) = taken.or_else(|| budget.answer_memory_now(bytes)) {
                return Ok((polled, assignment, memory));
            }
            drop(polled);
            memory = Some(budget.answer_memory(bytes).await);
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
            Source::Member(poll, options, _) => {
                let poll = GroupPoll {
                    wait,
                    ..poll.clone()
                };
                let options = MemberOptions {
                    after: Some(cursor),
                    ..options.clone()
                };
                let answer = client.group_poll(poll, options).await?;
                Ok((answer.polled, answer.assignment))
            }
        }
    }

    fn has_more(&self) -> bool {
        self.news.is_some() || self.ahead.with(|ahead| !ahead.is_empty()) == Some(true)
    }
}

/// What items of these sizes take in memory. Those larger than any batch are parts of decompressed ones, whose memory is
/// counted already. It is enough that they can be forgotten.
pub fn cost(sizes: impl Iterator<Item = usize>) -> usize {
    let cost = |bytes| match bytes {
        ..=BATCH_BYTES_MAX => bytes + BYTES_BESIDE,
        _ => UNCOUNTED_BYTES + 1,
    };
    sizes.map(cost).sum()
}

/// The cursor of an answer, moved back to its first item in each partition.
fn before(polled: &Polled) -> Cursor {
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

/// Records with the gaps where they belong: before the first record of their partition that
/// follows them, so that a cursor in between is never past something untold.
fn in_order(polled: Polled) -> VecDeque<Item> {
    let mut gaps = polled.gaps;
    gaps.sort_by_key(|gap| (gap.partition, gap.from));
    let mut items = VecDeque::with_capacity(polled.records.len() + gaps.len());
    for record in polled.records {
        let is_before = |gap: &Gap| gap.partition == record.partition && gap.to <= record.offset;
        while let Some(at) = gaps.iter().position(is_before) {
            items.push_back(Item::Gap(gaps.remove(at)));
        }
        items.push_back(Item::Record(record));
    }
    items.extend(gaps.into_iter().map(Item::Gap));
    items
}

#[cfg(test)]
mod tests {
    use broker::GapReason;
    use model::{Offset, Record, TopicId};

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
        let polled = Polled {
            records: vec![record(1, 0), record(0, 5), record(1, 1), record(1, 9)],
            gaps: vec![gap(1, 2, 9), gap(0, 0, 5), gap(2, 0, 3)],
            unavailable: Vec::new(),
            cursor: Cursor::new(TopicId::from_bytes([0; 16]), []),
        };
        let items: Vec<Item> = in_order(polled).into();
        assert_eq!(
            items,
            [
                Item::Record(record(1, 0)),
                Item::Gap(gap(0, 0, 5)),
                Item::Record(record(0, 5)),
                Item::Record(record(1, 1)),
                Item::Gap(gap(1, 2, 9)),
                Item::Record(record(1, 9)),
                Item::Gap(gap(2, 0, 3)),
            ]
        );
    }
}
