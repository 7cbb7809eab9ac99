//! A common representation of a poll's response and its cursor, whether the poll reads one topic or several.

use std::collections::VecDeque;

use broker::{
    Assignment, Delivered, Gap, MultiCursor, MultiPollResponse, PartitionOutage, PollResponse,
    TopicRecords,
};
use model::{TopicId, TopicName};
use sorted::Order as _;
use wire::cursor::Cursor;

use super::{Delivery, memory_cost};

#[derive(Debug, Clone)]
pub(super) enum Position {
    One(Cursor),
    /// A cursor of several topics, and the number of its entries. The number is cached because counting is slow.
    Several(Box<MultiCursor>, usize),
    /// The position of a group member that reads several topics, before its first poll.
    Unknown,
}

#[derive(Debug)]
pub(super) struct Page {
    /// The records and gaps, topic by topic.
    pub(super) items: VecDeque<Delivery>,
    /// The topics of `items` in order, each with its number of items. Empty for a poll of one topic.
    pub(super) runs: VecDeque<TopicRun>,
    /// The position before the first item. It is set only if it can differ from the position at which the poll started.
    pub(super) start: Option<Position>,
    pub(super) end: Position,
    pub(super) unavailable: Vec<(Option<TopicName>, PartitionOutage)>,
    pub(super) assignment: Option<Assignment>,
}

/// Consecutive items of one topic.
#[derive(Debug)]
pub(super) struct TopicRun {
    pub(super) name: TopicName,
    pub(super) id: TopicId,
    /// The number of items that were not popped yet. At least 1 in a new page.
    pub(super) left: usize,
}

impl Position {
    pub(super) fn several(cursor: MultiCursor) -> Self {
        let entries = cursor.entries();
        Self::Several(Box::new(cursor), entries)
    }

    pub(super) fn of_topic(&self) -> Option<Cursor> {
        match self {
            Self::One(cursor) => Some(cursor.clone()),
            _ => None,
        }
    }

    pub(super) fn of_topics(&self) -> Option<MultiCursor> {
        match self {
            Self::Several(cursor, _) => Some(MultiCursor::clone(cursor)),
            _ => None,
        }
    }

    pub(super) fn encode(&self) -> String {
        match self {
            Self::One(cursor) => cursor.encode(),
            Self::Several(cursor, _) => cursor.encode(),
            Self::Unknown => String::new(),
        }
    }

    pub(super) fn entries(&self) -> usize {
        match self {
            Self::One(cursor) => cursor.positions().len(),
            Self::Several(_, entries) => *entries,
            Self::Unknown => 0,
        }
    }

    /// Advances the position past an item. `topic` is needed only for a cursor of several topics.
    pub(super) fn advance(&mut self, topic: Option<TopicId>, item: &Delivery) {
        let Some((partition, next)) = item.end() else {
            return;
        };
        match (self, topic) {
            (Self::One(cursor), _) => cursor.set(partition, next),
            (Self::Several(cursor, _), Some(topic)) => cursor.set(topic, partition, next),
            _ => {}
        }
    }
}

impl Page {
    pub(super) fn of_topic(polled: PollResponse, assignment: Option<Assignment>) -> Self {
        let start = assignment.as_ref().map(|_| Position::One(rewound(&polled)));
        let mut items = VecDeque::new();
        append_in_order(&mut items, polled.records, polled.gaps);
        Self {
            items,
            runs: VecDeque::new(),
            start,
            end: Position::One(polled.cursor),
            unavailable: Vec::from_iter(polled.unavailable.into_iter().map(|it| (None, it))),
            assignment,
        }
    }

    pub(super) fn of_topics(polled: MultiPollResponse) -> Self {
        let start = Some(Position::several(polled.rewound()));
        let len = |it: &TopicRecords| it.records.len() + it.gaps.len();
        let mut items = VecDeque::with_capacity(polled.topics.iter().map(len).sum());
        let mut runs = VecDeque::with_capacity(polled.topics.len());
        for topic in polled.topics.into_iter().filter(|it| len(it) > 0) {
            let left = len(&topic);
            let name = topic.name;
            let id = topic.id;
            runs.push_back(TopicRun { name, id, left });
            append_in_order(&mut items, topic.records, topic.gaps);
        }
        let unavailable = polled.unavailable.into_iter();
        Self {
            items,
            runs,
            start,
            end: Position::several(polled.cursor),
            unavailable: unavailable.map(|(name, it)| (Some(name), it)).collect(),
            assignment: polled.assignment,
        }
    }

    /// Returns true if this member is still waiting for its first assignment from the group.
    pub(super) fn awaits_assignment(&self) -> bool {
        (self.assignment.as_ref()).is_some_and(|it| it.generation == 0)
    }

    pub(super) fn memory_cost(&self) -> usize {
        memory_cost(self.items.iter().filter_map(Delivery::record_bytes))
    }
}

/// Returns the poll's cursor, rewound to the first record or gap of each partition.
fn rewound(polled: &PollResponse) -> Cursor {
    let records = polled.records.iter().map(|it| (it.partition, it.offset));
    let mut cursor = polled.cursor.clone();
    for (partition, at) in records.chain(polled.gaps.iter().map(|it| (it.partition, it.from))) {
        if cursor.position(partition).is_none_or(|end| at < end) {
            cursor.set(partition, at);
        }
    }
    cursor
}

/// Appends records and gaps to `items`, with each gap before the next record of its partition, so that no cursor skips
/// an unreported gap.
fn append_in_order(items: &mut VecDeque<Delivery>, records: Vec<Delivered>, mut gaps: Vec<Gap>) {
    gaps.order_by_key(|gap| (gap.partition, gap.from));
    items.reserve_exact(records.len() + gaps.len());
    for record in records {
        let is_before = |gap: &Gap| gap.partition == record.partition && gap.to <= record.offset;
        while let Some(at) = gaps.iter().position(is_before) {
            items.push_back(Delivery::Gap(gaps.remove(at)));
        }
        items.push_back(Delivery::Record(record));
    }
    items.extend(gaps.into_iter().map(Delivery::Gap));
}

#[cfg(test)]
mod tests {
    use broker::GapReason;
    use model::{Offset, PartitionIndex, Record};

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
        let mut items = VecDeque::new();
        append_in_order(&mut items, records, gaps);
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
