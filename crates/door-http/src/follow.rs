//! Following a topic record by record, each with the cursor that continues after it: what SSE and
//! WebSocket share.

use std::collections::VecDeque;
use std::time::Duration;

use broker::{Delivered, FetchError, Gap, Poll, Polled, Start, Unavailable};
use http_api::{Partitions, list_text_or_null, owned_text_or_null};
use listener::ReaderSlot;
use memory::{Hold, Kept};
use model::{PartitionIndex, TopicName};
use serde::Deserialize;
use wire::cursor::Cursor;

use crate::door::Door;
use crate::error::Refusal;
use crate::paced::cost;
use crate::poll::{Order, ReadOptions, partitions, start};

/// Most records fetched at once: they wait here until the client has taken them.
const RECORDS_AHEAD_MAX: usize = 1024;
/// Up to this number of partitions, every record comes with a cursor; above, the last of each burst does.
const CURSOR_PER_RECORD_PARTITIONS_MAX: usize = 64;
/// While partitions are away, it is looked this often whether they are back.
const AWAY_WAIT: Duration = Duration::from_secs(2);

/// The parameters of a stream.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct FollowQuery {
    pub(crate) cursor: Option<String>,
    #[serde(default, deserialize_with = "owned_text_or_null")]
    pub(crate) from: Option<String>,
    #[serde(default, deserialize_with = "list_text_or_null::<Partitions, _>")]
    pub(crate) partition: Option<String>,
    pub(crate) prefer: Option<u16>,
    pub(crate) order: Option<Order>,
}

/// A reader's position in a topic.
#[derive(Debug)]
pub(crate) struct Follower {
    door: Door,
    topic: TopicName,
    partitions: Option<Vec<PartitionIndex>>,
    options: ReadOptions,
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
    _slot: ReaderSlot,
}

/// What a reader is told.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Item {
    Record(Delivered),
    Gap(Gap),
    /// All partitions that cannot be read now, which are others than before.
    Unavailable(Vec<Unavailable>),
}

impl Follower {
    /// Finds where to begin, so that nothing published after this returns is missed.
    pub(crate) async fn new(
        door: &Door,
        topic: TopicName,
        query: FollowQuery,
    ) -> Result<Self, Refusal> {
        let slot = door.readers().slot()?;
        let wanted = query.partition.as_deref().map(partitions).transpose()?;
        let start = start(
            door.client().now(),
            query.cursor.as_deref(),
            query.from.as_deref(),
        )?;
        let cursor = door.client().resolve(&topic, &start).await?;
        if let Some(wanted) = &wanted
            && !cursor.awaits_topic()
        {
            check_partitions(&topic, wanted, &cursor)?;
        }
        let cursor = only(cursor, wanted.as_deref());
        Ok(Self {
            door: door.clone(),
            topic,
            partitions: wanted,
            options: ReadOptions::new(query.prefer, query.order)?,
            end: cursor.clone(),
            cursor,
            ahead: Kept::gone(),
            news: None,
            away: Vec::new(),
            _slot: slot,
        })
    }

    pub(crate) const fn topic(&self) -> &TopicName {
        &self.topic
    }

    /// The position after what was taken.
    pub(crate) const fn cursor(&self) -> &Cursor {
        &self.cursor
    }

    /// Waits until there is an item to take; false when the wait is over first. May be dropped
    /// while it waits.
    pub(crate) async fn fill(&mut self, wait: Duration) -> Result<bool, FetchError> {
        if self.has_more() {
            return Ok(true);
        }
        let poll = Poll {
            topic: self.topic.clone(),
            partitions: self.partitions.clone(),
            start: Start::Cursor(self.cursor.clone()),
            max_records: RECORDS_AHEAD_MAX,
            wait: match self.away.is_empty() {
                true => wait,
                false => wait.min(AWAY_WAIT),
            },
        };
        let (mut polled, memory) = Box::pin(self.read(poll)).await?;
        if polled.cursor.topic() != self.cursor.topic() {
            // The topic was created, created again, or has changed its mode: read the new one from its start.
            let is_new =
                !self.door.client().has_topic(&self.cursor) || polled.cursor.awaits_topic();
            self.cursor = Cursor::new(polled.cursor.topic(), []);
            self.partitions = self.partitions.take().filter(|_| is_new);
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

    /// Reads records, and reserves memory for them. A reader that has to wait for memory holds no records, and reads again.
    async fn read(&self, poll: Poll) -> Result<(Polled, Hold), FetchError> {
        let (request, mut memory) = (self.options.request(&self.door, poll), None);
        loop {
            let polled = self.door.client().poll(request.clone()).await?;
            let bytes = cost(polled.records.iter().map(|it| it.record.size()));
            let enough = bytes.min(self.door.budget().memory().answers.bytes_max());
            let taken = memory.take().filter(|it: &Hold| it.bytes() >= enough);
            if let Some(memory) = taken.or_else(|| self.door.budget().answer_memory_now(bytes)) {
                return Ok((polled, memory));
            }
            drop(polled);
            memory = Some(self.door.budget().answer_memory(bytes).await);
        }
    }

    fn has_more(&self) -> bool {
        self.news.is_some() || self.ahead.with(|ahead| !ahead.is_empty()) == Some(true)
    }

    /// The next item and, when there is one, the cursor text that continues after it.
    pub(crate) fn pop(&mut self) -> Option<(Item, Option<String>)> {
        if let Some(news) = self.news.take() {
            return Some((news, self.cheap_cursor()));
        }
        let next = |ahead: &mut VecDeque<Item>| Some((ahead.pop_front()?, ahead.is_empty()));
        let (item, is_last) = self.ahead.with(next)??;
        if is_last {
            self.ahead = Kept::gone();
            self.cursor.clone_from(&self.end);
            return Some((item, Some(self.cursor.encode())));
        }
        match &item {
            Item::Record(record) => {
                self.cursor
                    .set(record.partition, record.offset.saturating_add(1));
            }
            Item::Gap(gap) => self.cursor.set(gap.partition, gap.to),
            Item::Unavailable(_) => {}
        }
        Some((item, self.cheap_cursor()))
    }

    /// The position after what was taken, unless it is a long text.
    pub(crate) fn cheap_cursor(&self) -> Option<String> {
        let is_cheap = self.cursor.positions().len() <= CURSOR_PER_RECORD_PARTITIONS_MAX;
        is_cheap.then(|| self.cursor.encode())
    }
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
