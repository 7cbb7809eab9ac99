//! Lets a queue park the messages of its busiest keys, which means storing only their offset ranges. Reads them again
//! shortly before they are due for delivery.
//!
//! Parking costs extra reads: a range is read again for each key that has parked messages in it. So a key is parked
//! only if it has a large share of the open messages, and only when the queue is short of room.

use std::time::Duration;

use broker_api::DuplicatePolicy;
use broker_api::error::FetchError;
use broker_remote::version::VERSION_OF_PARKING;
use model::limits::TAKE_RECORDS_MAX;
use queue::{Input, MessageNumber, ParkedRange, ParkingPolicy};
use tasks::join_all;
use tokio::time::sleep;

use super::QueueHost;
use super::cache::CacheEntry;
use super::host::HostState;
use super::reader::message;

/// A key's messages are parked once the blocked ones make up 1/`BUSY_SHARE` of the messages that the queue may open.
const BUSY_SHARE: usize = 16;
const BLOCKED_MIN: usize = 32;
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
const READS_AT_ONCE: usize = 4;

impl QueueHost {
    /// Returns the parking policy if the queue is short of room and some key is busy enough to be parked.
    pub(super) fn wanted_parking(&self, state: &HostState) -> Option<ParkingPolicy> {
        let open = state.queue.open_count();
        let room = state.room();
        let blocked_min = ((open + room) / BUSY_SHARE).max(BLOCKED_MIN) as u64;
        let is_needed = open >= room
            && state.queue.counts().blocked >= blocked_min
            && state.queue.most_blocked() >= blocked_min;
        let topic = state.queue.cursor().topic();
        is_needed.then(|| ParkingPolicy {
            blocked_min,
            is_ordered_by_partition: self.services.topics.gossip_by_id(topic).is_some(),
        })
    }

    /// Returns true if the queue may store parked ranges. Older releases cannot read them, so the first use raises the
    /// cluster's version.
    pub(super) async fn may_park(&self) -> bool {
        self.log.is_discarding()
            || Box::pin(self.services.require_version(VERSION_OF_PARKING))
                .await
                .is_ok()
    }

    pub(super) async fn unpark_regularly(&self) {
        loop {
            self.signals.range_due.notified().await;
            if Box::pin(self.unpark_due()).await {
                tokio::task::yield_now().await;
            } else {
                sleep(RETRY_INTERVAL).await;
            }
        }
    }

    /// Reads the parked ranges that are due, until the queue has a message to deliver or the reads make no progress.
    pub(super) async fn unpark_for_take(&self) {
        while self.state.lock().queue.deliverable() == 0 && Box::pin(self.unpark_due()).await {}
    }

    /// Reads the next part of each range that is due. Returns true if any has advanced.
    async fn unpark_due(&self) -> bool {
        let due = Vec::from_iter(self.state.lock().queue.due_ranges());
        let mut has_advanced = false;
        for ranges in due.chunks(READS_AT_ONCE) {
            let reads = ranges
                .iter()
                .map(|(number, range)| self.unpark(*number, *range));
            for outcome in join_all(reads).await {
                has_advanced |= outcome.unwrap_or_else(|error| {
                    tracing::debug!(queue = %self.name, %error, "a queue could not read its parked messages; retrying");
                    false
                });
            }
        }
        // This empty update wakes the queue's task again if a range is still due.
        self.update(|_| ());
        has_advanced
    }

    async fn unpark(&self, number: MessageNumber, range: ParkedRange) -> Result<bool, FetchError> {
        let id = range.partition;
        let from = range.from;
        let Some(name) = self.name_of(id.topic).await? else {
            return Ok(false);
        };

        let count = range.to.since(from).min(TAKE_RECORDS_MAX as u64) as usize;
        let read = self.poll_partition(&name, id, from, count, DuplicatePolicy::Primary);
        let (polled, next) = read.await?;
        let mut end = next.min(range.to);
        let matching = polled
            .records
            .iter()
            .map(|it| (message(id.topic, it), it))
            .filter(|(it, _)| it.key == Some(range.key) && it.offset < end);
        let mut found = Vec::from_iter(matching);

        let may_cache = self.may_cache();
        self.update(|state| {
            let room = state.room().max(1);
            end = found
                .get(room)
                .map_or(end, |(first_left, _)| first_left.offset);
            found.truncate(room);

            let messages = found.iter().map(|(it, _)| *it).collect();
            let unparked = Input::Unparked {
                range: number,
                offsets: from..end,
                messages,
            };
            self.handle(state, unparked);
            self.skip_shared_ranges(state);

            for (message, delivered) in found.iter().filter(|(_, it)| may_cache(&it.record)) {
                for number in state.queue.numbers_at(id, message.offset) {
                    let record = broker_read::detached(&delivered.record);
                    state.cache.insert(number, CacheEntry::Record(record));
                }
            }
        });

        Ok(end > from)
    }
}
