//! A subscription to several topics. It works like a [`Subscription`](crate::Subscription), with one cursor for all.

use std::collections::VecDeque;
use std::future::pending;
use std::time::Duration;

use broker::{
    Assignment, GroupError, MultiCursor, MultiGroupPoll, MultiPoll, MultiPolled, MultiStart, Start,
    TopicSet,
};
use listener::ReaderSlot;
use memory::{Evictable, Hold};
use model::limits::HEARTBEAT_INTERVAL_MAX;
use model::{PartitionIndex, TopicId, TopicName};
use tokio::time::{Instant, sleep_until};

use crate::subscription::{
    CURSOR_PER_RECORD_PARTITIONS_MAX, PREFETCH_RECORDS_MAX, UNAVAILABLE_RECHECK_INTERVAL, in_order,
};
use crate::{Delivery, Door, MemberSettings, ReadOptions, memory_cost};

/// The prefetched items, topic by topic. No topic is empty.
type Prefetched = VecDeque<(TopicName, TopicId, VecDeque<Delivery>)>;

#[derive(Debug)]
pub struct MultiSubscription {
    door: Door,
    source: Source,
    /// The position after the last item that was popped; `None` until a member's first poll.
    cursor: Option<MultiCursor>,
    /// The position after the last prefetched item.
    end: Option<MultiCursor>,
    /// The number of topics and positions in `end`.
    entries: usize,
    /// If these are evicted under memory pressure, they are read again from `cursor`.
    prefetched: Evictable<Prefetched>,
    /// The topic of the last item that was popped.
    current: Option<(TopicName, TopicId)>,
    availability_change: Option<Delivery>,
    unavailable: Vec<(TopicName, PartitionIndex)>,
    /// The time of the broker's last response.
    polled: Instant,
    _slot: ReaderSlot,
}

/// The template for each poll. The position and the wait are filled in per poll.
#[derive(Debug)]
enum Source {
    Alone(MultiPoll),
    InGroup(MultiGroupPoll, Assignment),
}

impl MultiSubscription {
    /// Subscribes without a group. Resolves the start position now, so that no later record is missed.
    pub async fn alone(
        door: &Door,
        slot: ReaderSlot,
        topics: TopicSet,
        start: MultiStart,
        options: ReadOptions,
    ) -> Result<Self, GroupError> {
        let mut poll = options.multi_poll(door, topics, start);
        let resolved = door.client().poll_topics(poll.clone()).await?;
        poll.max_records = PREFETCH_RECORDS_MAX;
        poll.start = MultiStart::At(Start::Earliest);
        Ok(Self::new(
            door,
            slot,
            Source::Alone(poll),
            Some(resolved.cursor),
        ))
    }

    /// Subscribes as a group member. The first `fill` joins the group. The subscription never commits.
    pub fn in_group(
        door: &Door,
        slot: ReaderSlot,
        topics: TopicSet,
        member: MemberSettings,
    ) -> Self {
        let poll = MultiGroupPoll {
            group: member.group,
            consumer: member.consumer,
            topics,
            done: None,
            after: None,
            start: member.start,
            auto_commit: false,
            never_commits: member.options.never_commits,
            max_uncommitted: member.options.max_uncommitted,
            prefer: member.options.prefer,
            max_records: PREFETCH_RECORDS_MAX,
            wait: Duration::ZERO,
            session_timeout: member.session_timeout,
        };
        Self::new(
            door,
            slot,
            Source::InGroup(poll, Assignment::default()),
            None,
        )
    }

    fn new(door: &Door, slot: ReaderSlot, source: Source, cursor: Option<MultiCursor>) -> Self {
        Self {
            door: door.clone(),
            source,
            entries: cursor.as_ref().map_or(0, MultiCursor::entries),
            end: cursor.clone(),
            cursor,
            prefetched: Evictable::gone(),
            current: None,
            availability_change: None,
            unavailable: Vec::new(),
            polled: Instant::now(),
            _slot: slot,
        }
    }

    pub(crate) const fn topics(&self) -> &TopicSet {
        match &self.source {
            Source::Alone(poll) => &poll.topics,
            Source::InGroup(poll, _) => &poll.topics,
        }
    }

    pub(crate) fn current(&self) -> Option<(&TopicName, TopicId)> {
        self.current.as_ref().map(|(name, id)| (name, *id))
    }

    pub(crate) fn cursor_text(&self) -> String {
        self.cursor
            .as_ref()
            .map(MultiCursor::encode)
            .unwrap_or_default()
    }

    pub(crate) const fn cursor_entries(&self) -> usize {
        self.entries
    }

    pub(crate) fn cheap_cursor(&self) -> Option<String> {
        (self.entries <= CURSOR_PER_RECORD_PARTITIONS_MAX).then(|| self.cursor_text())
    }

    pub(crate) const fn assignment(&self) -> Option<&Assignment> {
        match &self.source {
            Source::Alone(_) => None,
            Source::InGroup(_, assignment) => Some(assignment),
        }
    }

    pub(crate) async fn fill(&mut self, wait: Duration) -> Result<bool, GroupError> {
        if self.has_more() {
            return Ok(true);
        }
        let wait = match self.unavailable.is_empty() {
            true => wait,
            false => wait.min(UNAVAILABLE_RECHECK_INTERVAL),
        };
        let (mut polled, memory) = self.read(wait).await?;
        self.polled = Instant::now();
        if let (Source::InGroup(_, held), Some(assignment)) =
            (&mut self.source, polled.assignment.take())
        {
            if assignment.generation == 0 {
                self.cursor.get_or_insert(polled.cursor);
                return Ok(false);
            }
            *held = assignment;
        }
        self.cursor = Some(polled.rewound());
        self.entries = polled.cursor.entries();
        self.end = Some(polled.cursor);
        let topics = polled.topics.into_iter();
        let topics = topics.map(|it| (it.name, it.id, in_order(it.records, it.gaps)));
        self.prefetched = self.door.budget().keep_in(memory, topics.collect());
        let unavailable = polled.unavailable.iter();
        let unavailable: Vec<_> = unavailable
            .map(|(name, it)| (name.clone(), it.partition))
            .collect();
        if self.unavailable != unavailable {
            self.unavailable = unavailable;
            self.availability_change = Some(Delivery::UnavailableIn(polled.unavailable));
        }
        Ok(self.has_more())
    }

    pub(crate) fn pop(&mut self) -> Option<Delivery> {
        if let Some(availability_change) = self.availability_change.take() {
            return Some(availability_change);
        }
        let next = |prefetched: &mut Prefetched| {
            let (name, id, items) = prefetched.front_mut()?;
            let (item, id) = (items.pop_front()?, *id);
            if self
                .current
                .as_ref()
                .is_none_or(|(_, current)| *current != id)
            {
                self.current = Some((name.clone(), id));
            }
            if items.is_empty() {
                prefetched.pop_front();
            }
            Some((item, id, prefetched.is_empty()))
        };
        let (item, id, is_last) = self.prefetched.with(next)??;
        match (&item, &mut self.cursor) {
            (_, cursor) if is_last => {
                self.prefetched = Evictable::gone();
                cursor.clone_from(&self.end);
            }
            (Delivery::Record(record), Some(cursor)) => {
                cursor.set(id, record.partition, record.offset.saturating_add(1));
            }
            (Delivery::Gap(gap), Some(cursor)) => cursor.set(id, gap.partition, gap.to),
            _ => {}
        }
        Some(item)
    }

    pub(crate) fn pop_with_cursor(&mut self) -> Option<(Delivery, Option<String>)> {
        let item = self.pop()?;
        let is_last = !matches!(item, Delivery::UnavailableIn(_)) && !self.has_more();
        let last = || is_last.then(|| self.cursor_text());
        Some((item, self.cheap_cursor().or_else(last)))
    }

    pub(crate) async fn keep_membership(&mut self) -> GroupError {
        let Source::InGroup(poll, held) = &self.source else {
            return pending().await;
        };
        loop {
            sleep_until(self.polled + (poll.session_timeout / 3).min(HEARTBEAT_INTERVAL_MAX)).await;
            // Heartbeat with a poll, which also takes part in rebalances. Its record is dropped and reread later.
            let beat = MultiGroupPoll {
                max_records: 1,
                after: self.end.clone(),
                ..poll.clone()
            };
            match self
                .door
                .client()
                .group_poll_topics(beat)
                .await
                .map(|it| it.assignment)
            {
                // The assignment has changed, so the prefetched records may now belong to another member.
                Ok(Some(assignment)) if assignment != *held && assignment.generation != 0 => {
                    self.prefetched = Evictable::gone();
                    self.end.clone_from(&self.cursor);
                }
                Ok(_) => {}
                Err(error) => return error,
            }
            self.polled = Instant::now();
        }
    }

    /// Polls, and reserves memory for the records. If none is free, drops them, waits for memory and polls again.
    async fn read(&self, wait: Duration) -> Result<(MultiPolled, Hold), GroupError> {
        let (budget, mut memory) = (self.door.budget(), None);
        loop {
            let polled = self.poll(wait).await?;
            let records = polled.topics.iter().flat_map(|topic| &topic.records);
            let bytes = memory_cost(records.map(|it| it.record.size()));
            let enough = bytes.min(budget.memory().answers.bytes_max());
            let taken = memory.take().filter(|it: &Hold| it.bytes() >= enough);
            if let Some(memory) = taken.or_else(|| budget.response_memory_now(bytes)) {
                return Ok((polled, memory));
            }
            drop(polled);
            memory = Some(budget.response_memory(bytes).await);
        }
    }

    async fn poll(&self, wait: Duration) -> Result<MultiPolled, GroupError> {
        let (client, after) = (self.door.client(), self.cursor.clone());
        let polled = match &self.source {
            Source::Alone(poll) => client.poll_topics(MultiPoll {
                start: after.map_or_else(|| poll.start.clone(), MultiStart::After),
                wait,
                ..poll.clone()
            }),
            Source::InGroup(poll, _) => client.group_poll_topics(MultiGroupPoll {
                after,
                wait,
                ..poll.clone()
            }),
        };
        polled.await
    }

    fn has_more(&self) -> bool {
        self.availability_change.is_some()
            || self.prefetched.with(|prefetched| !prefetched.is_empty()) == Some(true)
    }
}
