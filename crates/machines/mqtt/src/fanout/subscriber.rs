//! One session's inbox for one topic, and its positions.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::task::Waker;

use quota::Tenant;
use sorted::SortedMap;
use wire::Cursor;

use super::audit::TakenValues;
use crate::{ClientId, Delivery, Filter, MemoryMeter, Position, SharedMessage, Subscription};

/// The size at which an inbox is full while the node has ample memory. The last message may exceed it.
const INBOX_BYTES_MAX: usize = 1 << 20;
/// The size at which an inbox is full once half of the node's memory for deliveries is used.
const INBOX_BYTES_MIN: usize = 16 << 10;
/// The maximum size of a message that an empty inbox accepts even when the node's memory is exhausted.
const SMALL_ENTRY_BYTES: usize = 2 << 10;
const TAKE_BYTES_MAX: usize = 64 << 10;
/// The maximum lag, in records, at which a subscriber gets a catch-up read without waiting to share it with other
/// subscribers. Such a short read is cheap.
const NEAR_RECORDS: u64 = 4_000;

#[derive(Debug)]
pub(super) struct Subscriber {
    pub(super) client: ClientId,
    pub(super) tenant: Tenant,
    pub(super) filters: SortedMap<Filter, Arc<Subscription>>,
    pub(super) online_since: Option<Arc<Cursor>>,
    /// The position before which the session has taken all its messages from the inbox.
    taken: Cursor,
    inbox: VecDeque<Delivery>,
    inbox_bytes: usize,
    /// The number of deliveries at the front of the inbox that an audit has resent. They come from the companion topic,
    /// so they do not advance the subscriber's position.
    corrections: usize,
    pub(super) values: TakenValues,
    /// The position after the last message in the inbox, while the subscriber lags. `None` while it follows the live
    /// read.
    pub(super) lag: Option<Cursor>,
    /// True while a catch-up read is being distributed to this subscriber.
    pub(super) is_in_read: bool,
    pub(super) last_read: u64,
    pub(super) last_take: u64,
    /// Set while the session waits at an empty inbox.
    waker: Option<Waker>,
}

impl Subscriber {
    pub(super) fn new(client: ClientId, cursor: Cursor, online_since: Option<Arc<Cursor>>) -> Self {
        Self {
            client,
            tenant: Tenant::default(),
            filters: SortedMap::new(),
            online_since,
            lag: Some(cursor.clone()),
            taken: cursor,
            inbox: VecDeque::new(),
            inbox_bytes: 0,
            corrections: 0,
            values: TakenValues::default(),
            is_in_read: false,
            last_read: 0,
            last_take: 0,
            waker: None,
        }
    }

    pub(super) fn has_deliveries(&self) -> bool {
        !self.inbox.is_empty()
    }

    /// Returns true if the subscriber has taken every message that the node has read from the topic. Corrections in the
    /// inbox do not count.
    pub(super) fn is_current(&self) -> bool {
        self.lag.is_none() && self.inbox.len() == self.corrections
    }

    pub(super) const fn has_begun(&self) -> bool {
        self.last_take > 0
    }

    pub(super) const fn is_waiting(&self) -> bool {
        self.waker.is_some()
    }

    pub(super) const fn awaits_catch_up(&self) -> bool {
        self.is_waiting() && self.lag.is_some()
    }

    pub(super) fn is_far_behind(&self, live: Option<&Cursor>) -> bool {
        self.lag.as_ref().zip(live).is_some_and(|(lag, live)| {
            let distances = (live.positions().iter())
                .map(|(index, at)| at.since(lag.position(*index).unwrap_or_default()));
            distances.fold(0, u64::saturating_add) > NEAR_RECORDS
        })
    }

    pub(super) fn has_room_for(&self, entry: &SharedMessage, meter: &MemoryMeter) -> bool {
        match (self.has_deliveries(), meter.is_full()) {
            (false, _) => !meter.is_full_without(entry) || entry.size() <= SMALL_ENTRY_BYTES,
            (true, true) => false,
            (true, false) if meter.is_ample() => self.inbox_bytes < INBOX_BYTES_MAX,
            (true, false) => self.inbox_bytes < INBOX_BYTES_MIN,
        }
    }

    /// Adds a delivery to the inbox. Returns the session's waker if the session is waiting for one.
    pub(super) fn push(&mut self, delivery: Delivery, meter: &MemoryMeter) -> Option<Waker> {
        meter.add(cost(&delivery));
        self.inbox_bytes += delivery.entry.size();
        self.inbox.push_back(delivery);
        self.waker.take()
    }

    /// Like [`Self::push`], for a retained value that an audit resends. The subscriber must [be
    /// current](Self::is_current).
    pub(super) fn push_correction(
        &mut self,
        delivery: Delivery,
        meter: &MemoryMeter,
    ) -> Option<Waker> {
        self.corrections += 1;
        self.push(delivery, meter)
    }

    pub(super) fn take(&mut self, max: usize, waker: &Waker, meter: &MemoryMeter) -> Vec<Delivery> {
        let mut deliveries = Vec::new();
        let mut bytes = 0;
        while deliveries.len() < max
            && bytes < TAKE_BYTES_MAX
            && let Some(delivery) = self.inbox.pop_front()
        {
            meter.remove(cost(&delivery));
            self.inbox_bytes -= delivery.entry.size();
            if self.corrections > 0 {
                self.corrections -= 1;
            } else if is_before(delivery.entry.position, &self.taken) {
                // Skip a message that was already taken. A catch-up read can take a subscriber past the live read,
                // which then delivers the same records again.
                continue;
            } else {
                pass(&mut self.taken, delivery.entry.position);
            }
            bytes += delivery.entry.size();
            deliveries.push(delivery);
        }
        if self.inbox.is_empty() {
            self.inbox = VecDeque::new();
            self.waker = Some(waker.clone());
        }
        deliveries
    }

    pub(super) fn position(&mut self, live: Option<&Cursor>) -> &Cursor {
        if let Some(end) = self.lag.as_ref().or(live).filter(|_| self.inbox.is_empty()) {
            advance(&mut self.taken, end);
        }
        &self.taken
    }

    /// Empties the inbox. The subscriber then lags, starting at the first message that was dropped.
    pub(super) fn clear(&mut self, meter: &MemoryMeter) {
        meter.remove(self.inbox.iter().map(cost).sum());
        self.inbox = VecDeque::new();
        self.inbox_bytes = 0;
        self.corrections = 0;
        self.lag = Some(self.taken.clone());
    }

    /// Advances `taken` to `next` if the inbox is empty. After a later [`Self::clear`], the subscriber then need not
    /// reread the records in between, none of which were for it.
    pub(super) fn skip_to(&mut self, next: &Cursor) {
        if self.inbox.is_empty() {
            advance(&mut self.taken, next);
        }
    }
}

/// Moves a cursor forward to `to`, which is in the cursor's topic or in one of its successors.
pub(super) fn advance(cursor: &mut Cursor, to: &Cursor) {
    if cursor.topic() == to.topic() {
        cursor.advance_to(to);
    } else {
        cursor.clone_from(to);
    }
}

/// Moves a cursor past a record, which is in the cursor's topic or in one of its successors.
pub(super) fn pass(cursor: &mut Cursor, record: Position) {
    if cursor.topic() != record.link {
        *cursor = Cursor::new(record.link, []);
    }
    cursor.set(record.partition, record.offset.saturating_add(1));
}

pub(crate) fn is_before(record: Position, cursor: &Cursor) -> bool {
    record.link == cursor.topic()
        && cursor
            .position(record.partition)
            .is_some_and(|it| record.offset < it)
}

/// Returns the memory of a delivery, excluding its entry. Allows for a queue whose capacity is twice its length.
fn cost(delivery: &Delivery) -> usize {
    2 * size_of::<Delivery>() + size_of_val(&*delivery.grant.subscription_ids)
}
