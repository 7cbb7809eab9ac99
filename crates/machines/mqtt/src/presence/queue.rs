//! The events of one coordinator that wait to be published, in their order.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use sorted::SortedMap;

use super::Event;
use crate::coordinator::WriteId;

/// The total size in memory at which a batch of events is complete.
const BATCH_BYTES: usize = 64 << 10;

#[derive(Debug)]
pub struct EventQueue {
    /// The queued events, each with the write that must be on disk before the event is published.
    waiting: VecDeque<(WriteId, Event)>,
    bytes: usize,
    bytes_max: usize,
    /// The number of events in the batch that is being published.
    in_flight: usize,
    persisted: WriteId,
}

impl EventQueue {
    pub const fn new(bytes_max: usize) -> Self {
        Self {
            waiting: VecDeque::new(),
            bytes: 0,
            bytes_max,
            in_flight: 0,
            persisted: WriteId(0),
        }
    }

    /// Queues an event, and returns the number of events that were dropped to make room. To make room, it first drops
    /// all but the latest event of each client, and then the oldest events.
    pub fn push(&mut self, write: WriteId, event: Event) -> usize {
        self.bytes += event.size();
        self.waiting.push_back((write, event));
        if self.bytes <= self.bytes_max {
            return 0;
        }
        let before = self.waiting.len();
        self.drop_superseded();
        // Free more than is needed now, so that the next events do not each repeat the scan.
        while self.bytes > self.bytes_max / 4 * 3 {
            self.pop();
        }
        before - self.waiting.len()
    }

    /// Drops the oldest events until `count` are left.
    pub fn keep_last(&mut self, count: usize) {
        while self.waiting.len() > count {
            self.pop();
        }
    }

    pub const fn set_persisted(&mut self, write: WriteId) {
        self.persisted = write;
    }

    /// Returns the next events whose writes are on disk. The previous batch counts as published.
    pub fn next_batch(&mut self) -> Vec<Event> {
        let rest = self.bytes.saturating_sub(BATCH_BYTES);
        let mut batch = Vec::new();
        while self.bytes > rest && (self.waiting.front()).is_some_and(|it| it.0 <= self.persisted) {
            batch.extend(self.pop());
        }
        self.in_flight = batch.len();
        batch
    }

    pub fn unpublished(&self) -> usize {
        self.waiting.len() + self.in_flight
    }

    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    fn pop(&mut self) -> Option<Event> {
        let (_, event) = self.waiting.pop_front()?;
        self.bytes -= event.size();
        if self.waiting.is_empty() {
            self.waiting = VecDeque::new();
        }
        Some(event)
    }

    fn drop_superseded(&mut self) {
        let mut remaining = SortedMap::<_, usize>::new();
        for (_, event) in &self.waiting {
            *remaining.entry(event.client.clone()).or_default() += 1;
        }
        self.waiting.retain(|(_, event)| {
            let count = remaining.entry(event.client.clone()).or_default();
            *count -= 1;
            *count == 0
        });
        self.bytes = self.waiting.iter().map(|it| it.1.size()).sum();
    }
}
