//! Distributes the records of one topic to the subscribers on one node.
//!
//! One *live* read tails the topic. Each record is matched once, and its subscribers get references to one
//! [`SharedMessage`](crate::SharedMessage). A subscriber whose inbox is full *lags*: it keeps only a cursor, which
//! avoids both head-of-line blocking and message loss. A *catch-up* read serves all lagging subscribers whose positions
//! it passes, and they rejoin the live read once they have caught up with it. Subscribers that join far behind the live
//! read are *arrivals*: they wait until the host admits them as a group.

mod audit;
mod dispatch;
mod subscriber;
mod tree;

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::task::Waker;

use model::{Delivered, Offset, Timestamp, TopicId, TopicName};
use quota::Tenant;
use sorted::SortedSet;
use wire::Cursor;

pub use self::audit::{AUDIT_INTERVAL, Conflict};
pub(crate) use self::subscriber::is_before;
use self::subscriber::{Subscriber, advance};
use self::tree::FilterTree;
use crate::{ClientId, Delivery, Filter, MemoryMeter, Subscription};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SubscriberId(usize);

#[derive(Debug)]
pub struct Fanout {
    topic: TopicName,
    /// The filter of the MQTT names that the topic claims, if it has one. Records whose keys do not match are not
    /// delivered.
    claim: Option<Filter>,
    meter: MemoryMeter,
    subscribers: Vec<Option<Subscriber>>,
    free: Vec<SubscriberId>,
    filters: FilterTree,
    /// The position of the live read. `None` until the host has found the topic's end.
    live: Option<Cursor>,
    lagging: SortedSet<SubscriberId>,
    arrivals: SortedSet<SubscriberId>,
    /// A logical clock that advances with each `take` and each catch-up read. It is used to find the subscribers that
    /// have waited longest.
    sequence: u64,
    is_audited: bool,
    late_before: Option<Timestamp>,
}

/// The result of one read.
#[derive(Debug)]
pub struct ReadChunk<'a> {
    /// The position at which the read began. The records may be from a successor of this cursor's topic.
    pub from: &'a Cursor,
    pub records: &'a [Delivered],
    pub end: Cursor,
    /// The ids of the later links: the successors of the topic that stores these records.
    pub later: Vec<TopicId>,
    /// True for a gossip topic with several origin logs, whose records can arrive in any order. Every delivered
    /// retained message is then checked by [`Fanout::audit`].
    pub has_several_origins: bool,
    /// Set if the topic has changed from gossip to leader mode. A message older than this time may have been
    /// republished out of order by a node that missed the change, so [`Fanout::audit`] checks it.
    pub late_before: Option<Timestamp>,
}

/// The result of dispatching a chunk to the subscribers: the tasks to wake, and the follow-up work.
#[derive(Debug, Default)]
pub struct DispatchOutcome {
    pub wakers: Vec<Waker>,
    /// The number of records whose key is not a valid MQTT name, or is outside the topic's claim.
    pub unnamed: u64,
    /// True if a waiting subscriber has started to lag, and needs a catch-up read.
    pub needs_catch_up: bool,
    /// True if a subscriber served by a catch-up read has room for more records.
    pub wants_more: bool,
}

/// The way in which a catch-up read chooses its start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CatchUpStrategy {
    /// Start at the earliest position of any lagging subscriber, so that one pass over the log serves a whole device
    /// fleet.
    Sweep,
    /// Start at the position of the subscriber that has waited longest, so that no subscriber has to wait for a long
    /// sweep.
    Turn,
}

impl Fanout {
    pub fn new(topic: TopicName, claim: Option<Filter>, meter: MemoryMeter) -> Self {
        Self {
            topic,
            claim,
            meter,
            subscribers: Vec::new(),
            free: Vec::new(),
            filters: FilterTree::default(),
            live: None,
            lagging: SortedSet::new(),
            arrivals: SortedSet::new(),
            sequence: 0,
            is_audited: false,
            late_before: None,
        }
    }

    /// Adds a subscriber that continues at `cursor`. `online_since` is the topic's end when the client connected: the
    /// subscriber gets no QoS 0 messages from before that position.
    ///
    /// No read advances the subscriber before its first `take`, so the caller can add all its subscriptions first.
    pub fn join(
        &mut self,
        client: ClientId,
        cursor: Cursor,
        online_since: Option<Arc<Cursor>>,
    ) -> SubscriberId {
        let id = self.free.pop().unwrap_or_else(|| {
            self.subscribers.push(None);
            SubscriberId(self.subscribers.len() - 1)
        });
        if let Some(slot) = self.subscribers.get_mut(id.0) {
            *slot = Some(Subscriber::new(client, cursor, online_since));
        }
        self.lagging.insert(id);
        id
    }

    /// Sets a subscriber's user. The subscriber may then use that user's memory [overdraft](MemoryMeter::overdraw).
    pub fn assign(&mut self, id: SubscriberId, tenant: Tenant) {
        if let Some(Some(subscriber)) = self.subscribers.get_mut(id.0) {
            subscriber.tenant = tenant;
        }
    }

    pub fn leave(&mut self, id: SubscriberId) {
        let Some(mut subscriber) = self.subscribers.get_mut(id.0).and_then(Option::take) else {
            return;
        };
        subscriber.clear(&self.meter);
        subscriber.values.clear(&self.meter);
        subscriber
            .filters
            .keys()
            .for_each(|it| self.filters.remove(it, id));
        self.lagging.remove(&id);
        self.arrivals.remove(&id);
        self.free.push(id);
    }

    pub fn is_empty(&self) -> bool {
        self.free.len() == self.subscribers.len()
    }

    pub fn lagging(&self) -> usize {
        self.lagging.len() + self.arrivals.len()
    }

    pub fn arrivals(&self) -> usize {
        self.arrivals.len()
    }

    /// Turns the arrivals (subscribers that joined far behind) into lagging subscribers, which catch-up reads serve.
    pub fn admit(&mut self) {
        self.lagging.append(&mut self.arrivals);
    }

    /// Adds a subscription, or replaces the subscription with the same filter. Returns true if the filter is new.
    ///
    /// Records between the subscription's start and the subscriber's current position are not read again. They were
    /// published before the SUBACK.
    pub fn subscribe(&mut self, id: SubscriberId, subscription: Arc<Subscription>) -> bool {
        let Some(Some(subscriber)) = self.subscribers.get_mut(id.0) else {
            return false;
        };
        let is_new = subscriber
            .filters
            .insert(subscription.filter.clone(), Arc::clone(&subscription))
            .is_none();
        self.filters.insert(id, subscription);
        is_new
    }

    /// Returns whether the subscriber had this subscription, and whether it has others.
    pub fn unsubscribe(&mut self, id: SubscriberId, filter: &Filter) -> (bool, bool) {
        let Some(Some(subscriber)) = self.subscribers.get_mut(id.0) else {
            return (false, false);
        };
        self.filters.remove(filter, id);
        (
            subscriber.filters.remove(filter).is_some(),
            !subscriber.filters.is_empty(),
        )
    }

    pub fn has_deliveries(&self, id: SubscriberId) -> bool {
        matches!(self.subscribers.get(id.0), Some(Some(it)) if it.has_deliveries())
    }

    /// Returns up to `max` deliveries. If the inbox is then empty, `waker` is woken when the next delivery arrives. The
    /// returned flag is true if the host must start a catch-up read, or admit the subscriber, before there can be more
    /// deliveries.
    pub fn take(&mut self, id: SubscriberId, max: usize, waker: &Waker) -> (Vec<Delivery>, bool) {
        let Some(Some(subscriber)) = self.subscribers.get_mut(id.0) else {
            return (Vec::new(), false);
        };
        self.sequence += 1;
        let is_arrival = !subscriber.has_begun() && subscriber.is_far_behind(self.live.as_ref());
        subscriber.last_take = self.sequence;
        let was_waiting = subscriber.is_waiting();
        let deliveries = subscriber.take(max, waker, &self.meter);
        for Delivery { entry, .. } in &deliveries {
            if self.is_audited {
                subscriber.values.note(entry, &self.meter);
            } else if let Some(time) = self.late_before {
                subscriber.values.note_if_late(entry, time, &self.meter);
            }
        }
        if is_arrival {
            self.lagging.remove(&id);
            self.arrivals.insert(id);
            return (deliveries, self.arrivals.len() == 1);
        }
        let awaits_catch_up = !was_waiting && subscriber.awaits_catch_up();
        (deliveries, awaits_catch_up && !self.rejoin(id))
    }

    /// Returns the position before which the subscriber has taken all its messages.
    pub fn cursor(&mut self, id: SubscriberId) -> Option<Cursor> {
        let subscriber = self.subscribers.get_mut(id.0)?.as_mut()?;
        Some(subscriber.position(self.live.as_ref()).clone())
    }

    pub const fn live(&self) -> Option<&Cursor> {
        self.live.as_ref()
    }

    /// Starts the live read at the end of the topic.
    pub fn start(&mut self, end: Cursor) {
        self.live.get_or_insert(end);
    }

    /// Distributes the result of a live read.
    pub fn on_live(&mut self, chunk: ReadChunk<'_>) -> DispatchOutcome {
        let dispatched = self.dispatch(&chunk, None);
        self.live = Some(chunk.end);
        dispatched
    }

    /// Returns the start position for the next catch-up read, if a subscriber is waiting for one. Skips `reading`, the
    /// start position of a read that is already running.
    pub fn next_catch_up(
        &mut self,
        kind: CatchUpStrategy,
        reading: Option<&Cursor>,
    ) -> Option<Cursor> {
        for id in Vec::from_iter(self.lagging.iter().copied()) {
            self.rejoin(id);
        }
        let lagging = self
            .lagging
            .iter()
            .filter_map(|id| self.subscribers.get(id.0)?.as_ref());
        let waiting = lagging.filter(|it| it.awaits_catch_up());
        let waiting = waiting.filter_map(|it| Some((it.last_read, it.lag.as_ref()?)));
        let waiting = waiting.filter(|(_, cursor)| Some(*cursor) != reading);
        let (_, first) = waiting.clone().min_by_key(|(last_read, _)| *last_read)?;
        Some(match kind {
            CatchUpStrategy::Turn => first.clone(),
            CatchUpStrategy::Sweep => earliest(first, waiting.map(|(_, cursor)| cursor)),
        })
    }

    /// Distributes the result of a catch-up read to the lagging subscribers. Excludes those that are behind the start
    /// of the read, because they would miss records.
    pub fn on_catch_up(&mut self, chunk: &ReadChunk<'_>) -> DispatchOutcome {
        self.sequence += 1;

        let mut members = Vec::new();
        for id in &self.lagging {
            if let Some(Some(subscriber)) = self.subscribers.get_mut(id.0)
                && subscriber.has_begun()
                && subscriber.lag.as_ref().is_some_and(|it| {
                    it.has_reached(chunk.from) && (it == chunk.from || !it.has_reached(&chunk.end))
                })
            {
                subscriber.last_read = self.sequence;
                subscriber.is_in_read = true;
                members.push(*id);
            }
        }

        let mut dispatched = self.dispatch(chunk, Some(&members));
        for id in members {
            if let Some(Some(subscriber)) = self.subscribers.get_mut(id.0)
                && core::mem::take(&mut subscriber.is_in_read)
            {
                subscriber
                    .lag
                    .iter_mut()
                    .for_each(|it| advance(it, &chunk.end));
                dispatched.wants_more |= !self.rejoin(id);
            }
        }
        dispatched
    }

    /// Empties the least recently used inboxes until the meter is less than half full. Their subscribers start to lag,
    /// so a catch-up read fetches the dropped messages again.
    pub fn shed(&mut self) {
        let all = self.subscribers.iter().enumerate();
        let all = all.filter_map(|(index, it)| {
            Some((
                it.as_ref().filter(|it| it.has_deliveries())?.last_take,
                index,
            ))
        });
        for (_, index) in SortedSet::from_iter(all) {
            if let Some(Some(subscriber)) = self
                .subscribers
                .get_mut(index)
                .filter(|_| !self.meter.is_ample())
            {
                subscriber.clear(&self.meter);
                self.lagging.insert(SubscriberId(index));
            }
        }
    }

    /// Attaches a lagging subscriber to the live read if it has caught up. Returns true if it did so.
    fn rejoin(&mut self, id: SubscriberId) -> bool {
        let Some(Some(subscriber)) = self.subscribers.get_mut(id.0) else {
            return false;
        };
        let Some(live) = &self.live else {
            return false;
        };
        subscriber.has_begun()
            && subscriber.lag.take_if(|it| it.has_reached(live)).is_some()
            && self.lagging.remove(&id)
    }
}

/// Returns the lowest position in each partition, among the cursors for the topic of `first`.
pub(crate) fn earliest<'a>(first: &Cursor, all: impl Iterator<Item = &'a Cursor>) -> Cursor {
    let mut lowest = first.positions().to_vec();
    for cursor in all.filter(|it| it.topic() == first.topic()) {
        // A cursor with no position for a partition starts at that partition's first record.
        lowest.retain_mut(|(index, offset): &mut (_, Offset)| {
            cursor
                .position(*index)
                .map(|it| *offset = it.min(*offset))
                .is_some()
        });
    }
    Cursor::new(first.topic(), lowest)
}
